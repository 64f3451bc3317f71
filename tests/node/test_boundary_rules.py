"""Each rule of a tenant's boundary stops a packet in a real kernel, and lets its near miss pass.

The middle namespace of `gateway_net` is a node with kube-proxy, whose DNAT the table `proxy` imitates. The table `seen`
counts the packets that have passed all other chains of a hook. Open connections are entries that the test writes.
"""

from __future__ import annotations

import asyncio
import itertools
import json
from contextlib import ExitStack, suppress

import pytest
from gateway_net import PORT, V4, Net
from rig import inside, run
from single_packets import ACK, SYN, SYN_ACK, Path
from written_rules import load

from ovnbridge.compile.vpcs.access_options import AccessOptions
from ovnbridge.engine.reader import Reader
from ovnbridge.model.tenant_objects import vpc_name
from ovnbridge.node.compile import FEATURES, host_port_rights
from ovnbridge.node.compile.access import links, marks
from ovnbridge.node.compile.access.marks import Way
from ovnbridge.node.compile.machines import ENDED
from ovnbridge.node.linux import host_conntrack
from ovnbridge.node.linux.conntrack import Ends
from ovnbridge.node.linux.host_conntrack import HostEntry
from tests.boundary.neighbours import (
    MANAGED,
    NODES,
    addresses_of,
    agent,
    annotate,
    endpoint_slice,
    named,
    neighbours,
    platform,
    pod,
    service,
    standard_class,
    start,
)
from tests.support.cluster import subnet, vpc

pytestmark = pytest.mark.root

NODE, OTHER_NODE = (NODES[name][0] for name in ("n-1", "n-2"))
HOOKS = ("prerouting", "input", "postrouting")
HEADLESS = {"type": "ClusterIP", "clusterIP": "None", "clusterIPs": ["None"]}


class Node:
    """`inner` is the name of the interface on which the packets arrive, and `outer` that of the default route."""

    def __init__(self, stack, engine, inner, outer="net1"):
        self._net = net = Net(stack)
        self._ports = itertools.count(4000)
        for old, new in (("eth0", inner), ("net1", outer)):
            net.script(net.pod, f"link set {old} down", f"link set {old} name {new}", f"link set {new} up")
        net.script(net.pod, f"route replace default via {V4.far}", f"address add {NODE} dev lo")
        settings = ("ip_forward=1", "conf.all.rp_filter=0", f"conf.{inner}.rp_filter=0")
        net.inside(net.pod, "sysctl", "-w", *(f"net.ipv4.{setting}" for setting in settings))
        assert Path(net.vpc, V4.a, net.pod, V4.own).passes(1)
        load(net.pod, engine)
        counting = "type filter hook %s priority %d; meta l4proto { tcp, udp } ct state != related counter"
        chains = (f"chain {hook}s {{ {counting % (hook, -90 if hook == 'prerouting' else 500)}; }};" for hook in HOOKS)
        self.nft(f"table ip seen {{ {' '.join(chains)} }}")

    def nft(self, *arguments):
        return self._net.inside(self._net.pod, "nft", *arguments)

    def proxy(self, *rules):
        chains = (
            f"chain {hook}s {{ type nat hook {hook} priority -100; {'; '.join(rules)}; }};"
            for hook in ("prerouting", "output")
        )
        self.nft(f"table ip proxy {{ {' '.join(chains)} }}")

    def _counts(self):
        rules = [one["rule"] for one in json.loads(self.nft("-j", "list table ip seen"))["nftables"] if "rule" in one]
        return {rule["chain"].removesuffix("s"): rule["expr"][-1]["counter"]["packets"] for rule in rules}

    def reached(self, source, target, port=80, flags=SYN, *, entry=None, is_own=False):
        """Return the last hook that a packet passes, or "". `entry` has the mark and the zone of its connection."""
        source_port = next(self._ports)
        sender = self._net.pod if is_own else self._net.vpc
        if entry is not None:
            ends = Ends(source, source_port, target, port)
            opened = HostEntry("udp" if flags is None else "tcp", ends, ends, *entry)
            with inside(self._net.pod.name):
                asyncio.run(host_conntrack.replace([(opened, opened)]))
        self._net.script(sender, f"address replace {source} dev lo")
        before = self._counts()
        with suppress(PermissionError):  # The node drops its own packet.
            Path(sender, source, self._net.outside, target, source_port).send(port, flags)
        passed = [hook for hook, count in self._counts().items() if count > before[hook]]
        return "input" if "input" in passed else passed[-1] if passed else ""

    def sends_reply(self, source, port):
        """Return whether a SYN-ACK without a request leaves the node."""
        before = self._counts()
        with suppress(PermissionError):
            Path(self._net.pod, source, self._net.outside, V4.remote, port).send(4000, SYN_ACK)
        return self._counts()["postrouting"] > before["postrouting"]

    def marks(self):
        with inside(self._net.pod.name):
            return [
                entry.mark for entry in host_conntrack.parsed(run("conntrack", "-L", "-p", "tcp", "--dport", str(PORT)))
            ]


