"""For each `drop` in a node's nftables rules, a packet that must not pass, beside one that must.

The middle namespace of `gateway_net` is the node. Its pods are behind `ovn0`, and the outside host is another node.
"""

from __future__ import annotations

import asyncio
import socket
from contextlib import ExitStack

import pytest
from gateway_net import V4, V6, Net, both
from msgspec.structs import replace
from rig import inside, node_object, subnet_object
from single_packets import ACK, FIN_ACK, RST, SYN_ACK, Path

from ovnbridge.engine.engine import Engine
from ovnbridge.engine.world import World
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.crd.subnet import NatOutgoingPolicyRule
from ovnbridge.model.kube import EndpointSlice, NodeAddress, NodeStatus, Pod, Service
from ovnbridge.node.compile import WITHOUT_KUBE_PROXY
from ovnbridge.node.compile.options import OPTIONS, TUNNEL_ENDS, NodeOptions
from ovnbridge.node.dataplane.nftables import Nftables
from ovnbridge.node.dataplane.reconciler import Reconciler
from tests.support.cluster import pod
from tests.support.scenarios.services import READY, endpoints, service

pytestmark = pytest.mark.root

ANY_PORT = 9000
EPHEMERAL = 50051
RESERVED = 700
"""NFS clients connect from such a port."""
OVN0 = {V4: "10.0.1.254", V6: "fd01::254"}
DATABASE_PORTS = (6641, 6642, 6643, 6644, 6645, 6648, 16642)
"""NB, SB and their Raft ports, the first and the last port of OVN-IC, and SB for nodes."""
BALANCER = {V4: "192.0.2.80", V6: "2001:db8:80::80"}
CLUSTER_IP = {V4: "10.96.0.10", V6: "fd00:96::10"}


@pytest.fixture
def net():
    with ExitStack() as stack:
        net = Net(stack)
        net.script(
            net.pod,
            *("link set eth0 down", "link set eth0 name ovn0", "link set ovn0 up"),
            *("address add fd01::254/64 dev ovn0 nodad", "address add fe80::1/64 dev ovn0 nodad"),
            *(f"route add {f.remote} via {f.far}" for f in (V4, V6)),
            # Whatever the rules let pass untranslated arrives in the pods' namespace, and so does a backend's packet.
            *(f"route add {BALANCER[f]} via {f.a}" for f in (V4, V6)),
        )
        net.script(net.outside, *(f"route add {BALANCER[f]} via {f.own}" for f in (V4, V6)))
        net.script(net.vpc, *(f"address add {BALANCER[f]} dev lo" for f in (V4, V6)))
        net.inside(net.pod, "sysctl", "-w", "net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1")
        yield net


def become_node(net, *services, pods=(), host_port_pods="", tunnel_ends=(V4.far, V6.far), node=None, **subnet_spec):
    """Load the rules of a node without kube-proxy. `services` are pairs of a Service and its EndpointSlice."""
    world = World(WITHOUT_KUBE_PROXY.indexes)
    world.put(OPTIONS, "", NodeOptions(node_name="n1", service_cidrs=("10.96.0.0/12", "fd00:96::/112")))
    subnet = subnet_object(cidr=f"{V4.cidr},{V6.cidr}", nat_outgoing=True)
    metadata = replace(subnet.metadata, annotations={"ovnbridge.io/host-port-pods": host_port_pods})
    world.put("Subnet", "ovn-default", replace(subnet, metadata=metadata, spec=replace(subnet.spec, **subnet_spec)))
    if node is not None:
        world.put("Node", "n1", node)
    for key, address in pods:
        world.put("Pod", key, convert(pod(key, "n1") | {"status": {"podIPs": [{"ip": address}]}}, Pod))
    world.replace(TUNNEL_ENDS, dict.fromkeys(tunnel_ends, True))
    for manifest, endpoint_slice in services:
        world.put("Service", "app/web", convert(manifest, Service))
        world.put("EndpointSlice", "app/web-1", convert(endpoint_slice, EndpointSlice))
    engine = Engine(world, WITHOUT_KUBE_PROXY.units)
    engine.settle()

    async def load():
        reconciler = Reconciler(Nftables(), engine.desired, lambda table, row: True)
        reconciler.touch(engine.desired.take_touched().rows)
        task = asyncio.create_task(reconciler.run())
        await asyncio.wait_for(reconciler.settled.wait(), 60)
        task.cancel()

    with inside(net.pod.name):
        asyncio.run(load())


def balanced(f, node, **spec):
    """Return a LoadBalancer Service whose one endpoint is on this node."""
    manifest = service(type="LoadBalancer", clusterIP=CLUSTER_IP[f], status=[{"ip": BALANCER[f]}], **spec)
    endpoint_slice = endpoints("web-1", (f.b, READY), kind="IPv4" if f is V4 else "IPv6")
    endpoint_slice["endpoints"][0]["nodeName"] = node
    return manifest, endpoint_slice


