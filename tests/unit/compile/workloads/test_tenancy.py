"""What the pods of a namespace may choose (`--tenancy`, `--port-security`), and egress of secondary addresses."""

from __future__ import annotations

import msgspec
import pytest

from ovnbridge.compile.options import OPEN, STRICT, Options
from tests.support.admission import review, validator_of
from tests.support.cluster import Json, mac_of, namespace, pod, subnet
from tests.support.everything import everything
from tests.support.scenarios.tenancy import VICTIM, cluster, listing, reported, vip
from tests.support.trace import OUTSIDE, UNPATCHED, Ovn, at, cluster_of, needs_ovn

CHOICES = {
    "join": ({"logical_switch": "join"}, "subnet join is reserved for nodes"),
    "another's": ({"logical_switch": "theirs"}, "may not use subnet theirs"),
    "private": ({"logical_switch": "vault"}, "may not use subnet vault"),
    "another VPC": ({"logical_switch": "far"}, "may not use subnet far"),
    "a pool there": ({"ip_pool": "pool"}, "may not use subnet theirs"),
    "another's Vip": ({"vip": "victims"}, "namespace mine may not use vip victims"),
    "nobody's Vip": ({"vip": "open"}, "namespace mine may not use vip open"),
    "a way out": ({"north_gateway": "10.30.0.9"}, "ovnbridge.io/network-admin=true"),
    "all packets": ({"layer2_forward": "true"}, "ovnbridge.io/network-admin=true"),
}


@pytest.mark.parametrize(("notes", "message"), CHOICES.values(), ids=CHOICES)
def test_what_a_pod_may_not_choose(notes: dict[str, str], message: str) -> None:
    strict, free = cluster(STRICT), cluster(OPEN)
    for found in (strict, free):
        found.run()
        found.apply(pod("mine/p", "n-1", **notes)).run()
    assert message in reported(strict, "mine/p")
    assert strict.engine.desired.row("Logical_Switch_Port", "p.mine") is None
    assert strict.engine.desired.claim("p.mine") is None
    assert "may not" not in reported(free, "mine/p"), "as in Kube-OVN"


@pytest.mark.parametrize(
    ("space", "notes", "more", "where"),
    [
        ("mine", {}, (), "own"),
        ("mine", {"logical_switch": "own"}, (), "own"),
        ("mine", {"logical_switch": "office"}, (), "office"),
        ("mine", {"logical_switch": "office", "ip_pool": "10.32.0.9"}, (), "office"),
        ("other", {"logical_switch": "far"}, (), "far"),
        ("mine", {"vip": "my"}, (), "office"),
        (
            "mine",
            {"logical_switch": "theirs"},
            (listing(subnet("theirs", **VICTIM), "namespaces", "x, mine"),),
            "theirs",
        ),
        ("mine", {"logical_switch": "theirs"}, (listing(namespace("mine"), "subnets", "theirs"),), "theirs"),
        ("mine", {"logical_switch": "vault"}, (listing(namespace("mine"), "subnets", "*"),), "vault"),
        ("mine", {"vip": "open"}, (listing(vip("open", "office", "10.32.0.77"), "namespaces", "*"),), "office"),
        (
            "admin",
            {"logical_switch": "vault"},
            (namespace("admin", **{"ovnbridge.io/network-admin": "true"}),),
            "vault",
        ),
    ],
)
def test_what_a_pod_may_choose(space: str, notes: dict[str, str], more: tuple[Json, ...], where: str) -> None:
    found = cluster(STRICT, *more)
    found.run()
    found.apply(pod(f"{space}/p", "n-1", **notes)).run()
    assert reported(found, f"{space}/p") == ""
    assert found.get("IP", f"p.{space}")["spec"]["subnet"] == where


def test_an_attachment_of_another_namespace() -> None:
    """Who names a neighbour's network definition is in the neighbour's network."""
    kind = "NetworkAttachmentDefinition"
    config = {"spec": {"config": '{"type":"kube-ovn","provider":"lan.victim.ovn"}'}}
    lan = {"kind": kind, "metadata": {"name": "lan", "namespace": "victim"}} | config
    place = subnet("lan", cidrBlock="10.35.0.0/24", provider="lan.victim.ovn", private=True)
    for tenancy in (STRICT, OPEN):
        found = cluster(tenancy, lan, place)
        found.run()
        for space in ("mine", "victim"):
            wishing = pod(f"{space}/p", "n-1")
            wishing["metadata"]["annotations"]["k8s.v1.cni.cncf.io/networks"] = "victim/lan"
            found.apply(wishing)
        found.run()
        ports = {
            space: found.engine.desired.row("Logical_Switch_Port", f"p.{space}.lan.victim.ovn")
            for space in ("mine", "victim")
        }
        assert ports["victim"] is not None
        assert (ports["mine"] is None) == (tenancy == STRICT)