@pytest.fixture
def stack():
    with ExitStack() as made:
        yield made


def node_of(stack, cluster, space="", outer="net1", inner="eth9", listeners=()):
    """Return n-1, at which packets arrive from a tenant's link, with that link's zone."""
    engine = agent(cluster, "n-1", features=FEATURES)
    engine.world.replace(host_port_rights.LISTENERS, dict.fromkeys(listeners, True))
    engine.settle()
    way = links.way_into(Reader(engine), vpc_name(f"{space}/main")) if space else None
    return Node(stack, engine, way.interface if way else inner, outer), way.zone if way else 0


def first(cluster, key):
    return addresses_of(cluster, key)[0]


@pytest.mark.parametrize(("space", "has_egress"), [("blog", True), ("shop", False)])
def test_only_egress_through_the_node_opens_and_keeps_a_connection_to_the_outside(stack, space, has_egress):
    cluster = neighbours()
    node, zone = node_of(stack, cluster, space)
    client = first(cluster, f"{space}/web")
    expected = "postrouting" if has_egress else ""
    assert node.reached(client, V4.remote, PORT) == expected
    assert node.marks() == [marks.MAY_LEAVE | marks.IS_EGRESS] * has_egress
    for flags in (ACK, None):
        assert node.reached(client, V4.remote, flags=flags, entry=(marks.IS_EGRESS, zone)) == expected
        assert node.reached(client, V4.remote, flags=flags, entry=(0, zone)) == "postrouting"


def test_egress_opens_nothing_of_the_cluster_wherever_a_proxy_leads(stack):
    cluster = neighbours(features=(AccessOptions(closed_cidrs=("198.18.0.0/24",)),))
    annotate(cluster, "Node", "n-2", host_addresses=f"{OTHER_NODE}/24,198.19.0.1/24")
    node, _ = node_of(stack, cluster, "blog")
    client = first(cluster, "blog/web")
    for closed in (OTHER_NODE, "198.18.0.1", "198.19.0.7", "10.16.0.99", "0.1.2.3", V4.own):
        assert node.reached(client, closed) == "", closed
    node.proxy(f"tcp dport 81 dnat to {OTHER_NODE}", f"tcp dport 82 dnat to {NODE}", "tcp dport 83 dnat to 203.0.113.9")
    reached = [node.reached(client, V4.remote, port) for port in (81, 82, 83)]
    assert reached == ["prerouting", "prerouting", "postrouting"]


def test_egress_does_not_enter_ovn_again(stack):
    cluster = neighbours()
    node, _ = node_of(stack, cluster, "blog", outer="ovn0")
    assert node.reached(first(cluster, "blog/web"), V4.remote) == "prerouting"


