"""Each known limit appears on the object that it affects, and on no other."""

from __future__ import annotations

import pytest

from ovnbridge.compile.options import Options
from tests.support import egress
from tests.support.cluster import pod, subnet, underlay, vpc
from tests.support.scenarios import nat_gateways
from tests.support.scenarios.nat import dnat, eip, fip, snat, tenant
from tests.support.scenarios.services import READY, endpoints, service

MASQUERADED = "ovnbridge.io/masqueraded-endpoints"
ADMIN = Options(vpc_source_routes=False, image="ovnbridge:1")
PLANT = (*underlay("w", 20), subnet("plant", vpc="blue", vlan="w", cidrBlock="172.17.0.0/24", u2oInterconnection=True))
OFFICE = (
    vpc("ovn-cluster", enableExternal=True),
    subnet("office", cidrBlock="10.30.0.0/24"),
    pod("app/a", "n-1", logical_switch="office", ip_address="10.30.0.5"),
    pod("app/b", "n-1", logical_switch="office", ip_address="10.30.0.6"),
    eip("e", 100),
)


def events(cluster, kind, key, reason):
    return [item.message for item in cluster.state.reactor.items(kind, key) if getattr(item, "reason", "") == reason]


def limits(cluster, kind, key):
    return "\n".join(events(cluster, kind, key, "KnownLimit"))


def local_service(policy="Local"):
    ports = [{"name": "http", "port": 80, "protocol": "TCP", "nodePort": 30080}]
    listed = endpoints("web-1", ("10.30.0.5", READY), ("10.30.0.6", READY))
    for endpoint, name in zip(listed["endpoints"], "ab"):
        endpoint |= {"nodeName": "n-1", "targetRef": {"kind": "Pod", "namespace": "app", "name": name}}
    return service(type="NodePort", externalTrafficPolicy=policy, ports=ports), listed


def egress_gateway(**spec):
    return *egress.NETWORKS, egress.gateway(**spec)


def office_gateway(**spec):
    return egress_gateway(vpc="", internalSubnet="office", **spec)


def centralized(node):
    return subnet("office", cidrBlock="10.30.0.0/24", gatewayType="centralized", gatewayNode=node)


def masqueraded(cluster):
    return cluster.get("Service", "app/web")["metadata"].get("annotations", {}).get(MASQUERADED)


@pytest.mark.parametrize(
    ("objects", "listed", "taker"),
    [
        pytest.param([], None, "", id="nothing"),
        pytest.param([fip("f", "e", "a.app")], "10.30.0.5:8080/tcp", "a NAT rule", id="floating IP"),
        pytest.param([snat("s", "e", vpcSubnet="office")], "all", "a NAT rule", id="SNAT"),
        pytest.param([dnat("d", "e", target="b.app", internalPort="8080")], "10.30.0.6:8080/tcp", "NAT", id="DNAT"),
        pytest.param([dnat("d", "e", target="b.app", internalPort="22")], None, "", id="DNAT of another port"),
        pytest.param(office_gateway(policies=[{"snat": True, "subnets": ["office"]}]), "all", "app/out", id="gateway"),
        pytest.param(office_gateway(policies=[], selectors=[{"podSelector": {}}]), "all", "app/out", id="selector"),
        pytest.param([centralized("n-2")], None, "gateway node of subnet office", id="gateway node"),
        pytest.param([centralized("n-1")], None, "", id="the pods' node is the gateway"),
    ],
)
def test_a_local_service_whose_replies_take_another_way(objects, listed, taker):
    cluster = tenant(*OFFICE, *objects, *local_service(), options=ADMIN)
    assert masqueraded(cluster) == listed
    assert taker in limits(cluster, "Service", "app/web")
    assert bool(limits(cluster, "Service", "app/web")) == bool(taker)
    cluster.apply(*local_service("Cluster")).run()
    assert (masqueraded(cluster), limits(cluster, "Service", "app/web")) == (None, "")


def test_a_deleted_rule_gives_a_service_its_clients_addresses_back():
    cluster = tenant(*OFFICE, fip("f", "e", "a.app"), *local_service())
    cluster.delete("OvnFip", "f").run()
    assert (masqueraded(cluster), limits(cluster, "Service", "app/web")) == (None, "")


BLUE_GATEWAY = egress_gateway(vpc="blue", internalSubnet="inside", policies=[{"snat": True, "subnets": ["inside"]}])


