"""Under `--tenancy=strict` a pod gains nothing by its annotations, whether it is new or already runs."""

from __future__ import annotations

import pytest

from ovnbridge.compile.options import OPEN, STRICT, Options
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.world import World
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import Pod
from ovnbridge.node.compile import FEATURES, mirror
from ovnbridge.node.compile.options import OPTIONS, NodeOptions
from ovnbridge.node.compile.switch import PodPort
from tests.support.cluster import Cluster, Json, namespace, pod, subnet, underlay
from tests.support.everything import made
from tests.support.scenarios.tenancy import cluster, listing, reported

GROUP: Json = {"kind": "SecurityGroup", "metadata": {"name": "trusted"}, "spec": {"allowSameGroupTraffic": True}}
EDITS = {"security_groups": "trusted", "north_gateway": "10.30.0.9", "layer2_forward": "true"}


def started(tenancy: str, *more: Json, **notes: str) -> Cluster:
    found = cluster(tenancy, GROUP, *more, port_security=True)
    found.run()
    found.apply(pod("mine/p", "n-1", **notes)).run()
    return found


def annotate(found: Cluster, suffix: str, text: str) -> None:
    found.api.patch("Pod", "mine/p", {"metadata": {"annotations": {f"ovn.kubernetes.io/{suffix}": text}}})
    found.run()


def effective(found: Cluster) -> dict[object, object]:
    """Return all rows without `external_ids`, which OVN ignores."""
    rows = found.memory.snapshot().items()
    return {key: [{**row, "external_ids": None} for row in same] for key, same in rows}


@pytest.mark.parametrize(("suffix", "text"), EDITS.items())
def test_an_edit_of_a_running_pod_changes_no_row(suffix: str, text: str) -> None:
    found = started(STRICT)
    before = effective(found)
    annotate(found, suffix, text)
    assert effective(found) == before
    assert "ovnbridge.io/" in reported(found, "mine/p")


@pytest.mark.parametrize(("suffix", "text"), EDITS.items())
def test_a_running_pod_keeps_its_rows_when_tenancy_becomes_strict(suffix: str, text: str) -> None:
    found = started(OPEN, **{suffix: text})
    before = found.memory.snapshot()
    found.options = Options(tenancy=STRICT, port_security=True)
    found.start()
    found.run()
    assert found.memory.snapshot() == before
    assert "ovnbridge.io/" in reported(found, "mine/p")


def test_denied_forwarding_does_not_exempt_a_pod_when_port_security_is_turned_on() -> None:
    found = cluster(STRICT, port_security=False)
    found.run()
    found.apply(pod("mine/p", "n-1")).run()
    annotate(found, "layer2_forward", "true")
    found.options = Options(tenancy=STRICT, port_security=True)
    found.start()
    found.run()
    lease = found.get("IP", "p.mine")["spec"]
    port = found.row("Logical_Switch_Port", "p.mine")
    assert port["port_security"] == {f"{lease['macAddress']} {lease['v4IpAddress']}"}


def test_a_pod_with_denied_forwarding_cannot_remove_its_port_security() -> None:
    found = started(OPEN, layer2_forward="true", port_security="true")
    before = effective(found)
    found.options = Options(tenancy=STRICT, port_security=True)
    found.start()
    annotate(found, "port_security", "false")
    assert effective(found) == before


def test_a_restored_port_with_denied_forwarding_gets_the_address_of_its_ip_object() -> None:
    found = started(STRICT)
    before = effective(found)
    annotate(found, "layer2_forward", "true")
    stale = dict.fromkeys(("addresses", "port_security"), "02:00:00:00:00:01 10.30.0.99")
    update = {"op": "update", "table": "Logical_Switch_Port", "where": [["name", "==", "p.mine"]], "row": stale}
    found.memory.database.transact([update])
    assert effective(found) != before
    found.start()
    found.run()
    assert effective(found) == before


@pytest.mark.parametrize(("listed", "joins"), [("", False), ("victim", False), ("victim,mine", True), ("*", True)])
def test_a_security_group_names_the_namespaces_that_may_join(listed: str, joins: bool) -> None:
    found = started(STRICT, listing(GROUP, "namespaces", listed), security_groups="trusted")
    assert bool(found.row("Address_Set", "ovn.sg.trusted.associated.v4")["addresses"]) == joins
    assert (("IP", "p.mine") in found.api.objects) == joins
    assert ("may not use security group trusted" in reported(found, "mine/p")) != joins


