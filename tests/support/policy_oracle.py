"""An oracle for NetworkPolicy, as the Kubernetes documentation defines it, on plain objects.

It uses neither OVN nor the product; label selectors come from the lab's workloads. A pod is a dict with
`metadata.namespace`, `labels`, `spec.containers` and `status.podIPs`. An endpoint outside the cluster is an address.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from ipaddress import ip_address, ip_network
from typing import Any

from ovnbridge_lab.workloads import selectors

Json = dict[str, Any]


class PolicyOracle:
    """Verdicts for a set of policies and namespaces."""

    def __init__(self, policies: Iterable[Json], namespaces: Iterable[Json]) -> None:
        self._policies = list(policies)
        self._labels = {n["metadata"]["name"]: n["metadata"].get("labels") or {} for n in namespaces}

    def allows(self, source: Json | str, target: Json | str, protocol: str, port: int) -> bool:
        """Whether a connection to a port of the target is possible."""
        leaves = isinstance(source, str) or self._passes("Egress", source, target, target, protocol, port)
        enters = isinstance(target, str) or self._passes("Ingress", target, source, target, protocol, port)
        return leaves and enters

    def _passes(self, way: str, own: Json, other: Json | str, target: Json | str, protocol: str, port: int) -> bool:
        """Whether the policies for `own` let a connection with `other` through."""
        about = [policy for policy in self._policies if way in types(policy) and self._selects(policy, own)]
        return not about or any(
            self._peer(policy, rule, other) and serves(rule, target, protocol, port)
            for policy in about
            for rule in policy["spec"].get(way.lower()) or ()
        )

    def _selects(self, policy: Json, pod: Json) -> bool:
        same = policy["metadata"]["namespace"] == pod["metadata"]["namespace"]
        return same and selectors.matches(policy["spec"].get("podSelector") or {}, labels(pod))

    def _peer(self, policy: Json, rule: Json, other: Json | str) -> bool:
        peers = rule.get("from") or rule.get("to")
        return not peers or any(self._is(policy, peer, other) for peer in peers)

    def _is(self, policy: Json, peer: Json, other: Json | str) -> bool:
        if "ipBlock" in peer:
            return any(within(peer["ipBlock"], address) for address in addresses(other))
        if isinstance(other, str):
            return False
        space = other["metadata"]["namespace"]
        if "namespaceSelector" in peer:
            there = selectors.matches(peer["namespaceSelector"], self._labels[space])
        else:
            there = space == policy["metadata"]["namespace"]
        return there and selectors.matches(peer.get("podSelector") or {}, labels(other))


def types(policy: Json) -> Sequence[str]:
    """The directions that a policy is about."""
    spec = policy["spec"]
    return spec.get("policyTypes") or (["Ingress", "Egress"] if spec.get("egress") else ["Ingress"])


def labels(pod: Json) -> dict[str, str]:
    return pod["metadata"].get("labels") or {}


def addresses(end: Json | str) -> list[str]:
    return [end] if isinstance(end, str) else [entry["ip"] for entry in end["status"]["podIPs"]]


def within(block: Json, text: str) -> bool:
    """Whether an address is in the block and in none of its exceptions."""
    address = ip_address(text)
    inside = [ip_network(net) for net in (block["cidr"], *(block.get("except") or ()))]
    return address in inside[0] and not any(address in net for net in inside[1:])


def serves(rule: Json, target: Json | str, protocol: str, port: int) -> bool:
    """Whether a rule is about this port of the connection's target; a name is that of the target's container port."""
    return not rule.get("ports") or any(_is_port(entry, target, protocol, port) for entry in rule["ports"])


def _is_port(entry: Json, target: Json | str, protocol: str, port: int) -> bool:
    if entry.get("protocol", "TCP") != protocol:
        return False
    wanted = entry.get("port")
    if wanted is None:
        return True
    if isinstance(wanted, str):
        if isinstance(target, str):
            return False
        own = [p for c in target["spec"].get("containers") or () for p in c.get("ports") or ()]
        return any(
            (p.get("name"), p.get("protocol", "TCP"), p["containerPort"]) == (wanted, protocol, port) for p in own
        )
    return bool(wanted <= port <= entry.get("endPort", wanted))
