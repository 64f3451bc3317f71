"""The decisions about a tunnel's settings, on simulated hosts."""

import asyncio
import itertools

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ovnbridge.model.kube import Node
from ovnbridge.model.meta import ObjectMeta
from ovnbridge.model.tunnel import RECORD, TunnelRecord
from ovnbridge.node.tunnel import nics
from ovnbridge.node.tunnel.nics import Nic
from ovnbridge.node.tunnel.probe import Result
from ovnbridge.node.tunnel.trials import Verdict, judge
from ovnbridge.operations.checks.tunnels import slow_tunnels
from ovnbridge.operations.installation import tunnel_change

NONE = frozenset()
BOTH = frozenset({"offload", "notrack"})
SUBSETS = [NONE, frozenset({"offload"}), frozenset({"notrack"}), BOTH]


def judged(answer, on, wanted=BOTH):
    """Return the verdict, and each attempt with its result."""
    attempts = []

    async def attempt(settings):
        attempts.append((settings, answer(settings)))
        return attempts[-1][1]

    return asyncio.run(judge(attempt, on, wanted)), attempts


@pytest.mark.parametrize(("broken", "on"), list(itertools.product(SUBSETS, SUBSETS)))
def test_exactly_the_settings_that_break_a_host_are_blamed(broken, on):
    verdict, _ = judged(lambda settings: Result.LOST if settings & broken else Result.CLEAN, on)
    assert verdict == Verdict(BOTH - broken, broken)


def test_a_sound_host_is_tested_without_turning_anything_off():
    assert judged(lambda _: Result.CLEAN, BOTH)[1] == [(BOTH, Result.CLEAN)]


@pytest.mark.parametrize(
    ("result", "on", "afterwards"),
    [(Result.LOST, BOTH, NONE), (Result.REFUSED, BOTH, BOTH), (Result.REFUSED, NONE, NONE)],
)
def test_a_peer_that_is_down_or_of_an_earlier_release_proves_nothing(result, on, afterwards):
    verdict, attempts = judged(lambda _: result, on)
    assert verdict == Verdict(afterwards, is_complete=False)
    assert all(settings <= on for settings, _ in attempts)


@given(st.lists(st.sampled_from(Result), min_size=12, max_size=12), st.sampled_from(SUBSETS))
def test_on_any_path_a_setting_needs_a_success_to_be_on_and_two_failures_to_be_blamed(results, on):
    answers = iter(results)
    verdict, attempts = judged(lambda _: next(answers), on)
    is_untouched = attempts == [(on, Result.REFUSED)]
    assert not verdict.on or is_untouched or (verdict.on, Result.CLEAN) in attempts
    for setting in verdict.broken:
        pairs = itertools.pairwise(attempts)
        blaming = [
            1
            for (settings, result), after in pairs
            if (result, after) == (Result.LOST, (settings - {setting}, Result.CLEAN))
        ]
        assert len(blaming) >= 2


@pytest.mark.parametrize(
    ("kernel", "driver", "words"),
    [
        ("6.1.0-18-amd64", "virtio_net", ""),
        ("5.7.0", "ixgbe", ""),
        ("5.10.0-28-amd64", "ena", ""),
        ("6.1.0-18-amd64", "vmxnet3", "ens192 has the driver vmxnet3"),
        ("5.6.19", "ixgbe", "Linux 5.6.19"),
        ("4.18.0-553.el8_10.x86_64", "ixgbe", "Linux 4.18"),
        ("6.6.0-32.ky11.aarch64", "hns3", "Kylin"),
    ],
)
def test_the_known_defects(kernel, driver, words):
    defect = nics.known_defect(kernel, [Nic("eth0", "e1000", True), Nic("ens192", driver, True)])
    assert words in defect if words else not defect


def test_doctor_groups_the_nodes_by_their_reason():
    def node(name, *on, **off):
        return Node(metadata=ObjectMeta(name=name, annotations={RECORD: TunnelRecord("host", on, off).encoded()}))

    nodes = {
        "a": node("a", "notrack", offload="vmxnet3"),
        "b": node("b", *BOTH),
        "c": node("c", offload="vmxnet3", notrack="firewall"),
        "d": node("d", "offload"),
        "userspace": Node(metadata=ObjectMeta(name="userspace")),
    }

    class Facts:
        def all(self, _):
            return nodes

    found = {one.message.rpartition(": ")[2].split()[0]: one for one in slow_tunnels(Facts())}
    subjects = {reason: one.objects for reason, one in found.items()}
    assert subjects == {"vmxnet3": ("Node a", "Node c"), "firewall": ("Node c",), "no": ("Node d",)}
    assert "ovnbridge.tunnelOffload" in found["vmxnet3"].action
    assert "ovnbridge.tunnelNotrack" in found["firewall"].action


@pytest.mark.parametrize(
    ("datapath", "annotations", "is_named"),
    [("system", {}, True), ("", {}, True), ("netdev", {}, False), ("", {RECORD: "{}"}, False)],
)
def test_the_checks_name_the_change_where_it_will_happen(datapath, annotations, is_named):
    nodes = [{"metadata": {"annotations": annotations}}, {"metadata": {}}]
    notes = tunnel_change.notes(nodes, {"n1": {"ovn-bridge-datapath-type": datapath}})
    assert ["ovnbridge.tunnelOffload=off" in note for note in notes] == [True] * is_named
