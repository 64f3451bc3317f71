"""One rate for all pods of a Namespace or Subnet: how nodes and pods divide it, and what administrators see."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ovnbridge.engine.items import Event
from ovnbridge.model.shared_rate import DEMANDS, SHARES, Share, divide, from_text, to_text
from ovnbridge.node.shaping.fair_share import Division, Member
from tests.support.cluster import Cluster, Json, merged, namespace, node, pod, subnet

MEGABIT = 125_000
TOTAL = 100 * MEGABIT
PODS = {"n-1": ("a", "b"), "n-2": ("c", "d"), "n-3": ("e",)}
ENDLESS = 10**12


@given(st.integers(1000, 10**11), st.dictionaries(st.text(max_size=3), st.integers(0, 10**11), min_size=1, max_size=40))
def test_fair_shares(total: int, demands: dict[str, int]) -> None:
    """Max-min fairness, but for what those keep who ask for nothing: a 128th at most."""
    shares = divide(total, demands)
    assert shares.keys() == demands.keys()
    assert sum(shares.values()) <= total
    lacking = [shares[name] for name in demands if shares[name] < demands[name]]
    if lacking:
        assert sum(shares.values()) > total - len(shares), "somebody lacks what is there"
        assert max(shares.values()) <= min(lacking) + 1, "somebody has more than one who lacks it"
        assert min(lacking) >= total // len(shares)
    assert min(shares.values()) >= total // len(shares) // 256


def limited(kind: str, name: str, **rates: str) -> Json:
    notes = {f"ovnbridge.io/total-{way}-rate": rate for way, rate in rates.items()}
    made = namespace(name) if kind == "Namespace" else subnet(name, cidrBlock="10.60.0.0/24", namespaces=["team"])
    return merged(made, {"metadata": {"annotations": notes}})


def cluster(*more: Json) -> Cluster:
    """Namespace `team` on three of four nodes, in a subnet of its own."""
    found = Cluster()
    found.apply(*(node(f"n-{n}", f"192.168.0.1{n}") for n in range(1, 5)), namespace("team"), namespace("other"))
    found.apply(subnet("net", cidrBlock="10.60.0.0/24", namespaces=["team"])).run()
    found.apply(*(pod(f"team/{name}", on) for on, names in PODS.items() for name in names), pod("other/x", "n-4"))
    found.apply(*more).run()
    return found


def note(at: Cluster, name: str, key: str) -> str:
    return str(at.get("Node", name)["metadata"]["annotations"].get(key, ""))


class Agents:
    """The nodes' agents, on a network that carries what they let pass."""

    def __init__(self, at: Cluster, *groups: str) -> None:
        self.at = at
        self.members = {name: Member(groups, {}) for names in PODS.values() for name in names}
        self.divisions = {name: Division() for name in PODS}

    def second(self, offered: Mapping[str, int]) -> dict[str, float]:
        """What each pod sends in a second of the `offered`, in Mbit/s."""
        used: dict[str, float] = {}
        for name, division in self.divisions.items():
            shares, members = from_text(note(self.at, name, SHARES), Share), {p: self.members[p] for p in PODS[name]}
            division.divide(shares, members)
            for one in members:
                used[one] = min(offered.get(one, 0), division.caps.get(one, {}).get("egress", ENDLESS))
                division.measured(one, {"egress": used[one], "ingress": 0}, {})
            division.divide(shares, members)
            told = division.needs(from_text(note(self.at, name, DEMANDS), int), shares)
            self.at.api.patch("Node", name, {"metadata": {"annotations": {DEMANDS: to_text(told) if told else None}}})
        self.at.run()
        return {name: rate / MEGABIT for name, rate in used.items()}


