"""Each remedy of the unsupported settings ends the warning, and has the effect that the setting lacked."""

from __future__ import annotations

import pytest

from ovnbridge.compile.options import TOPOLOGY_OFF, Options
from ovnbridge.model.evpn import EVPN
from tests.support import egress, fields
from tests.support.cluster import Cluster, key_of, pod, settled, subnet, vpc
from tests.support.everything import noted
from tests.support.fields import BASE, BFD, S2, U2O, made
from tests.support.memory import MemoryDatabase, publish_release
from tests.support.remedies import Remedy
from tests.support.scenarios import nat, nat_gateways
from tests.support.scenarios.services import READY, A, B, endpoints, service, vips
from tests.support.trace import OUTSIDE, at, cluster_of, needs_ovn

OPTIONS = Options(vpc_source_routes=False, image="ovnbridge:1")
ACTIVATION = "ovn.kubernetes.io/activation_strategy"
NAT_GATEWAY = ("VpcNatGateway", "g")
TENANT = (
    subnet("s1", cidrBlock="10.50.1.0/24", vpc="v1"),
    subnet("gateways", cidrBlock="10.70.0.0/24", vpc="v1"),
    at("a", "s1", "10.50.1.11"),
    *(at(f"gw{number}", "gateways", f"10.70.0.1{number}") for number in (1, 2)),
)


def is_unsupported(cluster, kind, key):
    return lambda: "NotSupported" in {getattr(item, "reason", "") for item in cluster.state.reactor.items(kind, key)}


def without(*path):
    """Return the merge patch that removes a field."""
    return {path[0]: without(*path[1:])} if path else None


def replicas(cluster):
    return cluster.get(*nat_gateways.SET)["spec"]["replicas"]


@pytest.mark.parametrize(
    ("remedy", "unsupported", "patch"),
    [
        (
            Remedy("Remove the field", when="extraArgs"),
            nat_gateways.gateway(bgpSpeaker={"enabled": True, "extraArgs": ["-v=5"]}),
            without("spec", "bgpSpeaker", "extraArgs"),
        ),
        (
            Remedy("remove the field", when="VpcNatGateway | spec.bfd"),
            nat_gateways.gateway(bfd={"enabled": True}),
            without("spec", "bfd"),
        ),
        (
            Remedy("Remove the other keys"),
            {
                "kind": "ConfigMap",
                "metadata": {"name": "ovn-vpc-nat-config", "namespace": "kube-system"},
                "data": {"natGwNamePrefix": "nat", "apiNadProvider": "a"},
            },
            without("data", "apiNadProvider"),
        ),
        (
            Remedy("Remove the field", when="spec.enableBfd"),
            vpc("ovn-cluster", enableBfd=True),
            without("spec", "enableBfd"),
        ),
        (Remedy("Remove the field", when="spec.bfdPort"), vpc("v1", bfdPort=BFD), without("spec", "bfdPort")),
        (
            Remedy("Remove the annotation"),
            pod("app/p", "n-1", activation_strategy="rarp"),
            without("metadata", "annotations", ACTIVATION),
        ),
        (
            Remedy("Remove the field", when="spec.enableExternalLBAddress"),
            made(S2, enableExternalLBAddress=True),
            without("spec", "enableExternalLBAddress"),
        ),
        (
            Remedy("Remove the field", when="spec.attachSubnets"),
            made(fields.VIP, attachSubnets=["a"]),
            without("spec", "attachSubnets"),
        ),
    ],
    ids=lambda value: " ".join(value) if isinstance(value, Remedy) else "",
)
def test_the_warning_goes_with_the_setting(remedy, unsupported, patch):
    cluster = settled(*BASE, *nat_gateways.NETWORKS, S2, unsupported, options=OPTIONS)
    with remedy.ends(is_unsupported(cluster, *key_of(unsupported))):
        cluster.api.patch(*key_of(unsupported), patch)
        cluster.run()


@pytest.mark.parametrize(
    ("remedy", "spec"),
    [(Remedy("Set it to 2"), {"replicas": 3}), (Remedy("Set replicas to 2"), {"bfd": {"enabled": True}})],
    ids=["three replicas", "BFD with one"],
)
def test_a_nat_gateway_with_two_replicas(remedy, spec):
    cluster = nat_gateways.created(nat_gateways.gateway(**spec))
    with remedy.ends(is_unsupported(cluster, *NAT_GATEWAY)):
        nat_gateways.edit(cluster, *NAT_GATEWAY, replicas=2)
    assert replicas(cluster) == 2


