"""Each remedy of the known limits ends its limit.

The limit shows in ovn-trace, in the rows or in the agent's rules. Where only the connection tracker decides, it shows
in the object's event. `tests/combinations/test_known_faults.py` compares those events with packets.
"""

from __future__ import annotations

import subprocess

import pytest

from ovnbridge.compile.options import Options
from ovnbridge.engine.reader import Reader
from ovnbridge.node.compile import probes
from tests.support.cluster import Cluster, namespace, node, pod, settled, subnet, underlay, vpc
from tests.support.everything import noted
from tests.support.paths import paths
from tests.support.remedies import Remedy
from tests.support.scenarios import cluster_access as access
from tests.support.scenarios import nat_gateways
from tests.support.scenarios.nat import EXTERNAL, GATEWAYS, TENANT, custom, dnat, eip, events, fip, snat, tenant
from tests.support.scenarios.services import READY, endpoints, service
from tests.support.trace import OUTSIDE, at, cluster_of, needs_ovn

WITH_IMAGE = Options(vpc_source_routes=False, image="ovnbridge:1")
OFFICE = (
    vpc("ovn-cluster", enableExternal=True),
    subnet("office", cidrBlock="10.30.0.0/24"),
    pod("app/a", "n-1", logical_switch="office", ip_address="10.30.0.5"),
    eip("office", 110),
)
HTTP_PROBE = {"readinessProbe": {"httpGet": {"port": 80}}}


def reports(cluster, kind, key, words):
    return lambda: words in events(cluster, kind, key)


def floating_ip_row(cluster):
    (row,) = (row for row in cluster.database.content["NAT"].values() if row["type"] == "dnat_and_snat")
    return row


def needs_gateway_node(cluster):
    """ovn-nb(5): only a NAT row with both of these columns is handled on the pod's node."""
    row = floating_ip_row(cluster)
    return not (row["logical_port"] and row["external_mac"])


# -- Traffic that is not stopped, and connections that fail


@needs_ovn
def test_isolation_stops_a_host_of_the_external_network(ovn):
    def host_reaches_pod():
        frame = f"eth.src == 0a:00:00:00:00:77 && eth.dst == {ovn.router_mac('blue-external')}"
        packet = f"{frame} && ip4.src == 172.16.0.77 && ip4.dst == 10.70.0.11 && ip.ttl == 64 && tcp.dst == 80"
        return ovn.inject("localnet.external", packet).reaches("db.app")

    of_earlier_release = vpc("ovn-cluster")
    cluster = cluster_of(ovn, *TENANT, of_earlier_release, eip("a", 100), snat("all", "a"), joins=())
    with Remedy("Isolate the VPCs").ends(host_reaches_pod):
        cluster.apply(noted(of_earlier_release, {"ovnbridge.io/default-isolation": "true"})).run()
    assert ovn.trace("db.app", OUTSIDE).ports != ()


@pytest.mark.parametrize(
    ("sources", "routes"),
    [([], [{"cidr": "0.0.0.0/0", "nextHopIP": "10.0.1.254"}]), (["lan"], [])],
    ids=["a default route leads to the gateway", "the gateway's policy does"],
)
def test_a_nat_gateways_floating_ip_gets_its_replies_once_that_of_ovn_is_deleted(sources, routes):
    server = pod("app/p", "n-1", logical_switch="lan", ip_address="10.0.1.5")
    in_ovn = (server, eip("a", 100), fip("in-ovn", "a", "p.app"))
    gateway = nat_gateways.gateway(internalSubnets=sources)
    cluster = nat_gateways.running(gateway, nat_gateways.eip(), nat_gateways.fip(), vpc_source_routes=False)
    cluster.apply(*GATEWAYS, *underlay(), EXTERNAL, vpc("v", enableExternal=True, staticRoutes=routes), *in_ovn).run()
    with Remedy("Delete one of the rules").ends(reports(cluster, "IptablesFIPRule", "f", "get no replies")):
        cluster.delete("OvnFip", "in-ovn").run()