@pytest.mark.parametrize("group", ["Namespace/team", "Subnet/net"])
@pytest.mark.parametrize(
    ("offered", "got"),
    [
        ({"a": ENDLESS}, {"a": 100}),
        ({"a": ENDLESS, "b": ENDLESS, "c": ENDLESS, "d": ENDLESS}, {"a": 25, "b": 25, "c": 25, "d": 25}),
        ({"a": ENDLESS, "b": ENDLESS, "e": ENDLESS}, {"a": 25, "b": 25, "e": 50}),
        ({"a": ENDLESS, "c": 10 * MEGABIT, "e": 5 * MEGABIT}, {"a": 85, "c": 10, "e": 5}),
        (dict.fromkeys("abcde", 10 * MEGABIT), dict.fromkeys("abcde", 10)),
    ],
    ids=["one", "four", "nodes share evenly", "the rest", "enough"],
)
def test_nodes_agree(group: str, offered: dict[str, int], got: dict[str, float]) -> None:
    """Within seconds, also after others were busy; then nothing is written any more."""
    kind, _, name = group.partition("/")
    agents = Agents(cluster(limited(kind, name, egress="100")), group)
    for load in ({}, offered, {"b": ENDLESS, "d": ENDLESS}, offered):
        for _ in range(12):
            used = agents.second(load)
            agents.at.written.clear()
    assert used == {one: pytest.approx(got.get(one, 0), rel=0.1, abs=0.1) for one in agents.members}
    agents.second(offered)
    assert not agents.at.written


def test_a_namespace_limited_inside_a_limited_subnet() -> None:
    """What a smaller limit keeps from a pod is there for the others."""
    shares = {"Namespace/team/egress": Share(10, 10), "Subnet/net/egress": Share(100, 100)}
    shares = {pool: Share(share.rate * MEGABIT, share.total * MEGABIT) for pool, share in shares.items()}
    members = {"a": Member(("Namespace/team", "Subnet/net"), {}), "b": Member(("Subnet/net",), {})}
    division, used = Division(), dict.fromkeys(members, 0)
    for _ in range(5):
        for name in members:
            division.measured(name, {"egress": used[name], "ingress": 0}, {})
        division.divide(shares, members)
        used = {name: division.caps[name]["egress"] for name in members}
    assert (used["a"] / MEGABIT, used["b"] / MEGABIT) == (pytest.approx(10, rel=0.02), pytest.approx(90, rel=0.02))


def test_only_nodes_with_such_pods_are_annotated() -> None:
    at = cluster()
    assert not any(note(at, f"n-{n}", SHARES) for n in range(1, 5))
    at.apply(limited("Namespace", "team", egress="100", ingress="0")).run()
    found = {name: from_text(note(at, name, SHARES), Share) for name in (*PODS, "n-4")}
    assert {name for name, shares in found.items() if shares} == PODS.keys()
    assert all(shares.keys() == {"Namespace/team/egress"} for shares in found.values() if shares)
    at.delete("Pod", "team/e").run()
    assert not note(at, "n-3", SHARES)
    at.api.patch("Namespace", "team", {"metadata": {"annotations": None}})
    at.run()
    assert not any(note(at, f"n-{n}", SHARES) for n in range(1, 5))


def test_a_lost_node_keeps_nothing_from_the_others() -> None:
    at = cluster(limited("Namespace", "team", egress="100"))
    for name in ("n-1", "n-2"):
        at.api.patch("Node", name, {"metadata": {"annotations": {DEMANDS: f'{{"Namespace/team/egress":{TOTAL}}}'}}})
    at.run()
    pool = "Namespace/team/egress"
    assert from_text(note(at, "n-1", SHARES), Share)[pool].rate == pytest.approx(TOTAL / 2, rel=0.01)
    at.api.patch("Node", "n-2", {"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}})
    at.run()
    assert from_text(note(at, "n-1", SHARES), Share)[pool].rate == pytest.approx(TOTAL, rel=0.01)


@pytest.mark.parametrize("text", ["10M", "-1", "1.5", "10000000", "9" * 5000, "١٠"])
@pytest.mark.parametrize(("kind", "name"), [("Namespace", "team"), ("Subnet", "net")])
def test_a_rate_that_cannot_be_read(kind: str, name: str, text: str) -> None:
    """The administrator hears of it where he wrote it, and the limit of before stays."""
    at = cluster(limited(kind, name, egress="100"))
    before = note(at, "n-1", SHARES)
    at.apply(limited(kind, name, egress=text)).run()
    assert note(at, "n-1", SHARES) == before
    assert "ovnbridge.io/total-egress-rate must be a whole number of Mbit/s" in told(at, kind, name)
    at.apply(limited(kind, name, egress="50")).run()
    assert told(at, kind, name) == ""


def told(at: Cluster, kind: str, name: str) -> str:
    items: Any = at.state.reactor.items(kind, name)
    return "; ".join(item.message for item in items if isinstance(item, Event) and item.type == "Warning")