def test_a_nat_gateway_gets_its_own_pods_without_the_deployment_of_kube_ovn():
    labels = {"ovn.kubernetes.io/vpc-nat-gw": "true"}
    metadata = {"name": "vpc-nat-gw-g", "namespace": "kube-system", "labels": labels}
    deployment = {"kind": "Deployment", "metadata": metadata}
    status = {"workload": {"kind": "Deployment", "name": "vpc-nat-gw-g"}}
    cluster = nat_gateways.created(deployment, nat_gateways.gateway(replicas=2) | {"status": status})
    assert nat_gateways.SET not in cluster.api.objects
    with Remedy("Delete the Deployment").ends(is_unsupported(cluster, *NAT_GATEWAY)):
        cluster.delete(*key_of(deployment)).run()
    assert replicas(cluster) == 2


def test_an_egress_gateway_gets_its_own_pods_without_the_deployment_of_kube_ovn():
    inner = subnet("inner", vpc="v1", cidrBlock="10.70.0.0/24", namespaces=["app"])
    cluster = Cluster(options=OPTIONS)
    cluster.apply(*BASE, fields.V1, inner, *egress.NETWORKS, egress.gateway(bfd={"enabled": True}))
    cluster.apply(egress.kube_ovn_deployment(cluster.get(egress.KIND, egress.KEY))).run()
    with Remedy("Delete the gateway's Deployment").ends(is_unsupported(cluster, egress.KIND, egress.KEY)):
        cluster.delete("Deployment", egress.KEY).run()
    (container,) = cluster.get("Deployment", egress.KEY)["spec"]["template"]["spec"]["containers"]
    assert container["command"] == ["ovnbridge", "--role=egress-gateway"]


def test_a_vpc_with_bfd_has_ecmp_routes_to_the_gateway_nodes():
    def next_hops():
        routes = cluster.database.content["Logical_Router_Static_Route"].values()
        return {route["nexthop"] for route in routes if route["bfd"]}

    of_nodes = [nat.eip(f"n-{number}", 100 + number, type="lsp") for number in (1, 2)]
    inside = subnet("inside", vpc="blue", cidrBlock="10.70.0.0/24", enableEcmp=True)
    cluster = nat.tenant(vpc("blue"), inside, *of_nodes)
    assert next_hops() == set()
    with Remedy("Set enableExternal and enableBfd").ends(is_unsupported(cluster, "Subnet", "inside")):
        cluster.apply(vpc("blue", enableExternal=True, enableBfd=True)).run()
    assert next_hops() == {"172.16.0.101", "172.16.0.102"}


def test_a_router_port_with_router_nodes_is_on_one_node():
    cluster = settled(*BASE, U2O)
    with Remedy("ovnbridge.io/router-nodes").ends(is_unsupported(cluster, "Subnet", "s2")):
        cluster.apply(noted(U2O, {"ovnbridge.io/router-nodes": "n-2"})).run()
    assert [row["chassis_name"] for row in cluster.database.content["Gateway_Chassis"].values()] == ["c-2"]


def test_a_policy_route_gives_each_source_one_next_hop_on_an_older_ovn():
    hops = ("10.70.0.11", "10.70.0.12")
    routes = [{"cidr": OUTSIDE, "nextHopIP": hop} for hop in hops]
    cluster = settled(*BASE, vpc("v1", staticRoutes=routes), *TENANT, options=OPTIONS)
    cluster.world.put("Schema", "Logical_Router_Static_Route.selection_fields", False)
    cluster.run()
    with Remedy("or use spec.policyRoutes").ends(is_unsupported(cluster, "Vpc", "v1")):
        policy = {"priority": 100, "match": f"ip4.dst == {OUTSIDE}", "action": "reroute", "nextHopIP": ",".join(hops)}
        cluster.apply(vpc("v1", policyRoutes=[policy])).run()
    policies = cluster.database.content["Logical_Router_Policy"].values()
    assert sorted(tuple(row["nexthops"]) for row in policies if row["priority"] == 100) == [(hop,) for hop in hops]


