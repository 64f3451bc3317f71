"""The default VPC's external gateway, the annotations `eip` and `snat`, and next hops with BFD."""

from __future__ import annotations

import json

import pytest

from ovnbridge.compile.nodes.gateway_config import GatewayOptions
from ovnbridge.compile.options import STRICT, Options
from tests.support.cluster import ip, merged, namespace, node, pod, settled, subnet, vpc
from tests.support.scenarios.nat import GATEWAY, config, created, eip, events, fip, ready, rows, snat, tenant

POLICY, ROUTE, PORT = "Logical_Router_Policy", "Logical_Router_Static_Route", "ovn-cluster-external"
NODES = [node(f"n-{n}", f"192.168.0.1{n}", chassis=f"c{n}") for n in (1, 2, 3)]
SETTINGS = {
    "external_gw_nodes": "n-1",
    "external_gw_nic": "eth1",
    "nic_ip": "172.56.0.254/16",
    "nic_mac": "16:52:f3:13:6a:25",
    "external_gw_addr": "172.56.0.1/16",
}
TENANTS = Options(tenancy=STRICT)


def plain(*objects, options=None):
    """A cluster without an external Subnet."""
    joins = [ip(f"n-{n}", "join", f"100.64.0.{n + 1}") for n in (1, 2, 3)]
    return settled(namespace("app"), *NODES, *joins, *objects, options=options)


def annotated(name="p", **annotations):
    return pod(f"app/{name}", "n-2", **{"ip_address": "10.16.0.7", **annotations})


def chassis(cluster):
    return {key[1].removeprefix(f"{PORT}-") for key in cluster.row("Logical_Router_Port", PORT)["gateway_chassis"]}


def bridge(cluster, name):
    return json.loads(cluster.get("Node", name)["metadata"]["annotations"].get("ovnbridge.io/external-bridge", "null"))


def egress(cluster, host):
    row = cluster.row(POLICY, ("ovn-cluster", 29250, f"ip{6 if ':' in host else 4}.src == {host}"))
    return row["action"], *row["nexthops"]


def test_the_config_map_alone_defines_switch_port_and_bridges():
    own = GatewayOptions(external_gateway_config_ns="net", external_gateway_net="wire", external_gateway_vlanid=9)
    cluster = plain(config("net", **SETTINGS), config(**SETTINGS), options=Options(features=(own,)))
    port, localnet = cluster.row("Logical_Router_Port", PORT), cluster.row("Logical_Switch_Port", "localnet.external")
    assert (port["networks"], port["mac"]) == ({"172.56.0.254/16"}, "16:52:f3:13:6a:25")
    assert (localnet["options"], localnet["tag"]) == ({"network_name": "wire"}, 9)
    assert [bridge(cluster, name) for name in ("n-1", "n-2")] == [
        {"network": "wire", "interface": "eth1", "vlan": 9},
        None,
    ]
    assert ready(cluster, "Vpc", "ovn-cluster", "ExternalGateway") == (True, "")
    assert "reads net/ovn-external-gw-config" in events(cluster, "ConfigMap", "kube-system/ovn-external-gw-config")
    cluster.apply(config("net", **SETTINGS, enable_external_gw="false")).run()
    assert not [key for _, key in cluster.memory.row_keys() if "external" in str(key)]
    assert bridge(cluster, "n-1") is None


def test_labels_stay_and_only_the_chassis_change():
    cluster = plain(config(**SETTINGS))
    cluster.api.patch("Node", "n-3", {"metadata": {"labels": {GATEWAY: "true"}}})
    cluster.apply(config(**SETTINGS | {"external_gw_nodes": "n-2"})).run()
    assert chassis(cluster) == {"c2", "c3"}
    cluster.apply(config(**SETTINGS, type="distributed")).run()
    assert chassis(cluster) == {"c3"}
    assert [GATEWAY in cluster.get("Node", f"n-{n}")["metadata"]["labels"] for n in (1, 2, 3)] == [False, False, True]


@pytest.mark.parametrize(
    ("edit", "words"),
    [
        ({"nic_ip": "172.56.0.254"}, "with its prefix length"),
        ({"external_gw_addr": "10.0.0.1"}, "not in the network of nic-ip"),
        ({"external_gw_addr": "x"}, "write an address"),
        ({"external_gw_nic": "a b"}, "name of a network interface"),
        ({"type": "both"}, "write centralized or distributed"),
        ({"nic_mac": "16:52:f3:13:6a:26"}, "keeps its MAC address"),
        ({"external_gw_nodes": "n-1,typo"}, "typo, which is no node"),
    ],
)
def test_an_invalid_config_map_is_reported_and_changes_nothing(edit, words):
    cluster = plain(config(**SETTINGS), annotated(eip="172.56.0.7"))
    assert cluster.apply(config(**SETTINGS | edit)).run() == []
    assert words in ready(cluster, "Vpc", "ovn-cluster", "ExternalGateway")[1]
    assert words in events(cluster, "Vpc", "ovn-cluster")
    assert bridge(cluster, "n-1")["interface"] == "eth1"


