"""Which addresses count as a pod's own node, and when the ACLs that exempt it exist."""

from __future__ import annotations

import pytest

from ovnbridge.compile.options import Options
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.world import World
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.kernel import NFT_CHAIN
from ovnbridge.model.kube import ServiceCIDR
from ovnbridge.model.names import NON_TUNNEL_IPS
from ovnbridge.node.compile import WITHOUT_KUBE_PROXY
from ovnbridge.node.compile.options import OPTIONS, NodeOptions
from ovnbridge.operations.paths.reachability import End, Reach
from tests.support.cluster import Cluster, namespace, node, pod, subnet

DENY = {
    "kind": "NetworkPolicy",
    "metadata": {"name": "deny", "namespace": "app"},
    "spec": {"podSelector": {}, "policyTypes": ["Ingress", "Egress"]},
}
DROP = {"direction": "to-lport", "priority": 1500, "match": "ip4", "action": "drop"}


def with_external(made, address):
    made["status"]["addresses"].append({"type": "ExternalIP", "address": address})
    return made


def added_acls(cluster, direction):
    keys = (key for table, key in cluster.memory.row_keys() if table == "ACL" and key[0] == "node.n.1")
    return [text for key in keys if direction in key for text in key if "node.n.1_ip4" in str(text)]


def routed(cluster):
    keys = (key for table, key in cluster.memory.row_keys() if table == "Logical_Router_Policy" and 30000 in key)
    return sorted(str(key[-1]).removeprefix("ip4.dst == ") for key in keys)


@pytest.mark.parametrize("spec", [{"private": True}, {"acls": [DROP]}], ids=["private", "acls"])
def test_a_subnet_that_drops_packets_exempts_the_node(spec):
    cluster = Cluster().apply(node("n-1", "192.168.0.1"), namespace("app"), pod("app/a", "n-1"))
    cluster.run()
    assert not added_acls(cluster, "to-lport")
    cluster.apply(subnet("s", cidrBlock="10.17.0.0/24", **spec)).run()
    assert added_acls(cluster, "to-lport")
    cluster.delete("Subnet", "s").run()
    assert not added_acls(cluster, "to-lport")


def test_the_exemption_stays_while_an_invalid_edit_keeps_the_subnet_private():
    cluster = Cluster().apply(node("n-1", "192.168.0.1"), subnet("s", cidrBlock="10.17.0.0/24", private=True))
    cluster.run()
    cluster.apply(subnet("s", cidrBlock="10.17.0.0/24", gateway="192.0.2.1")).run()
    assert added_acls(cluster, "to-lport")


def test_ingress_exempts_every_address_of_the_node_but_not_forwarded_connections():
    made = with_external(node("n-1", "192.168.0.1", "192.168.1.1"), "198.51.100.1")
    cluster = Cluster().apply(made, namespace("app"), pod("app/a", "n-1"), DENY)
    cluster.run()
    (ingress,), (egress,) = added_acls(cluster, "to-lport"), added_acls(cluster, "from-lport")
    assert "{192.168.0.1, 192.168.1.1, 198.51.100.1}" in ingress
    assert "{192.168.0.1, 192.168.1.1, 198.51.100.1, 100.64.0.2}" in egress


def test_a_node_without_an_internal_ip_is_its_join_address():
    cluster = Cluster().apply(node("n-1"), namespace("app"), pod("app/a", "n-1"), DENY)
    cluster.run()
    assert "{100.64.0.2}" in added_acls(cluster, "to-lport")[0]


def test_a_secondary_address_is_routed_to_its_node_unless_two_nodes_have_it():
    nodes = (node("n-1", "192.168.0.1", "192.168.1.1", "172.17.0.1"), node("n-2", "192.168.0.2", "172.17.0.1"))
    cluster = Cluster().apply(*nodes)
    cluster.run()
    assert routed(cluster) == ["192.168.0.1", "192.168.0.2", "192.168.1.1"]
    assert cluster.api.objects["Subnet", "join"]["metadata"]["annotations"][NON_TUNNEL_IPS] == "192.168.1.1"


def test_a_nodes_peer_has_every_address():
    rule = {"action": "Deny", "to": [{"nodes": {}}]}
    spec = {"priority": 1, "subject": {"namespaces": {}}, "egress": [rule]}
    policy = {"kind": "AdminNetworkPolicy", "metadata": {"name": "no-nodes"}, "spec": spec}
    cluster = Cluster(options=Options(enable_anp=True))
    cluster.apply(with_external(node("n-1", "192.168.0.1"), "198.51.100.1"), namespace("app"), policy)
    cluster.apply(node("n-2", "192.168.0.2"), pod("app/a", "n-2")).run()
    reach = Reach(cluster.engine)
    for target, allowed in (("192.168.0.1", False), ("198.51.100.1", False), ("198.51.100.2", True)):
        assert reach.verdict(reach.pod("app/a"), End(target, (target,)), "tcp", 80).allowed is allowed


def test_the_agent_knows_the_ranges_of_service_cidr_objects():
    """A pod must answer an outside client of any cluster IP through the node that translated the address."""
    world = World(WITHOUT_KUBE_PROXY.indexes)
    engine = Engine(world, WITHOUT_KUBE_PROXY.units)
    world.put(OPTIONS, "", NodeOptions(node_name="n-1", service_cidrs=("10.96.0.0/16",)))
    more = {"metadata": {"name": "more"}, "spec": {"cidrs": ["10.200.0.0/24", "fd00:200::/112"]}}
    world.put("ServiceCIDR", "more", convert(more, ServiceCIDR))
    engine.settle()
    rules = engine.desired.row(NFT_CHAIN, "services-incoming").columns["rules"]
    assert "ip daddr { 10.96.0.0/16, 10.200.0.0/24 } ip saddr != @subnets4" in rules
    assert "ip6 daddr { fd00:200::/112 } ip6 saddr != @subnets6" in rules