@both
def test_an_invalid_reset_does_not_leave_with_a_pods_address(net, f):
    outward = Path(net.vpc, f.a, net.outside, f.remote)
    assert outward.passes(ANY_PORT, RST)
    become_node(net)
    assert outward.passes(ANY_PORT)
    assert outward.drops(ANY_PORT, RST)


@both
@pytest.mark.parametrize("source_port", [RESERVED, EPHEMERAL])
def test_a_connection_that_lost_its_node_shows_no_pods_address(net, f, source_port):
    """A new gateway node gets the middle of a connection, and so does any node after its Service is deleted."""
    become_node(net)
    outward = Path(net.vpc, f.a, net.outside, f.remote, source_port=source_port)
    assert outward.seen_from(ANY_PORT, ACK) == f.own
    assert outward.drops(ANY_PORT + 1, FIN_ACK)


@both
def test_a_routed_connection_to_a_low_port_continues_on_a_node_that_has_not_seen_it_begin(net, f):
    become_node(net)
    replies = Path(net.vpc, f.a, net.outside, f.remote, source_port=22)
    assert [replies.seen_from(EPHEMERAL, flags) for flags in (ACK, FIN_ACK)] == [f.a, f.a]


def test_an_icmpv6_error_shows_no_join_address_on_the_physical_network(net):
    """The sender is a pod of a U2O subnet, to which the node has only its default route."""
    node = node_object(ip_address=OVN0[V6], cidr=V6.cidr, gateway="fd01::1")
    become_node(net, node=replace(node, status=NodeStatus(addresses=(NodeAddress(type="InternalIP", address=V6.own),))))
    net.script(net.vpc, f"address add {V6.remote} dev lo")
    net.script(net.pod, "route add unreachable 2001:db8:9::/64")
    with inside(net.outside.name):
        listener = socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6)
    with inside(net.vpc.name):
        sender = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
    with listener, sender:
        listener.settimeout(10)
        sender.bind((V6.remote, 0))
        sender.sendto(b"request", ("2001:db8:9::1", ANY_PORT))
        packets = iter(lambda: listener.recvfrom(2000), None)
        assert next(peer[0] for packet, peer in packets if packet.endswith(b"request")) == V6.own


@both
def test_a_routed_connection_excuses_no_other_port_and_no_other_host(net, f):
    become_node(net, tunnel_ends=())
    replies = Path(net.vpc, f.a, net.outside, f.remote, source_port=EPHEMERAL)
    assert replies.seen_from(ANY_PORT, SYN_ACK) == f.a
    for other in (replies._replace(source_port=EPHEMERAL + 1), replies._replace(target=f.far)):
        assert other.seen_from(ANY_PORT, ACK) == f.own
        assert other.drops(ANY_PORT + 1, FIN_ACK)


def test_a_pod_that_fills_the_set_of_clients_stops_no_other_pods_replies(net, tmp_path):
    become_node(net)
    clients = ",".join(f"{V4.b} . {port} . {V4.remote}" for port in range(1, 16385))
    (tmp_path / "clients").write_text(f"add element inet ovnbridge routed-clients4 {{ {clients} }}\n")
    net.inside(net.pod, "nft", "-f", str(tmp_path / "clients"))
    replies = Path(net.vpc, V4.a, net.outside, V4.remote, source_port=80)
    assert [replies.seen_from(ANY_PORT, flags) for flags in (SYN_ACK, ACK, FIN_ACK)] == [V4.a] * 3
    assert V4.a in net.inside(net.pod, "nft", "list", "set", "inet", "ovnbridge", "routed-servers4")


@both
def test_a_gateway_node_passes_no_reply_of_another_nodes_host_port(net, f):
    become_node(net, host_port_pods=f.b, gateway_type="centralized", gateway_node="n1")
    assert Path(net.vpc, f.a, net.outside, f.remote, source_port=80).seen_from(ANY_PORT, SYN_ACK) == f.a
    assert Path(net.vpc, f.b, net.outside, f.remote, source_port=80).drops(ANY_PORT, SYN_ACK)


@both
def test_a_routed_connection_to_a_pod_with_a_host_port_is_masqueraded_beside_the_gateway(net, f):
    become_node(net, host_port_pods=f.b, gateway_type="centralized", gateway_node="n2")
    seen = [Path(net.outside, f.remote, net.vpc, server).seen_from(80) for server in (f.b, f.a)]
    assert seen == [OVN0[f], f.remote]


@both
def test_a_late_packet_to_a_cluster_ip_shows_no_pods_address(net, f):
    net.script(net.outside, f"address add {CLUSTER_IP[f]} dev lo")
    net.script(net.pod, f"route add {CLUSTER_IP[f]} via {f.far}")
    become_node(net)
    late = Path(net.vpc, f.a, net.outside, CLUSTER_IP[f], source_port=2000)
    assert late.seen_from(80, ACK) == f.own
    assert late.drops(81, FIN_ACK)