def test_a_pod_with_an_annotation_is_translated_or_dropped():
    cluster = plain(subnet("dual", cidrBlock="10.17.0.0/24,fd17::/64", gatewayType="centralized", gatewayNode="n-1"))
    cluster.apply(annotated(logical_switch="dual", ip_address="10.17.0.7,fd17::7", eip="172.56.0.7"))

    def never_unguarded():
        if ("Logical_Switch_Port", "p.app") in cluster.memory.row_keys():
            assert egress(cluster, "10.17.0.7") == egress(cluster, "fd17::7") == ("drop",)

    cluster.run(batch=1, each=never_unguarded)
    assert "create the ConfigMap" in events(cluster, "Pod", "app/p")
    cluster.apply(config(**SETTINGS)).run()
    assert (egress(cluster, "10.17.0.7"), egress(cluster, "fd17::7")) == (("reroute", "172.56.0.1"), ("drop",))
    assert rows(cluster, "NAT", "ovn-cluster") == {("dnat_and_snat", "172.56.0.7", "10.17.0.7")}
    assert "have no IPv6 address" in events(cluster, "Pod", "app/p")
    cluster.api.patch("Pod", "app/p", {"metadata": {"annotations": {"ovn.kubernetes.io/eip": None}}})
    cluster.run()
    assert rows(cluster, "NAT", "ovn-cluster") == set()
    assert 29250 not in {priority for priority, _ in rows(cluster, POLICY, "ovn-cluster")}


def test_a_distributed_gateway_makes_an_eip_stateless():
    cluster = tenant(config(type="distributed"), annotated(eip="172.16.0.100"))
    row = cluster.row("NAT", ("ovn-cluster", "dnat_and_snat", "172.16.0.100", "10.16.0.7"))
    assert (row["logical_port"], row["options"]) == ("p.app", {"stateless": "true"})


def test_the_eip_of_a_pod_is_not_distributed_while_a_rule_shares_its_address():
    key = ("ovn-cluster", "dnat_and_snat", "172.16.0.20", "10.16.0.7")
    cluster = tenant(config(type="distributed"), eip("e", 20), annotated(eip="172.16.0.20"))
    assert cluster.row("NAT", key)["logical_port"] == "p.app"
    cluster.apply(snat("s", "e", vpcSubnet="ovn-default")).run()
    assert not cluster.row("NAT", key).get("logical_port")


def test_pods_and_rules_compete_for_an_address():
    cluster = tenant(config(), eip("e", 20), fip("f", "e"), annotated(eip="172.16.0.20"))
    assert egress(cluster, "10.16.0.7") == ("drop",)
    assert "OvnFip f uses it" in events(cluster, "Pod", "app/p")
    created(cluster, "Pod", "app/p", 1)
    cluster.apply(annotated("q", ip_address="10.16.0.8", eip="172.16.0.20")).run()
    assert rows(cluster, "NAT", "blue") == set()
    assert rows(cluster, "NAT", "ovn-cluster") == {("dnat_and_snat", "172.16.0.20", "10.16.0.7")}
    assert "the older Pod app/p" in events(cluster, "Pod", "app/q")


@pytest.mark.parametrize(
    ("annotations", "words"),
    [
        ({"eip": "nonsense"}, "write an IP address"),
        ({"snat": "172.16.0.100,172.16.0.101"}, "one of each family"),
        ({"snat": "172.16.0.50"}, "add it to the subnet's excludeIps"),
        ({"snat": "172.16.0.1"}, "is a next hop"),
        ({"eip": "172.16.0.100", "logical_switch": "inside", "ip_address": "10.70.0.7"}, "use an OvnFip"),
    ],
)
def test_a_wrong_annotation_is_reported(annotations, words):
    assert words in events(tenant(config(), annotated(**annotations)), "Pod", "app/p")


def test_under_strict_tenancy_a_namespace_needs_permission_for_an_eip():
    cluster = plain(config(**SETTINGS), annotated(), options=Options(tenancy=STRICT))
    cluster.api.patch("Pod", "app/p", {"metadata": {"annotations": {"ovn.kubernetes.io/eip": "172.56.0.7"}}})
    cluster.apply(annotated("new", ip_address="10.16.0.8", snat="172.56.0.8"))
    assert cluster.run() == []
    for key in ("app/p", "app/new"):
        assert "ovnbridge.io/external-ips" in events(cluster, "Pod", key)
    cluster.apply(allowed("app", "172.56.0.0/29"))
    cluster.run()
    assert rows(cluster, "NAT", "ovn-cluster") == {("dnat_and_snat", "172.56.0.7", "10.16.0.7")}


