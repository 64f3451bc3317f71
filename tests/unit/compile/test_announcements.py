"""What a speaker announces, and the event that an object with an invalid annotation gets."""

from __future__ import annotations

from typing import Any

import pytest

from ovnbridge.bgp.announce import FEATURE, Announcements, Speaker
from ovnbridge.engine.items import Event
from ovnbridge.model.crd.codec import convert
from tests.support.cluster import Json, ip, key_of, pod, subnet
from tests.support.scenarios.nodes import ready
from tests.support.scenarios.services import service

TYPES = {kind.resource.kind: kind.type for kind in FEATURE.kinds}
BGP = "ovn.kubernetes.io/bgp"
NODE = Speaker(node="n-1")
GATEWAY = Speaker(gateway="gw")


def noted(obj: Json, policy: str = "", **status: Any) -> Json:
    notes = {**obj["metadata"].get("annotations", {}), **({BGP: policy} if policy else {})}
    return {**obj, "metadata": {**obj["metadata"], "annotations": notes}, "status": status or obj.get("status", {})}


def net(policy: str = "", *, ready: str = "True", validated: str = "True") -> Json:
    made = subnet("net", cidrBlock="10.1.0.0/24,fd00:1::/120")
    return noted(
        made, policy, conditions=[{"type": "Ready", "status": ready}, {"type": "Validated", "status": validated}]
    )


def of_net(name: str, on: str, policy: str = "", **more: Any) -> Json:
    last = name.rpartition("-")[2]
    addresses = f"10.1.0.{last},fd00:1::{last}"
    return noted(pod(f"a/{name}", on, ip_address=addresses, logical_switch="net", **more), policy)


def served(policy: str, *ingress: str, **spec: Any) -> Json:
    made = service("web", clusterIP="10.96.0.9", clusterIPs=["10.96.0.9", "fd00:96::9"], **spec)
    return noted(made, policy, loadBalancer={"ingress": [{"ip": ip} for ip in ingress]})


def eip(policy: str, gateway: str = "gw", *, ready: bool = True) -> Json:
    metadata = {"name": "e", "labels": {"ovn.kubernetes.io/vpc-nat-gw-name": gateway}}
    spec = {"v4ip": "192.0.2.7", "v6ip": "2001:db8::7", "natGwDp": gateway}
    return noted({"kind": "IptablesEIP", "metadata": metadata, "spec": spec}, policy, ready=ready)


LEASES = [ip(f"a/p-{last}", "net", f"10.1.0.{last}", f"fd00:1::{last}") for last in (5, 6)]
LAUNCHER = noted(pod("a/virt-launcher-x", "n-1"), "local")
LAUNCHER["metadata"]["ownerReferences"] = [
    {"apiVersion": "kubevirt.io/v1", "kind": "VirtualMachineInstance", "name": "p-6", "uid": "u"}
]
P5, P6 = {"10.1.0.5/32", "fd00:1::5/128"}, {"10.1.0.6/32", "fd00:1::6/128"}
WHOLE = {"10.1.0.0/24", "fd00:1::/120"}
VIRTUAL, BALANCED = {"10.96.0.9/32", "fd00:96::9/128"}, {"192.0.2.80/32"}


@pytest.mark.parametrize(
    ("speaker", "objects", "expected"),
    [
        (NODE, [net(), of_net("p-5", "n-1")], set()),
        (NODE, [net("true"), of_net("p-5", "n-1"), of_net("p-6", "n-2")], WHOLE | P5 | P6),
        (NODE, [net("cluster"), of_net("p-6", "n-2")], WHOLE | P6),
        (NODE, [net("local"), of_net("p-5", "n-1"), of_net("p-6", "n-2")], P5),
        (NODE, [net("cluster", ready="False"), of_net("p-5", "n-1")], WHOLE | P5),
        (NODE, [net("cluster", ready="False", validated="False"), of_net("p-5", "n-1")], P5),
        (NODE, [net(), of_net("rejected-77", "n-1", "true")], set()),
        (NODE, [net(), of_net("p-5", "", "true")], set()),
        (NODE, [net(), LAUNCHER], P6),
        (NODE, [net("cluster"), of_net("p-6", "n-2", "local")], WHOLE),
        (NODE, [net(), of_net("p-6", "n-2", "cluster"), of_net("p-5", "n-2", "local")], P6),
        (NODE, [net("cluster"), of_net("p-5", "n-1", spec={"restartPolicy": "Never"}, phase="Failed")], WHOLE),
        (NODE, [served("true")], set()),
        (Speaker(node="n-1", cluster_ips=True), [served("true")], VIRTUAL),
        (Speaker(node="n-1", cluster_ips=True), [served("")], set()),
        (NODE, [served("true", "192.0.2.80", type="LoadBalancer")], BALANCED),
        (NODE, [eip("true")], set()),
        (GATEWAY, [eip("true"), net("true")], {"192.0.2.7/32", "2001:db8::7/128"}),
        (GATEWAY, [eip("true", ready=False)], set()),
        (GATEWAY, [eip("true", "another")], set()),
        (GATEWAY, [eip("")], set()),
    ],
)
def test_what_is_announced(speaker: Speaker, objects: list[Json], expected: set[str]) -> None:
    announcements = Announcements(speaker)
    for obj in (*objects, *LEASES):
        kind, key = key_of(obj)
        announcements.world.put(kind, key, convert(obj, TYPES[kind]))
    assert announcements.prefixes() == expected
    for obj in objects:
        announcements.world.put(*key_of(obj), None)
    assert announcements.prefixes() == set()


def test_addresses_on_secondary_networks_are_announced_too() -> None:
    """A pod's status knows its primary network only (kube-ovn#6344)."""
    announcements = Announcements(NODE)
    second = ip("a/p-5", "other", "10.2.0.5")
    second["metadata"]["name"] += ".net1.a.ovn"
    for obj in (of_net("p-5", "n-1", "local"), *LEASES, second):
        announcements.world.put(*key_of(obj), convert(obj, TYPES[obj["kind"]]))
    assert announcements.prefixes() == P5 | {"10.2.0.5/32"}


@pytest.mark.parametrize(
    ("obj", "wrong"),
    [
        (noted(subnet("net", cidrBlock="10.1.0.0/24"), "loacl"), "true or cluster or local"),
        (noted(pod("app/p", "n-1"), "yes"), "true or cluster or local"),
        (noted(service("web"), "local"), "true"),
        (noted(pod("app/p", "n-1"), "local"), ""),
    ],
)
def test_an_invalid_annotation_is_reported_on_its_object(obj: Json, wrong: str) -> None:
    cluster = ready(obj)
    events = [item for item in cluster.state.reactor.items(*key_of(obj)) if isinstance(item, Event)]
    reported = [event.message for event in events if event.reason == "BgpPolicyInvalid"]
    assert [f"not {wrong}: " in message for message in reported] == ([True] if wrong else [])