@needs_ovn
def test_a_policy_route_leaves_its_sources_the_destinations_with_a_shorter_prefix(ovn):
    in_table = {"routeTable": "t"}
    by_destination = [{"cidr": cidr, "nextHopIP": "10.70.0.12", **in_table} for cidr in ("10.60.0.0/16", "0.0.0.0/0")]
    by_source = {"policy": "policySrc", "cidr": "10.50.1.0/24", "nextHopIP": "10.70.0.11", **in_table}
    s1 = subnet("s1", cidrBlock="10.50.1.0/24", vpc="v1", **in_table)
    cluster = cluster_of(ovn, vpc("v1", staticRoutes=[*by_destination, by_source]), *TENANT, s1)
    with Remedy("Use spec.policyRoutes instead").ends(lambda: not ovn.trace("a.app", "10.60.0.1").reaches("gw2.app")):
        match = "ip4.src == 10.50.1.0/24 && ip4.dst != 10.0.0.0/8"
        policy = {"priority": 100, "match": match, "action": "reroute", "nextHopIP": "10.70.0.11"}
        cluster.apply(vpc("v1", staticRoutes=by_destination, policyRoutes=[policy])).run()
    assert ovn.trace("a.app", OUTSIDE).reaches("gw1.app")


def test_a_vpc_joins_a_fabric_after_the_upgrade_of_ovn():
    database = MemoryDatabase()
    publish_release(database, "25.09.0")
    cluster = settled(*BASE, noted(vpc("v1"), {EVPN: "red"}), database=database)
    with Remedy("Upgrade to OVN 26.03").ends(is_unsupported(cluster, "Vpc", "v1")):
        publish_release(database, "26.03.1")
        cluster.run()


def test_a_route_with_a_bfd_session_has_symmetric_replies():
    route = {"cidr": "198.51.100.0/24", "nextHopIP": "10.70.0.11", "ecmpMode": "ecmp_symmetric_reply"}
    cluster = settled(*BASE, vpc("v1", staticRoutes=[route]), *TENANT, options=OPTIONS)
    session = cluster.memory.put("BFD", logical_port="v1-gateways", dst_ip="10.70.0.11")
    with Remedy("Set bfdId").ends(is_unsupported(cluster, "Vpc", "v1")):
        cluster.apply(vpc("v1", staticRoutes=[route | {"bfdId": session}])).run()
    (row,) = (row for row in cluster.database.content["Logical_Router_Static_Route"].values() if row["bfd"])
    assert row["options"]["ecmp_symmetric_reply"] == "true"


@needs_ovn
def test_a_stateless_acl_keeps_packets_from_the_connection_tracker(ovn):
    def is_tracked():
        verdict = ovn.trace("a.app", "10.63.0.6", match="udp.dst == 53")
        assert verdict.reaches("b.app")
        return "ct_commit" in verdict.text

    pods = (at("a", "fast", "10.63.0.5"), at("b", "fast", "10.63.0.6"))
    options = Options(vpc_source_routes=False, skip_conntrack_dst_cidrs="10.63.0.0/24")
    with_load_balancer = (service(), endpoints("web-1", (A, READY)))
    cluster = cluster_of(ovn, subnet("fast", cidrBlock="10.63.0.0/24"), *pods, *with_load_balancer, options=options)
    with Remedy("add allow-stateless entries").ends(is_tracked):
        rule = {"action": "allow-stateless", "priority": 1002, "match": "ip4.dst == 10.63.0.0/24"}
        acls = [{"direction": direction, **rule} for direction in ("from-lport", "to-lport")]
        cluster.apply(subnet("fast", cidrBlock="10.63.0.0/24", acls=acls)).run()


def on_two_nodes(options, **spec):
    """Return a cluster whose Service has an endpoint on each node."""
    listed = endpoints("web-1", (A, READY), (B, READY))
    for endpoint, name in zip(listed["endpoints"], ("n-1", "n-2")):
        endpoint["nodeName"] = name
    return settled(*BASE, service(**spec), listed, options=options)


def backends_of_first_node(cluster):
    ((vip,), *_) = (list(found.values()) for found in vips(cluster).values())
    if not vip.startswith("^"):
        return vip
    return cluster.row("Chassis_Template_Var", "c-1")["variables"][vip.removeprefix("^")]


def test_a_traffic_policy_keeps_connections_on_the_node():
    cluster = on_two_nodes(Options(prefer_local_backend=True))
    with Remedy("Set a traffic policy").ends(lambda: B in backends_of_first_node(cluster)):
        cluster.apply(service(internalTrafficPolicy="Local")).run()
    assert backends_of_first_node(cluster) == f"{A}:8080"


@pytest.mark.parametrize("mode", ["local", "all"])
def test_the_flag_gives_a_traffic_policy_its_effect(mode):
    cluster = on_two_nodes(Options(service_topology=TOPOLOGY_OFF), internalTrafficPolicy="Local")
    with Remedy("Set that flag to local or all").ends(lambda: B in backends_of_first_node(cluster)):
        cluster.options = Options(service_topology=mode)
        cluster.start()
        cluster.run()
    assert backends_of_first_node(cluster) == f"{A}:8080"