def test_a_pod_that_runs_keeps_what_it_has() -> None:
    found = cluster(OPEN)
    found.run()
    found.apply(pod("mine/p", "n-1", logical_switch="theirs")).run()
    before = found.memory.snapshot()
    found.options = msgspec.structs.replace(found.options, tenancy=STRICT)
    found.start()
    found.run()
    assert found.memory.snapshot() == before


@pytest.mark.parametrize(
    ("place", "notes", "allowed"),
    [
        ("own", {"port_vips": "10.30.0.99"}, True),
        ("own", {"port_vips": "10.30.0.1"}, False),
        ("own", {"port_vips": "10.31.0.2"}, False),
        ("office", {"port_vips": "10.32.0.2"}, False),
        ("office", {"port_vips": "10.32.0.78"}, False),
        ("office", {"port_vips": "10.32.0.79"}, True),
        ("office", {"aaps": "my"}, True),
        ("office", {"aaps": "victims"}, False),
    ],
)
def test_port_security_is_widened_only_where_entitled(place: str, notes: dict[str, str], allowed: bool) -> None:
    strict = cluster(STRICT, port_security=True)
    strict.run()
    strict.apply(pod("mine/p", "n-1", logical_switch=place, port_security="false", **notes)).run()
    row = strict.row("Logical_Switch_Port", "p.mine")
    (own,), (secured,) = row["addresses"], row["port_security"]
    assert secured.startswith(own), "whatever the pod's annotation says"
    assert (secured != own) == allowed
    assert bool(reported(strict, "mine/p")) == (not allowed and "port_vips" in notes)


@needs_ovn
@pytest.mark.parametrize("groups", ["subnet", "node"])
def test_replies_from_a_secondary_address_leave_by_the_pods_node(ovn: Ovn, groups: str) -> None:
    options = msgspec.structs.replace(UNPATCHED, gateway_groups=groups)
    front = subnet("front", cidrBlock="192.0.2.0/28", excludeIps=["192.0.2.10"])
    holder = at("holder", "front", "192.0.2.5", "n-2", port_vips="192.0.2.10,192.0.2.6", port_security="true")
    found = cluster_of(ovn, front, holder, at("other", "front", "192.0.2.6", "n-1"), options=options)

    def leaves(port: str, source: str) -> tuple[str, ...]:
        mac = mac_of(f"front/{port.partition('.')[0]}")
        packet = f"eth.src == {mac} && eth.dst == {ovn.router_mac('ovn-cluster-front')} && ip4.src == {source}"
        icmp = f"ip4.dst == {OUTSIDE} && ip.ttl == 64 && icmp4.type == 0 && icmp4.code == 0"
        return ovn.inject(port, f"{packet} && {icmp}", reply=True).ports

    assert leaves("holder.app", "192.0.2.5") == ("node-n-2",)
    assert leaves("holder.app", "192.0.2.10") == ("node-n-2",)
    assert leaves("other.app", "192.0.2.6") == ("node-n-1",), "whose own address it is comes first"
    found.delete("Pod", "app/holder").run()
    assert "192.0.2.10" not in str(found.memory.snapshot())


@pytest.mark.parametrize("tenancy", [OPEN, STRICT])
def test_the_webhook_agrees_with_the_controller(tenancy: str) -> None:
    at = validator_of(namespace("mine"), namespace("victim"), subnet("theirs", **VICTIM))
    at.world.put("Options", "", Options(tenancy=tenancy))
    for place, right in (("theirs", tenancy == OPEN), ("join", tenancy == OPEN), ("ovn-default", True)):
        response = review(at, "CREATE", pod("mine/p", logical_switch=place))
        assert response["allowed"] == right, response
        assert right or place in response["status"]["message"]


def test_the_pods_of_a_vpc_dns_may_use_its_subnet() -> None:
    cluster = everything("strict")
    cluster.apply(pod("kube-system/dns", "n-1", logical_switch="s2"), pod("default/dns", "n-1", logical_switch="s2"))
    cluster.run()
    assert ("IP", "dns.kube-system") in cluster.api.objects
    assert ("IP", "dns.default") not in cluster.api.objects
