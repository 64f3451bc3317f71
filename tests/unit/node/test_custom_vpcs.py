"""A node has no route into a custom VPC, so it must not take that VPC's addresses for those of another network."""

from __future__ import annotations

import pytest

from ovnbridge.compile.options import Options
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.reader import Reader
from ovnbridge.engine.world import World
from ovnbridge.model.crd.codec import convert
from ovnbridge.node.compile import FEATURES, WITHOUT_KUBE_PROXY, probes
from ovnbridge.node.compile.options import HOST_ADDRESSES, HOST_NETWORKS, OPTIONS, TUNNEL_ENDS, NodeOptions
from ovnbridge.node.compile.rows import element, member
from ovnbridge.node.compile.switch import PodPort
from ovnbridge.node.names import nic_names, pod_ids
from tests.support.addresses import events
from tests.support.cluster import namespace, node, pod, settled, subnet, underlay, vpc
from tests.support.scenarios.services import READY, endpoints, service
from tests.support.scenarios.tenancy import listing

GREEN = (namespace("app"), node("n-1", "192.168.0.11"), vpc("green", namespaces=["app"]))
PORTS = [{"name": "http", "port": 80, "protocol": "TCP", "nodePort": 30404}]
WEB = (service(type="NodePort", ports=PORTS), endpoints("web", ("10.16.1.10", READY)))


def green_net(cidr="10.16.1.0/24", **spec):
    return subnet("green-net", vpc="green", cidrBlock=cidr, namespaces=["app"], **spec)


def agent_of(cluster, features=FEATURES, relay=8102):
    world = World(features.indexes)
    world.put(OPTIONS, "", NodeOptions(node_name="n-1", probe_relay=relay, service_cidrs=("10.96.0.0/12",)))
    world.put(HOST_ADDRESSES, "", ("192.168.0.11",))
    world.put(HOST_NETWORKS, "", ("192.168.0.11/24",))
    world.put(TUNNEL_ENDS, "192.168.0.12", True)
    types = {kind.resource.kind: kind.type for kind in features.kinds}
    for (kind, key), obj in cluster.api.objects.items():
        if kind in types:
            world.put(kind, key, convert(obj, types[kind]))
    engine = Engine(world, features.units)
    engine.settle()
    return engine


def items_of(engine):
    return [item for items in engine.desired.snapshot().values() for item in items]


@pytest.mark.parametrize("features", [FEATURES, WITHOUT_KUBE_PROXY], ids=["kube-proxy", "no kube-proxy"])
@pytest.mark.parametrize(
    ("objects", "is_rejected"),
    [
        pytest.param([green_net(), *WEB], True, id="an overlay"),
        pytest.param([green_net(), WEB[0]], True, id="no endpoints yet"),
        pytest.param([green_net("10.40.0.0/24"), *WEB], False, id="an endpoint outside the VPC"),
        pytest.param([*underlay(), green_net(vlan="v"), *WEB], False, id="an underlay"),
        pytest.param([listing(green_net(), "routed-from-nodes", "true"), *WEB], False, id="routed"),
    ],
)
def test_a_service_of_a_custom_vpc(features, objects, is_rejected):
    items = items_of(agent_of(settled(*GREEN, *objects), features))
    assert (member("vpc-node-ports", element("tcp", 30404)) in items) == is_rejected
    assert (member("vpc-services4", element("10.96.0.10", "tcp", 80)) in items) == is_rejected
    if features is WITHOUT_KUBE_PROXY:
        assert ("dnat ip to 10.16.1.10:8080" in str(items)) != is_rejected


def probed(address):
    container = {"name": "c", "readinessProbe": {"httpGet": {"port": 80}}}
    made = pod("app/p", "n-1", spec={"containers": [container]}, ip_address=address)
    return made | {"status": {"phase": "Running", "podIPs": [{"ip": address}]}}


API_SERVER = endpoints("kubernetes", ("192.168.5.10", READY), of="kubernetes")
API_SERVER["metadata"]["namespace"] = "default"


