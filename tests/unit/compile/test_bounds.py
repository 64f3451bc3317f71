"""Whatever a tenant makes too long: one event reports it, and it has no other effect."""

from __future__ import annotations

import json

import pytest

from ovnbridge.engine.items import Event
from tests.support.cluster import Cluster, Json, namespace, node, pod, subnet

LAN: Json = {
    "kind": "NetworkAttachmentDefinition",
    "metadata": {"name": "lan", "namespace": "a"},
    "spec": {"config": '{"type":"kube-ovn","provider":"lan.a.ovn"}'},
}
MANY = 14_000
NETWORKS = "k8s.v1.cni.cncf.io/networks"
LONG = {
    "networks": (NETWORKS, ",".join(f"lan@e{n}" for n in range(MANY))),
    "networks as JSON": (NETWORKS, json.dumps([{"name": "lan", "interface": f"e{n}"} for n in range(MANY // 3)])),
    "security groups": ("ovn.kubernetes.io/security_groups", ",".join(f"sg-{n}" for n in range(MANY))),
    "further addresses": ("ovn.kubernetes.io/port_vips", ",".join(["10.16.0.9"] * MANY)),
    "Vips": ("ovn.kubernetes.io/aaps", ",".join(f"vip-{n}" for n in range(MANY))),
    "addresses": ("ovn.kubernetes.io/ip_address", ",".join(["10.16.0.9"] * MANY)),
    "DHCP options": ("ovn.kubernetes.io/dhcp-v4-options", ",".join(f"o{n}=1" for n in range(MANY))),
}


def cluster() -> Cluster:
    place = subnet("lan", cidrBlock="10.40.0.0/16", provider="lan.a.ovn")
    found = Cluster().apply(namespace("a"), node("n-1", "192.168.0.1"), LAN, place)
    found.run()
    return found


@pytest.mark.exhaustive
@pytest.mark.parametrize(("note", "text"), LONG.values(), ids=LONG)
@pytest.mark.parametrize("runs", [False, True])
def test_a_long_annotation(note: str, text: str, runs: bool) -> None:
    at, own = cluster(), pod("a/p", "n-1")
    if runs:
        at.apply(own).run()
    own["metadata"]["annotations"] = {**(at.get("Pod", "a/p")["metadata"]["annotations"] if runs else {}), note: text}
    at.apply(own).run()
    if runs and note.endswith("ip_address"):  # which the controller writes, and repairs
        assert at.get("Pod", "a/p")["metadata"]["annotations"][note] == "10.16.0.2"
        return
    items = at.engine.desired.items("Pod", "a/p")
    reported = [item.message for item in items if isinstance(item, Event) and item.type == "Warning"]
    assert len(reported) <= 2, "that it is long, and at most that there are no such groups"
    assert any("networks" in message or f"annotation {note}" in message for message in reported)
    ports = [row for (table, _), row in at.memory.snapshot().items() if table == "Logical_Switch_Port"]
    assert len(ports) < 50
    assert max(len(str(port)) for port in ports) < 10_000
    assert (at.engine.desired.row("Logical_Switch_Port", "p.a") is not None) == (runs or "networks" in note)
