"""The election between two replicas of a NAT gateway, and its frames."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ovnbridge.gateway.nat.election import Heartbeat, decide
from ovnbridge.gateway.nat.heartbeats import decode, encode

ACTIVE, STANDBY = Heartbeat(1, active=True, term=4), Heartbeat(2, term=4)


def settled(first: Heartbeat, second: Heartbeat) -> tuple[Heartbeat, Heartbeat]:
    """Let both replicas decide at the same moment, each from the other's last heartbeat."""
    for _ in range(8):
        before = first, second
        first, second = decide(first, [second], starting=False), decide(second, [first], starting=False)
        if (first, second) == before:
            return before
    raise AssertionError("the replicas keep changing")


def beats(sender: int) -> st.SearchStrategy[Heartbeat]:
    flag = st.booleans()
    return st.builds(Heartbeat, st.just(sender), flag, st.integers(0, 3), flag, flag, st.just(False))


@given(beats(1), beats(2))
def test_replicas_that_hear_each_other_end_with_one_active(first: Heartbeat, second: Heartbeat) -> None:
    (winner,) = (one for one in settled(first, second) if one.active)
    assert winner.uplink or not (first.uplink or second.uplink)


@pytest.mark.parametrize("heard", [[], [ACTIVE._replace(active=False, leaving=True)]], ids=["silent", "leaving"])
def test_the_standby_takes_over_with_a_higher_term(heard: list[Heartbeat]) -> None:
    assert decide(STANDBY, heard, starting=False) == STANDBY._replace(active=True, term=5)


def test_a_new_standby_takes_over_from_a_replica_that_it_has_heard() -> None:
    assert decide(decide(Heartbeat(9), [ACTIVE], starting=True), [], starting=True).active


def test_a_replica_that_restarts_within_the_detection_time_loses_against_the_standby() -> None:
    assert [one.active for one in settled(STANDBY, Heartbeat(9))] == [True, False]


def test_a_new_replica_listens_first_and_leaves_the_active_one_alone() -> None:
    new = Heartbeat(9)
    assert not decide(new, [], starting=True).active
    assert not decide(new._replace(preferred=True), [ACTIVE], starting=True).active
    assert [one.active for one in settled(ACTIVE, new)] == [True, False]
    deaf = decide(new, [], starting=False)
    assert deaf.active
    assert [one.active for one in settled(ACTIVE._replace(term=1), deaf)] == [True, False]


@pytest.mark.parametrize(
    ("old", "successor", "old_stays"),
    [({}, {}, False), ({}, {"uplink": False}, True), ({"preferred": True}, {}, True)],
    ids=["equal", "the successor was cut off", "the successor's node is not ready"],
)
def test_after_a_partition(old: dict[str, bool], successor: dict[str, bool], old_stays: bool) -> None:
    other = decide(STANDBY, [], starting=False)._replace(**successor)
    assert [one.active for one in settled(ACTIVE._replace(**old), other)] == [old_stays, not old_stays]


def test_only_frames_with_the_gateways_key_count() -> None:
    frame = encode(ACTIVE, "uid")
    assert decode(frame + bytes(10), "uid") == ACTIVE
    assert decode(frame, "another") is None
    assert [size for size in range(len(frame)) if decode(frame[:size], "uid")] == []
    assert decode(encode(STANDBY, "uid")[:20] + frame[20:], "uid") is None