@pytest.mark.parametrize(
    ("address", "grant", "is_relayed"),
    [
        pytest.param("10.40.0.10", "", True, id="private"),
        pytest.param("192.168.0.11", "0.0.0.0/0", False, id="this node"),
        pytest.param("192.168.0.12", "0.0.0.0/0", False, id="another node"),
        pytest.param("192.168.5.10", "0.0.0.0/0", False, id="the API server"),
        pytest.param("10.96.0.10", "0.0.0.0/0", False, id="a Service"),
        pytest.param("10.16.1.10", "0.0.0.0/0", False, id="the default VPC"),
        pytest.param("100.64.0.10", "0.0.0.0/0", False, id="join"),
        pytest.param("203.0.113.10", "", False, id="public"),
        pytest.param("203.0.113.10", "203.0.113.0/24", True, id="public and granted"),
    ],
)
def test_the_relay_takes_no_address_that_the_node_needs(address, grant, is_relayed):
    objects = (green_net(f"{address.rpartition('.')[0]}.0/24"), listing(namespace("app"), "external-ips", grant))
    cluster = settled(*GREEN, *objects, API_SERVER, probed(address), options=Options(tenancy="strict"))
    assert cluster.get("IP", "p.app")["spec"]["subnet"] == "green-net"
    reader = Reader(agent_of(cluster))
    assert bool(probes.targets(reader, "app/p")) == is_relayed
    assert bool(probes.start_problem(reader, "app/p", (address,))) != is_relayed


@pytest.mark.parametrize(
    ("objects", "address", "outcome"),
    [
        pytest.param([green_net("10.40.0.0/24")], "10.40.0.10", "rejected", id="private"),
        pytest.param([green_net()], "10.16.1.10", "does not start", id="the default VPC"),
        pytest.param([green_net("192.168.0.0/24")], "192.168.0.50", "does not start", id="the node's link"),
        pytest.param(
            [listing(green_net("10.40.0.0/24"), "routed-from-nodes", "true")], "10.40.0.10", "sent", id="routed"
        ),
        pytest.param([*underlay(), green_net("10.40.0.0/24", vlan="v")], "10.40.0.10", "sent", id="an underlay"),
    ],
)
def test_a_probe_without_the_relay_reaches_no_other_network(objects, address, outcome):
    engine = agent_of(settled(*GREEN, *objects, probed(address)), relay=0)
    assert (member("probes-closed4", element(address, 80)) in items_of(engine)) == (outcome == "rejected")
    assert bool(probes.start_problem(Reader(engine), "app/p", (address,))) == (outcome == "does not start")


def test_the_first_probe_comes_before_the_pods_status():
    engine = agent_of(settled(*GREEN, green_net("10.40.0.0/24"), probed("10.40.0.10") | {"status": {}}), relay=0)
    ids = pod_ids(port="p.app", owner="p", namespace="app", netns="/run/netns/p", ips=["10.40.0.10"])
    engine.world.put("PodPort", nic_names("0123456789abcdef", "eth0")[0], PodPort(ids))
    engine.settle()
    assert member("probes-closed4", element("10.40.0.10", 80)) in items_of(engine)


def test_a_pod_without_a_network_probe_starts_with_any_address():
    engine = agent_of(settled(*GREEN, green_net(), pod("app/p", "n-1", ip_address="10.16.1.10")), relay=0)
    assert probes.start_problem(Reader(engine), "app/p", ("10.16.1.10",)) == ""


@pytest.mark.parametrize(("in_vpc", "is_reported"), [("green", True), ("ovn-cluster", False)])
def test_settings_that_need_a_node_are_reported(in_vpc, is_reported):
    cluster = settled(
        *GREEN[:2],
        vpc(in_vpc, namespaces=["app"]),
        subnet("net", vpc=in_vpc, cidrBlock="10.40.0.0/24", namespaces=["app"], natOutgoing=True),
        subnet("pool", cidrBlock="10.41.0.0/24"),
        service(type="LoadBalancer"),
        options=Options(service_address_pool="pool"),
    )
    assert bool(events(cluster, "Subnet", "net", "NoEffectInVpc")) == is_reported
    assert bool(events(cluster, "Service", "app/web", "NoEffectInVpc")) == is_reported


@pytest.mark.parametrize(("space", "is_rejected"), [("app", True), ("plain", False)])
def test_a_host_port_in_a_custom_vpc(space, is_rejected):
    container = {"name": "c", "ports": [{"containerPort": 80, "hostPort": 8080}]}
    published = pod(f"{space}/p", "n-1", spec={"containers": [container]})
    cluster = settled(*GREEN, namespace("plain"), green_net(), published)
    engine = agent_of(cluster)
    host = cluster.get("IP", f"p.{space}")["spec"]["ipAddress"]
    ids = pod_ids(port=f"p.{space}", owner="p", namespace=space, netns="", ips=[host])
    engine.world.put("PodPort", "p_h", PodPort(ids))
    engine.settle()
    assert (member("vpc-services4", element("192.168.0.11", "tcp", 8080)) in items_of(engine)) == is_rejected