@needs_ovn
def test_a_private_subnet_has_egress_to_the_networks_that_it_allows(ovn):
    vault = {"cidrBlock": "10.31.0.0/24", "private": True, "natOutgoing": True}
    cluster = cluster_of(ovn, subnet("vault", **vault), at("a", "vault", "10.31.0.5"))
    with Remedy("Add the outside networks").ends(lambda: ovn.trace("a.app", OUTSIDE).dropped):
        cluster.apply(subnet("vault", **vault, allowSubnets=["198.51.100.0/24"])).run()
    assert ovn.trace("a.app", OUTSIDE).reaches("node-n-1")


def test_a_recreated_pod_gets_a_gateway_that_exists():
    def start_pod():
        cluster.apply(pod("app/p", "n-1", logical_switch="plant", phase="Pending")).run()
        address = cluster.get("IP", "p.app")["spec"]["ipAddress"]
        cluster.api.patch("Pod", "app/p", {"status": {"phase": "Running", "podIP": address}})
        cluster.run()

    cluster = tenant(*underlay("w", 20), subnet("plant", vlan="w", cidrBlock="172.17.0.0/24", u2oInterconnection=True))
    start_pod()
    cluster.api.patch("Subnet", "plant", {"spec": {"u2oInterconnection": False}})
    cluster.run()
    with Remedy("Recreate the pods").ends(reports(cluster, "Pod", "app/p", "recreate the pod")):
        cluster.delete("Pod", "app/p").run()
        start_pod()
    assert cluster.get("Pod", "app/p")["metadata"]["annotations"]["ovn.kubernetes.io/gateway"] == "172.17.0.1"


@needs_ovn
def test_a_pod_gets_a_network_once_its_namespace_has_left_the_full_subnet(ovn):
    """ovn-architecture(7) gives a switch 2,047 ports with VXLAN."""

    def sbctl(*words):
        ovn.sync()
        return subprocess.check_output(["ovn-sbctl", f"--db={ovn.southbound_remote}", *words], text=True)

    def has_no_network():
        assert cluster.get("IP", "late.team")["spec"]["ipAddress"]
        return not sbctl("--bare", "--columns=tunnel_key", "find", "Port_Binding", "logical_port=late.team")

    ovn.known += ["port tunnel ids exhausted", "lport late.team in port group"]
    sbctl("chassis-add", "c-1", "vxlan", "192.168.0.11")
    cluster = Cluster(database=ovn.database, options=Options(network_type="vxlan"))
    shared = subnet("shared", cidrBlock="10.40.0.0/20", namespaces=["app", "team"])
    cluster.apply(namespace("app"), namespace("team"), node("n-1", "192.168.0.11"), shared).run()
    ovn.add_ports("shared", [f"other-{number}" for number in range(2046)])  # The router has one more.
    cluster.apply(pod("team/late", "n-1")).run()
    with Remedy("Divide the namespaces").ends(has_no_network):
        cluster.apply(subnet("shared", cidrBlock="10.40.0.0/20", namespaces=["app"]))
        cluster.apply(subnet("own", cidrBlock="10.41.0.0/24", namespaces=["team"])).run()
        cluster.delete("Pod", "team/late").run()
        cluster.apply(pod("team/late", "n-1")).run()


def does_not_start(cluster, key):
    def is_refused():
        address = cluster.get("Pod", key)["metadata"]["annotations"]["ovn.kubernetes.io/ip_address"]
        return probes.start_problem(Reader(access.agent(cluster, "n-1")), key, (address,))

    return is_refused


def new_pod(key, container, **annotations):
    return pod(key, "n-1", spec={"containers": [{"name": "c", **container}]}, phase="Pending", **annotations)