def allowed(name, addresses):
    return merged(namespace(name), {"metadata": {"annotations": {"ovnbridge.io/external-ips": addresses}}})


def running_pod_asks(cluster, key, suffix, host):
    cluster.api.patch("Pod", key, {"metadata": {"annotations": {f"ovn.kubernetes.io/{suffix}": host}}})
    cluster.run()


@pytest.mark.parametrize(("suffix", "use"), [("eip", "fip"), ("snat", "snat")])
def test_a_pod_counts_in_the_status_of_an_eip_only_with_the_permission(suffix, use):
    cluster = tenant(config(), eip("e", 20), allowed("other", "172.16.0.21"), pod("other/p", "n-1"), options=TENANTS)
    running_pod_asks(cluster, "other/p", suffix, "172.16.0.20")
    assert cluster.get("OvnEip", "e")["status"].get("nat", "") == ""
    cluster.apply(allowed("other", "172.16.0.20")).run()
    assert cluster.get("OvnEip", "e")["status"]["nat"] == use


@pytest.mark.parametrize("eips", [(), (eip("e", 20),)], ids=["a plain address", "an OvnEip"])
def test_a_floating_ip_stays_distributed_when_a_pod_without_the_permission_asks_for_snat(eips):
    def port():
        return cluster.row("NAT", ("ovn-cluster", "dnat_and_snat", "172.16.0.20", "10.16.0.7")).get("logical_port")

    owner = allowed("own", "172.16.0.20"), pod("own/p", "n-2", ip_address="10.16.0.7", eip="172.16.0.20")
    other = allowed("other", "172.16.0.21"), pod("other/p", "n-1")
    cluster = tenant(config(type="distributed"), *eips, *owner, *other, options=TENANTS)
    running_pod_asks(cluster, "other/p", "snat", "172.16.0.20")
    assert port() == "p.own"
    cluster.apply(allowed("other", "172.16.0.20")).run()
    assert not port()


def test_ecmp_has_a_route_and_a_session_for_each_node():
    cluster = tenant(vpc("blue", enableExternal=True, enableBfd=True))
    cluster.api.patch("Subnet", "inside", {"spec": {"enableEcmp": True}})
    cluster.run()
    assert "OvnEip of type lsp" in ready(cluster, "Vpc", "blue", "ExternalGateway")[1]
    cluster.apply(eip("n-1", 41, type="lsp"), eip("n-2", 42, type="lsp")).run()
    hops = ("172.16.0.41", "172.16.0.42")
    last_resort = "10.70.0.1"
    for prefix, expected in {"0.0.0.0/0": (*hops, last_resort), "0.0.0.0/1": hops, "128.0.0.0/1": hops}.items():
        assert {key[3] for key in rows(cluster, ROUTE, "blue") if key[2] == prefix} == set(expected)
    for hop in hops:
        assert cluster.row(ROUTE, ("blue", "", "dst-ip", "0.0.0.0/0", hop))["bfd"] == ("BFD", ("blue-external", hop))
    assert not cluster.get("OvnEip", "n-1")["status"].get("ready")
    cluster.api.patch("Node", "n-1", {"metadata": {"labels": {"ovn.kubernetes.io/node-ext-gw": "true"}}})
    cluster.delete("OvnEip", "n-2").run()
    assert cluster.get("OvnEip", "n-1")["status"]["ready"]
    assert ("Logical_Switch_Port", "n-2") not in cluster.memory.row_keys()
    assert "ovnbridge.io/external-next-hop" not in cluster.get("Node", "n-2")["metadata"]["annotations"]


def test_a_static_route_of_length_one_keeps_its_only_next_hop_beside_bfd():
    route = {"cidr": "0.0.0.0/1", "nextHopIP": "10.70.0.9"}
    cluster = tenant(vpc("blue", enableExternal=True, enableBfd=True, staticRoutes=[route]))
    routes = {(prefix, hop) for _, _, prefix, hop in rows(cluster, ROUTE, "blue")}
    assert routes == {("0.0.0.0/1", "10.70.0.9"), ("0.0.0.0/0", "172.16.0.1"), ("::/0", "fd00:16::1")}


def test_the_smallest_mtu_is_enforced_at_the_port():
    cluster = tenant(subnet("small", vpc="blue", cidrBlock="10.71.0.0/24", mtu=1300))
    assert cluster.row("Logical_Router_Port", "blue-external")["options"] == {"gateway_mtu": "1300"}


def test_arp_is_not_flooded_to_hundreds_of_routers():
    cluster = tenant()
    assert cluster.row("Logical_Switch", "external")["other_config"] == {}
    cluster.apply(*(vpc(f"v{n}", enableExternal=True) for n in range(100))).run()
    assert cluster.row("Logical_Switch", "external")["other_config"] == {"broadcast-arps-to-all-routers": "false"}