def test_a_pod_that_names_another_namespaces_vip_does_not_block_it() -> None:
    found = started(STRICT, vip="victims")
    found.apply(pod("victim/p", "n-1", vip="victims")).run()
    assert found.get("IP", "p.victim")["spec"]["v4IpAddress"] == "10.32.0.78"


def test_a_rejected_secondary_address_makes_the_port_no_virtual_parent() -> None:
    office = subnet("office", cidrBlock="10.32.0.0/24", vips=["10.32.0.200"])
    found = started(STRICT, office, logical_switch="office", port_vips="10.32.0.200")
    assert found.row("Logical_Switch_Port", "office-vip-10.32.0.200")["options"] == {"virtual-ip": "10.32.0.200"}


LAN = (*underlay(), subnet("lan", cidrBlock="192.0.2.0/24", vlan="v", excludeIps=["192.0.2.1..192.0.2.20"]))
POOL: Json = {
    "kind": "IPPool",
    "metadata": {"name": "reserved"},
    "spec": {"subnet": "lan", "ips": ["192.0.2.64/28"], "namespaces": ["victim"]},
}


@pytest.mark.parametrize(
    ("notes", "granted", "message"),
    [
        ({"ip_address": "192.0.2.30"}, "", ""),
        ({"ip_address": "192.0.2.7"}, "", "192.0.2.7 is in excludeIps of subnet lan"),
        ({"ip_pool": "192.0.2.7,192.0.2.8"}, "", "192.0.2.7 is in excludeIps of subnet lan"),
        ({"ip_address": "192.0.2.7"}, "192.0.2.4/30", ""),
        ({"ip_address": "192.0.2.65"}, "", "ippool reserved, which is reserved for other namespaces"),
    ],
)
def test_a_static_address_is_no_other_machines(notes: dict[str, str], granted: str, message: str) -> None:
    space = listing(namespace("mine"), "external-ips", granted)
    found = started(STRICT, *LAN, POOL, space, logical_switch="lan", **notes)
    assert message in reported(found, "mine/p")
    assert (("IP", "p.mine") in found.api.objects) != bool(message)


@pytest.mark.parametrize(
    ("tenancy", "targets", "mirrored"),
    [(STRICT, "", False), (STRICT, "198.51.100.0/24", False), (STRICT, "192.0.2.0/24", True), (OPEN, "", True)],
)
def test_a_node_mirrors_only_to_granted_targets(tenancy: str, targets: str, mirrored: bool) -> None:
    found = started(tenancy, listing(namespace("mine"), "mirror-targets", targets))
    annotate(found, "mirror", "gre://192.0.2.9/7")
    assert ("may not mirror packets to 192.0.2.9" in reported(found, "mine/p")) != mirrored
    world = World(FEATURES.indexes)
    world.put(OPTIONS, "", NodeOptions(node_name="n-1"))
    world.put("Subnet", "join", convert(found.get("Subnet", "join"), Subnet))
    world.put("Pod", "mine/p", convert(found.get("Pod", "mine/p"), Pod))
    world.put(
        "PodPort",
        "veth",
        PodPort({"vendor": "kube-ovn", "iface-id": "p.mine", "pod_name": "p", "pod_namespace": "mine"}),
    )
    engine = Engine(world, mirror.FEATURE.units)
    engine.settle()
    assert ("192.0.2.9" in str(engine.desired.snapshot())) == mirrored


@pytest.mark.parametrize(("tenancy", "rate"), [(STRICT, 1000), (OPEN, 500000)])
def test_a_policy_logs_at_a_bounded_rate(tenancy: str, rate: int) -> None:
    notes = {"ovn.kubernetes.io/enable_log": "true", "ovn.kubernetes.io/acl_log_meter_rate": "500000"}
    found = started(tenancy, made("NetworkPolicy", "mine/deny", notes, podSelector={}))
    assert [row["rate"] for row in found.database.rows["Meter_Band"].values()] == [rate]
    assert ("limited to 1000" in reported(found, "mine/deny", "NetworkPolicy")) == (tenancy == STRICT)