@pytest.mark.parametrize(
    ("objects", "of_floating_ip", "of_port"),
    [
        pytest.param([], "", "", id="nothing"),
        pytest.param(PLANT, "U2O subnet plant", "U2O subnet plant", id="U2O"),
        pytest.param(BLUE_GATEWAY, "", "", id="egress gateway"),
        pytest.param([dnat("d", "a")], "", "OvnFip f has the same OvnEip", id="one EIP"),
        pytest.param([dnat("d", "a", target="web.app")], "", "", id="one EIP and one pod"),
    ],
)
def test_a_rule_in_ovn(objects, of_floating_ip, of_port):
    cluster = tenant(eip("a", 100), eip("b", 101), fip("f", "a"), dnat("d", "b"), *objects, options=ADMIN)
    for reported, wanted in (
        (limits(cluster, "OvnFip", "f"), of_floating_ip),
        (limits(cluster, "OvnDnatRule", "d"), of_port),
    ):
        assert wanted in reported
        assert bool(reported) == bool(wanted)


@pytest.mark.parametrize("kind", ["", "distributed", "centralized"])
def test_a_floating_ip_without_conntrack(kind):
    cluster = tenant(eip("a", 100), fip("f", "a", type=kind), options=ADMIN)
    assert ("ICMP error" in limits(cluster, "OvnFip", "f")) == (kind == "distributed")


def test_rules_of_two_vpcs_on_the_userspace_datapath():
    cluster = tenant(*OFFICE, snat("s", "e", vpcSubnet="office"), eip("a", 101), fip("f", "a"))
    assert limits(cluster, "OvnFip", "f") == ""
    cluster.world.put("UserspaceChassis", "c1", True)
    cluster.state.reactor.settle()
    assert "userspace datapath" in limits(cluster, "OvnFip", "f")
    cluster.delete("OvnSnatRule", "s").run()
    assert limits(cluster, "OvnFip", "f") == ""


@pytest.mark.parametrize(
    ("spec", "is_reported"),
    [
        ({"cidrBlock": "fd30::/112", "mtu": 1300}, True),
        ({"cidrBlock": "fd30::/112", "vlan": "w"}, True),
        ({"cidrBlock": "fd30::/112"}, False),
        ({"cidrBlock": "10.30.0.0/24", "mtu": 1300}, False),
    ],
)
def test_an_ipv6_subnet_with_its_own_mtu_on_the_userspace_datapath(spec, is_reported):
    cluster = tenant(*underlay("w", 20), subnet("office", **spec))
    assert limits(cluster, "Subnet", "office") == ""
    cluster.world.put("UserspaceChassis", "c1", True)
    cluster.state.reactor.settle()
    assert ("ICMPv6" in limits(cluster, "Subnet", "office")) == is_reported


def test_a_floating_ip_that_moves_to_the_gateway_node():
    cluster = tenant(eip("a", 100), fip("f", "a"))
    assert events(cluster, "OvnFip", "f", "TranslationMoved") == []
    cluster.apply(snat("s", "a")).hear()
    assert "the gateway node translates" in events(cluster, "OvnFip", "f", "TranslationMoved")[0]


@pytest.mark.parametrize(("sources", "needs_policy"), [([], True), (["lan"], False)])
def test_a_rule_of_a_nat_gateway_beside_an_egress_gateway(sources, needs_policy):
    other = egress_gateway(vpc="v", internalSubnet="lan", policies=[{"snat": True, "subnets": ["lan"]}])
    own = (nat_gateways.gateway(internalSubnets=sources), nat_gateways.eip(), nat_gateways.dnat())
    cluster = tenant(*nat_gateways.NETWORKS, *own, *other, options=ADMIN)
    assert limits(cluster, "IptablesDnatRule", "d") == ""
    policies = cluster.database.rows["Logical_Router_Policy"].values()
    hops = [set(policy["nexthops"]) for policy in policies if "tcp.src" in policy["match"]]
    assert hops == ([{own[0]["spec"]["lanIp"]}] if needs_policy else [])