@both
@pytest.mark.parametrize("server_port", [80, EPHEMERAL])
def test_the_replies_of_a_connection_that_another_node_routed_stay_unchanged(net, f, server_port):
    become_node(net)
    replies = Path(net.vpc, f.a, net.outside, f.remote, source_port=server_port)
    assert [replies.seen_from(ANY_PORT, flags) for flags in (SYN_ACK, ACK, FIN_ACK)] == [f.a] * 3


@both
def test_a_connection_that_a_policy_rule_forwards_may_get_its_replies_on_another_node(net, f):
    rule = convert({"match": {"dstIPs": f.remote}, "action": "forward"}, NatOutgoingPolicyRule)
    become_node(net, nat_outgoing_policy_rules=(rule,))
    assert Path(net.vpc, f.a, net.outside, f.remote, source_port=EPHEMERAL).seen_from(ANY_PORT, FIN_ACK) == f.a


@both
def test_a_gateway_node_passes_no_reply_that_another_node_had_to_translate(net, f):
    become_node(net, balanced(f, "n2", externalTrafficPolicy="Local"), gateway_type="centralized", gateway_node="n1")
    assert Path(net.vpc, f.b, net.outside, f.remote, source_port=8081).seen_from(ANY_PORT, SYN_ACK) == f.b
    assert Path(net.vpc, f.b, net.outside, f.remote, source_port=8080).drops(ANY_PORT, SYN_ACK)


@both
def test_a_routed_connection_to_such_an_endpoint_is_masqueraded_beside_the_gateway(net, f):
    become_node(net, balanced(f, "n2", externalTrafficPolicy="Local"), gateway_type="centralized", gateway_node="n2")
    routed = Path(net.outside, f.remote, net.vpc, f.b)
    assert (routed.seen_from(8080), routed.seen_from(8081)) == (OVN0[f], f.remote)


@both
@pytest.mark.parametrize(
    ("listed", "owner", "is_masqueraded"),
    [
        ("", "app/p", False),
        ("all", "app/p", True),
        ("10.0.1.6:8080/tcp,[fd01::6]:8080/tcp", "app/p", True),
        ("10.0.1.6:8080/udp,[fd01::5]:8080/tcp", "app/p", False),
        ("all", "other/p", False),
    ],
)
def test_a_node_masquerades_the_clients_of_the_endpoints_that_the_controller_lists(
    net, f, listed, owner, is_masqueraded
):
    manifest, endpoint_slice = balanced(f, "n1", externalTrafficPolicy="Local")
    manifest["metadata"]["annotations"] = {"ovnbridge.io/masqueraded-endpoints": listed}
    become_node(net, (manifest, endpoint_slice), pods=[(owner, f.b)])
    assert Path(net.outside, f.remote, net.vpc, BALANCER[f]).seen_from(80) == (OVN0[f] if is_masqueraded else f.remote)


@both
def test_a_pod_reaches_the_databases_on_no_node(net, f):
    become_node(net)
    for path in (Path(net.vpc, f.a, net.pod, f.own), Path(net.vpc, f.a, net.outside, f.far)):
        assert path.passes(6640)
        assert [port for port in DATABASE_PORTS if not path.drops(port)] == []
    assert Path(net.outside, f.far, net.pod, f.own).passes(6641), "another node"
    assert Path(net.vpc, f.a, net.outside, f.remote).passes(6641), "a host that is no node"


@both
def test_a_client_outside_the_source_ranges_is_dropped(net, f):
    become_node(net, balanced(f, "n1", loadBalancerSourceRanges=[f"{f.far}/{32 if f is V4 else 128}"]))
    assert Path(net.outside, f.far, net.vpc, BALANCER[f]).passes(80)
    stranger = Path(net.outside, f.remote, net.vpc, BALANCER[f])
    assert stranger.passes(ANY_PORT)
    assert stranger.drops(80)


@both
def test_the_nodes_own_ports_are_closed_at_an_address_that_it_announces(net, f):
    net.script(net.pod, f"route add local {BALANCER[f]} dev lo")
    to_node = Path(net.outside, f.far, net.pod, BALANCER[f])
    assert to_node.passes(ANY_PORT)
    become_node(net, balanced(f, "n1", notes={"ovn.kubernetes.io/announced_by": "n1"}))
    assert Path(net.outside, f.far, net.vpc, BALANCER[f]).passes(80)
    assert to_node.drops(ANY_PORT)
    assert to_node.drops(ANY_PORT, None)
    assert Path(net.outside, f.far, net.pod, f.own).passes(ANY_PORT)


@both
def test_a_node_without_a_local_endpoint_drops_an_external_client(net, f):
    become_node(net, balanced(f, "n2", externalTrafficPolicy="Local"))
    client = Path(net.outside, f.remote, net.vpc, BALANCER[f])
    assert client.passes(ANY_PORT)
    assert client.drops(80)