@pytest.mark.parametrize(("ranges", "expected"), [([f"{NODE}/32"], "prerouting"), ([f"{OTHER_NODE}/32"], "")])
def test_a_load_balancers_source_ranges_mean_the_nodes_address(stack, ranges, expected):
    status = {"loadBalancer": {"ingress": [{"ip": "203.0.113.77"}]}}
    outer = service("plain/db", 40, type="LoadBalancer", loadBalancerSourceRanges=ranges) | {"status": status}
    cluster = neighbours(outer)
    cluster.api.patch("Namespace", "plain", {"metadata": {"labels": {"ovnbridge.io/network-admin": "true"}}})
    cluster.run()
    node, _ = node_of(stack, cluster, "blog", outer="ovn0")
    assert node.reached(first(cluster, "blog/web"), "203.0.113.77") == expected


def test_an_open_connection_to_an_endpoint_needs_a_present_or_former_grant(stack):
    cluster = start(neighbours(pod("plain/blue", "n-2"), pod("plain/green", "n-2")), "plain/blue", "plain/green")
    cluster.api.patch("TenantNetwork", "blog/main", {"spec": {"imports": ["plain/db"]}})
    annotate(cluster.apply(service("plain/db", 0, **HEADLESS)), "Service", "plain/db", namespaces="blog")
    for name in ("blue", "green"):
        target = {"targetRef": {"kind": "Pod", "name": name}, "nodeName": "n-2"}
        listed = endpoint_slice("plain/db", first(cluster, f"plain/{name}"), labels=MANAGED, **target)
        cluster.apply(listed | {"metadata": listed["metadata"] | {"name": "db"}}).run()
    node, zone = node_of(stack, cluster, "blog", outer="ovn0")
    client = first(cluster, "blog/web")
    servers = [first(cluster, f"plain/{name}") for name in ("green", "blue", "web")]
    opened = [node.reached(client, server, flags=ACK, entry=(marks.TO_ENDPOINT, zone)) for server in servers]
    assert opened == ["postrouting", "postrouting", ""]
    assert [node.reached(client, server) for server in servers] == ["postrouting", "", ""]
    assert node.reached(client, servers[0], flags=None, entry=(marks.TO_ENDPOINT, zone)) == ""


def test_an_open_connection_ends_with_its_platforms_grant_or_by_a_migration(stack):
    cluster = neighbours(standard_class(platform=platform("plain")))
    target = {"targetRef": {"kind": "Pod", "name": "virt-launcher-a"}, "nodeName": "n-2"}
    cluster.apply(service("plain/vm", 40), endpoint_slice("plain/vm", "10.16.0.99", labels=MANAGED, **target)).run()
    node, _ = node_of(stack, cluster, inner="ovn0")
    server = first(cluster, "shop/web")
    for flags in (ACK, None):
        assert node.reached(first(cluster, "plain/web"), server, flags=flags, entry=(marks.OF_PLATFORM,))
        assert not node.reached("10.16.0.98", server, flags=flags, entry=(marks.OF_PLATFORM,))
    assert [node.reached("10.16.0.98", V4.remote, flags=ACK, entry=(mark,)) for mark in (0, ENDED)] == [
        "postrouting",
        "",
    ]
    join = cluster.get("Node", "n-1")["metadata"]["annotations"]["ovn.kubernetes.io/ip_address"].partition(",")[0]
    for alias, client in (("250.96.0.21", "10.16.0.97"), ("250.128.0.2", join)):
        assert not node.reached(alias, client, flags=ACK)
        assert node.reached(alias, client, flags=ACK, entry=(0,))
    assert node.reached("242.0.0.1", "10.16.0.97", flags=ACK)


def test_only_a_node_reaches_a_tenants_cluster_ip_without_a_grant(stack):
    node, _ = node_of(stack, neighbours())
    assert [bool(node.reached(source, "10.96.0.21")) for source in (OTHER_NODE, V4.a)] == [True, False]