def test_a_pod_with_an_address_of_the_default_vpc_starts_with_exec_probes():
    green = (vpc("green", namespaces=["app"]), subnet("net", vpc="green", cidrBlock="10.16.1.0/24", namespaces=["app"]))
    cluster = settled(namespace("app"), node("n-1", access.NODES["n-1"]), *green, new_pod("app/p", HTTP_PROBE))
    with Remedy("Use exec probes").ends(does_not_start(cluster, "app/p")):
        cluster.delete("Pod", "app/p").run()
        cluster.apply(new_pod("app/p", {"readinessProbe": {"exec": {"command": ["true"]}}})).run()


def test_a_pod_starts_beside_another_vpcs_if_the_controller_chooses_its_address():
    first_free = "10.40.0.2"
    cluster = settled(*access.TWINS, access.running("red/probed", "n-1", first_free, **HTTP_PROBE))
    cluster.apply(new_pod("blue/probed", HTTP_PROBE, ip_address=first_free)).run()
    with Remedy("Let the controller choose").ends(does_not_start(cluster, "blue/probed")):
        cluster.delete("Pod", "blue/probed").run()
        cluster.apply(new_pod("blue/probed", HTTP_PROBE)).run()


def test_a_centralized_floating_ip_has_conntrack():
    cluster = tenant(eip("a", 100), fip("f", "a", type="distributed"))
    assert floating_ip_row(cluster)["options"]["stateless"] == "true"
    with Remedy("Use an OvnFip of type: centralized").ends(reports(cluster, "OvnFip", "f", "ICMP error")):
        cluster.apply(fip("f", "a", type="centralized")).run()
    assert floating_ip_row(cluster)["options"].get("stateless") != "true"


@needs_ovn
def test_an_snat_rule_leads_the_fragments_of_a_forwarded_port_to_the_external_network(ovn):
    def fragment_leaves_elsewhere():
        verdict = ovn.trace("a.app", "172.16.0.77", match="ip.proto == 17 && ip.frag == 3")
        return not verdict.reaches("localnet.external")

    rule = dnat("d", "office", target="a.app", protocol="udp")
    cluster = cluster_of(ovn, *GATEWAYS, *underlay(), EXTERNAL)
    cluster.apply(*OFFICE, rule).run()
    ovn.learn("ovn-cluster", "ovn-cluster-external", "172.16.0.77", "0a:00:00:00:00:77")
    with Remedy("give the pod an SNAT rule").ends(fragment_leaves_elsewhere):
        cluster.apply(snat("s", "office", vpcSubnet="office")).run()


def test_a_forwarded_port_on_another_eip_than_the_floating_ip():
    cluster = tenant(eip("a", 100), fip("f", "a"), dnat("d", "a"))
    with Remedy("Use another EIP").ends(reports(cluster, "OvnDnatRule", "d", "may not reach itself")):
        cluster.apply(eip("own", 101), dnat("d", "own")).run()
    assert [path.receiver for path in paths(cluster, "app/db", "172.16.0.101", "8080")] == ["pod app/db"]


def test_a_distributed_floating_ip_spares_the_userspace_datapath_a_translation():
    cluster = tenant(*OFFICE, snat("s", "office", vpcSubnet="office"), eip("a", 101), fip("f", "a", type="centralized"))
    cluster.world.put("UserspaceChassis", "c1", True)
    cluster.run()
    with Remedy("Use a floating IP of type: distributed").ends(reports(cluster, "OvnFip", "f", "userspace datapath")):
        cluster.apply(fip("f", "a", type="distributed")).run()
    assert not needs_gateway_node(cluster)


# -- Open connections that end


def test_a_distributed_floating_ip_needs_no_gateway_node():
    cluster = tenant(eip("a", 100), fip("f", "a", type="centralized"))
    with Remedy("Use distributed floating IPs").ends(lambda: needs_gateway_node(cluster)):
        cluster.apply(fip("f", "a", type="distributed")).run()