@pytest.mark.parametrize("is_beside_egress_gateway", [False, True])
@pytest.mark.parametrize(("port", "is_reported"), [("8080", True), ("22", False)])
def test_a_port_that_both_ovn_and_a_nat_gateway_forward(port, is_reported, is_beside_egress_gateway):
    policies = [{"snat": True, "subnets": ["lan"]}]
    other = egress_gateway(vpc="v", internalSubnet="lan", policies=policies) if is_beside_egress_gateway else ()
    gateway = nat_gateways.gateway(internalSubnets=[] if is_beside_egress_gateway else ["lan"])
    server = pod("app/p", "n-1", logical_switch="lan", ip_address="10.0.1.5")
    in_ovn = (vpc("v", enableExternal=True), eip("a", 100), dnat("d", "a", target="p.app", internalPort=port))
    own = (gateway, nat_gateways.eip(), nat_gateways.dnat())
    cluster = tenant(*nat_gateways.NETWORKS, *own, *other, server, *in_ovn, options=ADMIN)
    assert ("a NAT rule in OVN takes" in limits(cluster, "IptablesDnatRule", "d")) == is_reported


@pytest.mark.parametrize(
    ("spec", "is_reported"),
    [
        ({"private": True, "natOutgoing": True}, True),
        ({"private": True, "natOutgoing": True, "allowSubnets": ["10.16.0.0/16"]}, True),
        ({"private": True, "natOutgoing": True, "allowSubnets": ["203.0.113.0/24"]}, False),
        ({"private": True}, False),
        ({"natOutgoing": True}, False),
    ],
)
def test_nat_outgoing_of_a_private_subnet(spec, is_reported):
    cluster = tenant(subnet("vault", cidrBlock="10.31.0.0/24", **spec))
    assert ("natOutgoing has no effect" in limits(cluster, "Subnet", "vault")) == is_reported


@pytest.mark.parametrize("private", [True, False])
def test_a_gateway_in_a_private_subnet(private):
    inside = subnet("inside", vpc="blue", cidrBlock="10.70.0.0/24", private=private)
    cluster = tenant(inside, *BLUE_GATEWAY, options=ADMIN)
    assert ("subnet inside is private" in limits(cluster, egress.KIND, egress.KEY)) == private


def test_the_mtu_of_a_u2o_subnet():
    cluster = tenant(*PLANT)
    assert "overlay's MTU" in limits(cluster, "Subnet", "plant")
    assert limits(cluster, "Subnet", "external") == ""


@pytest.mark.parametrize("edit", [{"u2oInterconnection": False}, {"u2oInterconnectionIP": "172.17.0.99"}])
def test_a_running_pod_whose_u2o_gateway_is_gone(edit):
    cluster = tenant(*PLANT, *(pod(f"app/{name}", "n-1", logical_switch="plant", phase="Pending") for name in "pq"))
    cluster.api.patch("Pod", "app/p", {"status": {"phase": "Running", "podIP": "172.17.0.3"}})
    cluster.run()
    assert events(cluster, "Pod", "app/p", "GatewayRemoved") == []
    cluster.api.patch("Subnet", "plant", {"spec": edit})
    cluster.run()
    cluster.start()
    cluster.run()
    assert "recreate the pod" in events(cluster, "Pod", "app/p", "GatewayRemoved")[0]
    assert events(cluster, "Pod", "app/q", "GatewayRemoved") == [], "it has not started"


def test_a_subnet_that_gains_ipv6_counts_only_the_pods_with_such_an_address():
    cluster = tenant(subnet("s", cidrBlock="10.32.0.0/24"), pod("app/old", "n-1", logical_switch="s", phase="Running"))
    cluster.api.patch("Subnet", "s", {"spec": {"cidrBlock": "10.32.0.0/24,fd00:32::/120"}})
    cluster.run()
    cluster.apply(pod("app/new", "n-1", logical_switch="s")).run()
    status = cluster.get("Subnet", "s")["status"]
    assert (status["v4usingIPs"], status["v6usingIPs"]) == (2, 1)
    assert status["v6availableIPs"] == status["v4availableIPs"] + 1


@pytest.mark.parametrize(
    ("rules", "is_reported"),
    [
        ([dnat("d", "e", target="a.app", protocol="udp")], True),
        ([dnat("d", "e", target="a.app", protocol="tcp")], False),
        ([dnat("d", "e", target="a.app", protocol="udp"), snat("s", "e", vpcSubnet="office")], False),
        ([dnat("d", "e", target="web.app", protocol="udp")], False),
    ],
)
def test_the_fragments_of_a_forwarded_port(rules, is_reported):
    assert ("fragmented" in limits(tenant(*OFFICE, *rules, options=ADMIN), "OvnDnatRule", "d")) == is_reported