def test_no_proxy_leads_the_node_itself_to_a_tenants_pod(stack):
    cluster = neighbours(standard_class(platform=platform("plain")))
    node, _ = node_of(stack, cluster)
    node.proxy(f"tcp dport 81 dnat to {first(cluster, 'shop/web')}", "tcp dport 82 dnat to 203.0.113.9")
    assert [node.reached(NODE, V4.remote, port, is_own=True) for port in (81, 82)] == ["", "postrouting"]


@pytest.mark.parametrize("is_own", [False, True])
def test_no_proxy_gets_a_port_that_a_tenant_has_lost(stack, is_own):
    exporter = pod("blog/exporter", ports=[{"containerPort": 80, "hostPort": 9100}])
    cluster = start(neighbours(exporter), "blog/exporter")
    annotate(cluster, "Node", "n-1", listening_ports="TCP/30022")
    node, _ = node_of(stack, cluster, listeners=["TCP/9100", "TCP/30022"])
    node.proxy("meta l4proto tcp dnat to 203.0.113.9")
    reached = [node.reached(NODE if is_own else V4.a, NODE, port, is_own=is_own) for port in (9100, 30022, 9101)]
    assert reached == ["input", "input", "postrouting"]


@pytest.mark.parametrize("is_own", [False, True])
def test_no_proxy_gets_a_service_of_a_vpc_without_cluster_access(stack, is_own):
    private = subnet("private", cidrBlock="10.77.0.0/24", vpc="apart", namespaces=["apart"])
    cluster = neighbours(vpc("apart", namespaces=["apart"]), named("apart"), private)
    cluster.apply(pod("apart/db"), service("apart/db", 40)).run()
    start(cluster, "apart/db")
    node, _ = node_of(stack, cluster)
    node.proxy("meta l4proto tcp dnat to 203.0.113.9")
    targets = (("10.96.0.40", 80), (NODE, 30040), ("10.96.0.41", 80), (NODE, 30041))
    reached = [node.reached(NODE if is_own else V4.a, *target, is_own=is_own) for target in targets]
    assert [hook == "postrouting" for hook in reached] == [False, False, True, True]


@pytest.mark.parametrize("space", ["", "blog"])
def test_only_a_daemons_port_escapes_kube_proxys_rejection_and_no_tenant_does(stack, space):
    cluster = neighbours(service("blog/none", 40, selector={}), service("blog/other", 41, selector={}))
    annotate(cluster, "Node", "n-1", listening_ports="TCP/30040")
    node, _ = node_of(stack, cluster, space, listeners=["TCP/30040"])
    for hook in ("input", "postrouting"):
        node.nft(
            f"table ip proxy {{ chain {hook}s {{ type filter hook {hook} priority 0; ct state new,invalid drop; }}; }}"
        )
    client = first(cluster, "blog/web") if space else V4.a
    targets = ((NODE, 30040), (NODE, 30041), (NODE, 22), (V4.remote, 30040))
    reached = [node.reached(client, *target) in ("input", "postrouting") for target in targets]
    assert reached == [not space, False, False, False]
    if not space:
        assert [node.reached(NODE, NODE, port, is_own=True) == "input" for port in (30040, 22)] == [True, False]
        replies = ((NODE, 30040), (NODE, 30041), (V4.own, 30040))
        assert [node.sends_reply(*source) for source in replies] == [True, False, False]


def test_a_vpcs_own_service_is_not_marked_as_checked_so_its_servers_policy_applies(stack):
    cluster = neighbours()
    node, zone = node_of(stack, cluster, "blog", outer=Way(marks.LINK, 9999).interface)
    node.nft("table ip checked { chain late { type filter hook postrouting priority 400; ip ttl 255 drop; }; }")
    entry = (Way(marks.LINK, zone - Way(marks.LINK, 0).zone).mark, zone)
    client = first(cluster, "blog/web")
    own, shared = (node.reached(client, host, flags=ACK, entry=entry) for host in ("10.96.0.22", "10.96.0.10"))
    assert (own, shared) == ("postrouting", "prerouting")