def test_a_centralized_floating_ip_does_not_move_with_another_rule():
    def another_rule_moves_it():
        before = needs_gateway_node(cluster)
        cluster.apply(snat("s", "a")).run()
        after = needs_gateway_node(cluster)
        cluster.delete("OvnSnatRule", "s").run()
        return before != after

    cluster = tenant(eip("a", 100), fip("f", "a"))
    with Remedy("Set type: centralized").ends(another_rule_moves_it):
        cluster.apply(fip("f", "a", type="centralized")).run()


def with_nat_outgoing(**spec):
    return subnet("machines", cidrBlock="10.33.0.0/24", natOutgoing=True, **spec)


def pods_on_two_nodes():
    pods = (pod(f"app/{name}", on, logical_switch="machines") for name, on in (("here", "n-1"), ("moved", "n-2")))
    return tenant(with_nat_outgoing(), *pods)


def test_a_centralized_gateway_translates_on_one_node_wherever_the_machine_runs():
    def last_nodes():
        found = (path for name in ("app/here", "app/moved") for path in paths(cluster, name, OUTSIDE))
        return {[place.name for place in path.places if place.kind == "node"][-1] for path in found}

    cluster = pods_on_two_nodes()
    with Remedy("use a centralized gateway").ends(lambda: len(last_nodes()) > 1):
        cluster.apply(with_nat_outgoing(gatewayType="centralized", gatewayNode="n-1")).run()
    assert last_nodes() == {"n-1"}


def test_a_forward_rule_keeps_the_pods_address_on_each_node():
    def is_translated():
        return [path.flow.source for path in paths(cluster, "app/moved", OUTSIDE)] != [own_address]

    cluster = pods_on_two_nodes()
    own_address = cluster.get("IP", "moved.app")["spec"]["ipAddress"]
    with Remedy("Add a forward rule").ends(is_translated):
        rule = {"match": {"dstIPs": OUTSIDE}, "action": "forward"}
        cluster.apply(with_nat_outgoing(natOutgoingPolicyRules=[rule])).run()


# -- Servers that do not see their client


def test_a_local_service_sees_its_clients_once_its_pods_have_no_nat_rule():
    def is_masqueraded():
        return "ovnbridge.io/masqueraded-endpoints" in cluster.get("Service", "app/web")["metadata"]["annotations"]

    listed = endpoints("web-1", ("10.30.0.5", READY))
    listed["endpoints"][0] |= {"nodeName": "n-1", "targetRef": {"kind": "Pod", "namespace": "app", "name": "a"}}
    ports = [{"name": "http", "port": 80, "protocol": "TCP", "nodePort": 30080}]
    local = service(type="NodePort", externalTrafficPolicy="Local", ports=ports)
    cluster = tenant(*OFFICE, snat("s", "office", vpcSubnet="office"), local, listed)
    with Remedy("Use pods in a distributed subnet").ends(is_masqueraded):
        cluster.delete("OvnSnatRule", "s").run()
    assert events(cluster, "Service", "app/web") == ""


def test_a_forwarded_port_shows_the_client_to_a_pod_of_a_vpc_with_its_own_way_out():
    def sees_another_address():
        (path,) = paths(cluster, OUTSIDE, *published)
        assert path.receiver == "pod red/web"
        return path.flow.source != OUTSIDE

    red = access.connected("red", enableExternal=True, staticRoutes=[{"cidr": "0.0.0.0/0", "nextHopIP": "172.16.0.1"}])
    local = access.service("red", type="NodePort", externalTrafficPolicy="Local")
    cluster = settled(*access.TWINS, *GATEWAYS, *underlay(), EXTERNAL, red, local, options=WITH_IMAGE)
    published = (access.NODES["n-2"], str(access.NODE_PORTS["red"]))
    assert "link address" in events(cluster, "Service", "red/web")
    with Remedy("Publish the pods").ends(sees_another_address):
        rule = custom("OvnDnatRule", "web", ovnEip="a", ipName="web.red", externalPort="80", internalPort="8080")
        cluster.apply(eip("a", 100), rule).run()
        published = ("172.16.0.100", "80")
