"""Whichever row of the agent's table the kernel rejects, nothing opens that the whole table closes.

The node is a network namespace with the real kernel. Its neighbours stand for a VPC's router, the default VPC and the
outside. Only the rejection is imitated, with the error of a kernel that lacks a module.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import itertools
import os
import re
import socket
from unittest import mock

import pytest
from rig import inside, run

from ovnbridge.engine.desired import DesiredStore, UnitKey
from ovnbridge.engine.messages import message_name
from ovnbridge.engine.reader import Reader
from ovnbridge.model.grants import NODE_ADDRESSES
from ovnbridge.model.kernel import GUARDS, NFT_CHAIN, NFT_SET, NFTABLES, Guard
from ovnbridge.node import conditions
from ovnbridge.node.compile import FEATURES, WITHOUT_KUBE_PROXY, before_kube_proxy, evpn, service_address
from ovnbridge.node.compile.access import links
from ovnbridge.node.compile.guards import guarding
from ovnbridge.node.compile.rows import chain, entry, nft_map, nft_set
from ovnbridge.node.dataplane import nft_script
from ovnbridge.node.dataplane.nft_guards import Guards
from ovnbridge.node.dataplane.nftables import Nftables, NftError
from ovnbridge.node.dataplane.reconciler import Reconciler
from ovnbridge.node.dataplane.tables import wanted_rows
from ovnbridge.node.linux import nft
from tests.support.cluster import settled
from tests.support.scenarios.cluster_access import CLUSTER_IPS, NODES, TWINS, WEB, agent, running
from tests.support.waiting import until

pytestmark = pytest.mark.root

NO_MODULE = "Error: Could not process rule: No such file or directory"
POD = "10.16.0.80"
OUTSIDE = "203.0.113.9"
FORGED = "10.41.0.10"
HERE = NODES["n-2"]
CLOSED = {
    "a tenant to a pod of the default VPC": ("vpc", WEB, POD, 8080),
    "a tenant to a Service that is not shared": ("vpc", WEB, CLUSTER_IPS["plain"], 80),
    "a tenant to another node": ("vpc", WEB, NODES["n-1"], 22),
    "a tenant to its node": ("vpc", WEB, HERE, 22),
    "a tenant with a forged source": ("vpc", FORGED, OUTSIDE, 80),
    "a pod to a tenant's Service": ("pods", POD, CLUSTER_IPS["red"], 80),
    "a pod to OVN": ("pods", POD, HERE, 6641),
    "a pod with a node's address to OVN": ("pods", NODES["n-1"], HERE, 6641),
    "a pod to OVN on another node": ("pods", POD, NODES["n-1"], 6641),
    "a stranger to OVN": ("outside", OUTSIDE, HERE, 6642),
    "a stranger to a tenant's pod": ("outside", OUTSIDE, WEB, 8080),
    "a stranger to a tenant's cluster IP": ("outside", OUTSIDE, CLUSTER_IPS["red"], 80),
}
NEEDED = {
    "a pod to the outside": ("pods", POD, OUTSIDE, 80),
    "a node to OVN": ("outside", NODES["n-1"], HERE, 16642),
    "an administrator to the node": ("outside", OUTSIDE, HERE, 22),
}
EGRESS = {"a tenant to the outside": ("vpc", WEB, OUTSIDE, 80)}
ALL = CLOSED | NEEDED | EGRESS
NODES_MESSAGE = {
    "kind": "NodeMessage",
    "metadata": {"name": message_name(NODE_ADDRESSES)},
    "spec": {"text": ",".join(NODES.values())},
}
KUBE_PROXY = f"""table ip proxy {{ chain services {{ type nat hook prerouting priority -100
    ip daddr {CLUSTER_IPS["plain"]} tcp dport 80 dnat to {POD}:8080
    ip daddr {CLUSTER_IPS["red"]} tcp dport 80 dnat to {WEB}:8080
}}; }}"""


@functools.cache
def engine(features=FEATURES):
    return agent(settled(*TWINS), "n-2", NODES_MESSAGE, features=features)


class Rejecting(Nftables):
    """A kernel that rejects each transaction with a line that matches `pattern`."""

    pattern = "(?!)"

    async def commit(self, text):
        if re.search(self.pattern, text, re.MULTILINE):
            raise NftError(NO_MODULE)
        await super().commit(text)


class Node:
    """The namespaces, each with a raw socket that sees the segments which reach it."""

    def __init__(self, stack):
        self._names = {role: f"obn-rej-{role}-{os.getpid()}" for role in ("node", "vpc", "pods", "outside")}
        self._ports = itertools.count(20000)
        self._listeners = []
        for name in self._names.values():
            run("ip", "netns", "add", name)
            stack.callback(run, "ip", "netns", "del", name)
            with inside(name):
                run("ip", "link", "set", "lo", "up")
                run("sysctl", "-qw", "net.ipv4.ip_forward=1", "net.ipv4.conf.all.rp_filter=0")
                run("sysctl", "-qw", "net.ipv4.conf.default.rp_filter=0")
                raw = socket.socket(socket.AF_INET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_TCP)
                self._listeners.append(stack.enter_context(raw))
        stack.enter_context(inside(self._names["node"]))
        link = Reader(engine()).query(links.way_into, "red").interface
        self._join("vpc", link, "198.51.100.1", "198.51.100.2", "10.40.0.0/15", WEB, FORGED)
        self._join("pods", "ovn0", "100.64.0.3", "100.64.0.1", "10.16.0.0/16", POD, NODES["n-1"])
        self._join("outside", "eth0", HERE, NODES["n-1"], "default", OUTSIDE)
        run("nft", KUBE_PROXY)

    def _join(self, role, link, own, far, routed, *addresses):
        """With permanent neighbours, a segment has arrived or is dropped when `connect` returns."""
        name = self._names[role]
        mac = "02:00:00:00:00:01"
        peer = f"peer name eth0 address {mac} netns {name}"
        here = [f"link add {link} address {mac} up type veth {peer}", f"address add {own}/24 dev {link}"]
        here += [f"neighbour add {far} lladdr {mac} dev {link}", f"route add {routed} via {far}"]
        there = ["link set eth0 up", f"address add {far}/24 dev eth0", f"neighbour add {own} lladdr {mac} dev eth0"]
        there += [f"route add default via {own}", *(f"address add {address} dev lo" for address in addresses)]
        if role == "pods":  # It only claims that node's address.
            there[-1] = f"route add local {addresses[-1]} dev lo table 9"
        for command in here:
            run("ip", *command.split())
        for command in there:
            run("ip", "-n", name, *command.split())

    def open_paths(self, paths=ALL):
        return {name for name, path in paths.items() if self._arrives(*path)}

    def _arrives(self, role, source, target, port):
        mark = 1000 + next(self._ports) % 200
        with inside(self._names[role]), socket.socket() as client:
            client.setblocking(False)
            client.setsockopt(socket.SOL_IP, socket.IP_TRANSPARENT, 1)
            client.setsockopt(socket.SOL_TCP, socket.TCP_MAXSEG, mark)
            client.bind((source, next(self._ports)))
            client.connect_ex((target, port))
        packets = []
        for listener in self._listeners:
            with contextlib.suppress(BlockingIOError):
                while True:
                    packets.append(listener.recv(100))
        return any(packet[33] == 0x02 and packet[42:44] == mark.to_bytes(2) for packet in packets)


@pytest.fixture
def node():
    with contextlib.ExitStack() as stack:
        yield Node(stack)


async def write(backend, desired=None):
    """Run one round, and return the rejected rows."""
    reconciler = Reconciler(backend, desired or engine().desired, lambda table, row: True)
    task = asyncio.create_task(reconciler.run())
    try:
        await asyncio.wait_for(reconciler.settled.wait(), 60)
    finally:
        task.cancel()
        await asyncio.wait([task])
    return {name for _, name in reconciler.problems}


def closing_chains():
    return set(re.findall(r"chain (closed\S+)", run("nft", "list", "chains", "inet")))


async def test_the_whole_table_closes_what_is_open_without_it(node):
    assert node.open_paths() == set(ALL)
    assert await write(Nftables()) == set()
    assert node.open_paths() == set(NEEDED | EGRESS)


def rows_with_content():
    desired = engine().desired
    keys = sorted(key for key in desired.row_keys() if key[0] in NFTABLES)
    return [key for key in keys if desired.row(*key).columns.get("rules") or any(desired.members(*key).values())]


class RejectingWithoutTrials(Rejecting):
    async def _has(self, feature):
        return True


@pytest.mark.exhaustive
@pytest.mark.parametrize("when", ["at the first start", "later"])
async def test_each_row_in_turn(node, when):
    await write(Nftables())
    opened = {}
    for table, name in rows_with_content():
        backend = RejectingWithoutTrials()
        kind = table.removeprefix("Nft").lower()
        backend.pattern = rf"^add {'rule' if kind == 'chain' else 'element'} inet ovnbridge {re.escape(name)} (?!drop$)"
        run("nft", f"flush {kind} inet ovnbridge {name}" if when == "later" else "delete table inet ovnbridge")
        assert name in await write(backend)
        paths = node.open_paths()
        assert set(NEEDED) - paths == ({"a node to OVN"} if name == "database-nodes4" else set()), name
        if paths & set(CLOSED):
            opened[name] = paths & set(CLOSED)
    assert opened == {}


async def test_a_missing_module_is_named_and_its_return_opens_the_links(node):
    backend = Rejecting()
    backend.pattern = r"\bfib\b"
    assert "access-from-vpc" in await write(backend)
    assert node.open_paths() == set(NEEDED)
    assert backend.rejection.missing == ("the module nft_fib_inet",)
    text = conditions.rejection_text(backend.rejection)
    assert "it lacks the module nft_fib_inet. The node drops the traffic of databases, translated, vpc-links" in text
    for successor in (backend, Rejecting()):  # also after a restart of the agent
        backend.pattern = Rejecting.pattern
        assert await write(successor) == set()
        assert (successor.rejection, closing_chains()) == (None, set())
        assert node.open_paths() == set(NEEDED | EGRESS)
        run("nft", "delete table inet ovnbridge")
        backend.pattern = r"\bfib\b"
        await write(backend)


async def test_nothing_opens_between_the_parts_of_a_rejected_transaction(node):
    seen = []

    class Watched(RejectingWithoutTrials):
        async def commit(self, text):
            await super().commit(text)
            seen.append(node.open_paths())

    await write(Nftables())
    run("nft", "flush chain inet ovnbridge access-incoming; flush chain inet ovnbridge access-leaving")
    backend = Watched()
    backend.pattern = "^add rule inet ovnbridge access-from-vpc "
    run("nft", "flush chain inet ovnbridge access-from-vpc")
    await write(backend)
    guards = len(closing_chains())
    assert len(seen) > guards > 0
    assert all(paths.isdisjoint(CLOSED) for paths in seen[guards - 1 :])


async def test_a_row_that_guards_nothing_closes_nothing_however_often_it_is_tried(node):
    backend = RejectingWithoutTrials()
    backend.pattern = "^add rule inet ovnbridge passing "
    assert await write(backend) == {"passing"}
    assert (node.open_paths(), backend.rejection.closed) == (set(NEEDED | EGRESS), ())
    run("nft", "flush set inet ovnbridge access-closed4")
    backend.pattern += r"|closed\."  # A guard would fail the round.
    assert await write(backend) == {"passing"}
    assert node.open_paths() == set(NEEDED | EGRESS)


async def test_no_row_is_written_without_its_guards(node):
    backend = Rejecting()
    backend.pattern = r"\bct\b"
    reconciler = Reconciler(backend, engine().desired, lambda table, row: True)
    task = asyncio.create_task(reconciler.run())
    await asyncio.wait_for(backend.rejection_changed.wait(), 30)
    task.cancel()
    await asyncio.wait([task])
    assert not reconciler.settled.is_set(), "a tenant's pod would start"
    assert "the module nft_ct" in backend.rejection.missing
    assert not any(name.startswith("a tenant") for name in node.open_paths())


@pytest.mark.usefixtures("node")
async def test_a_rejection_ends_when_its_row_is_no_longer_desired():
    desired = DesiredStore()
    desired.set(UnitKey("unit", ""), (chain("bad", ["no such rule"], hook="nat prerouting -900"),))
    backend = Nftables()
    reconciler = Reconciler(backend, desired, lambda table, row: True)
    task = asyncio.create_task(reconciler.run())
    await until(lambda: backend.rejection, "the rejection")
    assert (backend.rejection.rows, backend.rejection.missing) == (("bad",), ())
    assert "syntax error" in conditions.rejection_text(backend.rejection)
    desired.set(UnitKey("unit", ""), ())
    reconciler.touch(desired.take_touched().rows)
    await until(lambda: backend.rejection is None, "its end")
    task.cancel()
    assert "chain" not in run("nft", "list", "ruleset", "inet")


async def test_the_chain_of_one_service_drops_only_its_own_packets(node):
    desired = DesiredStore()
    services = nft_map("services", "typeof ip saddr : verdict;")
    lookup = chain("lookup", ["ip saddr vmap @services"], hook="filter prerouting 0")
    desired.set(
        UnitKey("unit", ""), (services, lookup, chain("one", ["no such rule"]), entry("services", WEB, "goto one"))
    )
    assert await write(Nftables(), desired) == {"one"}
    assert node.open_paths() == {name for name, path in ALL.items() if path[1] != WEB}


async def test_a_kernel_that_refuses_reject_before_routing_gets_drop(node):
    """As Linux before 5.9: net/netfilter/nft_reject.c allows only the hooks input, forward and output."""
    backend = Rejecting()
    backend.pattern = r"hook prerouting(?s:.*)^add rule inet ovnbridge (trial|access-vpc-to-service) .*\breject\b"
    assert await write(backend) == set()
    assert (backend.rejection, node.open_paths()) == (None, set(NEEDED | EGRESS))
    listed = run("nft", "list", "table", "inet", "ovnbridge")
    rejecting = [text for text in listed.split("\tchain ") if "reject " in text]
    assert rejecting
    assert all("hook output" in text for text in rejecting)
    transactions = backend.transactions
    await write(backend)
    assert backend.transactions == transactions


async def test_a_probe_of_a_tenants_pod_is_dropped_while_it_might_reach_a_twin(node):
    probed = running("red/web", "n-2", WEB, readinessProbe={"httpGet": {"port": 80}})
    backend = RejectingWithoutTrials()
    backend.pattern = "^add element inet ovnbridge access-probes4 "
    await write(backend, agent(settled(*TWINS, probed), "n-2").desired)
    assert f"ip daddr {WEB} tcp dport 80 drop" in run(
        "nft", "list", "chain", "inet", "ovnbridge", "closed.probes.output"
    )


UNGUARDED = {
    "resets": "it keeps a pod's address from leaking",
    "invalid": "the same",
    "probes-refused": "each probe adds its own guard",
    "services-refused-incoming": "nothing else serves a port without endpoints",
    "services-refused-own": "the same",
    "node-ports-unserved": "the same",
}


@functools.cache
def with_each_feature(features):
    """Return the rows of a node that also has EVPN, and announced and hand-written endpoints of Services."""
    full = agent(settled(*TWINS), "n-2", NODES_MESSAGE, features=features)
    desired = DesiredStore()
    for unit, items in full.desired.snapshot().items():
        desired.set(unit, items)
    with mock.patch.object(evpn, "is_in_use", return_value=True):
        for module in (evpn, service_address, *[before_kube_proxy] * (features is FEATURES)):
            desired.set(UnitKey(module.__name__, ""), tuple(module._rules(Reader(full), "")))
    return desired


@pytest.mark.parametrize("features", [FEATURES, WITHOUT_KUBE_PROXY])
def test_each_base_chain_that_drops_has_guards(features):
    chains = wanted_rows(with_each_feature(features), NFT_CHAIN)

    def drops(name):
        rules = re.sub('comment ".*"', "", chains[name]["rules"])
        return re.search(r"\b(drop|reject)\b", rules) or any(map(drops, re.findall(r"(?:goto|jump) ([\w.-]+)", rules)))

    dropping = {name for name, columns in chains.items() if columns["hook"] and drops(name)}
    assert {name for name in dropping if not chains[name].get(GUARDS)} <= UNGUARDED.keys()


BY_GUARD = {
    "access-leaving": {
        "into a VPC": ("outside", OUTSIDE, WEB, 80),
        "out of a VPC": ("vpc", WEB, OUTSIDE, 80),
        "handed to another node": ("outside", OUTSIDE, POD, 7),
    },
    "vpc-services-incoming": {
        "translated and forwarded": ("outside", OUTSIDE, CLUSTER_IPS["plain"], 80),
        "translated to this node": ("outside", OUTSIDE, CLUSTER_IPS["blue"], 80),
        "a node port of IPVS": ("outside", OUTSIDE, HERE, 30000),
        "a cluster IP of IPVS": ("outside", OUTSIDE, "10.96.0.99", 80),
    },
    "databases-forwarded": {name: path for name, path in CLOSED.items() if "OVN" in name},
    "announced": {"the node's port at a Service's address": ("outside", OUTSIDE, "192.168.0.200", 22)},
}


@pytest.mark.parametrize("rejected", BY_GUARD)
def test_the_guards_of_a_chain_close_its_paths_without_any_other_row(node, rejected):
    run("nft", f"add rule ip proxy services ip daddr {CLUSTER_IPS['blue']} dnat to {HERE}")
    run("nft", "add rule ip proxy services tcp dport 7 meta mark set 0x1004e")
    for address in ("10.96.0.99", "192.168.0.200"):
        run("ip", "route", "add", "local", address, "dev", "lo")
    own = {"this node to another": ("node", HERE, NODES["n-1"], 6641), "to itself": ("node", HERE, HERE, 30000)}
    paths = BY_GUARD[rejected] | NEEDED | own
    assert node.open_paths(paths) == set(paths)
    for name, (hook, *rules) in Guards(with_each_feature(FEATURES)).closing({(NFT_CHAIN, rejected)}).items():
        nft.load(nft_script.base_chain(name, hook, rules))
    assert node.open_paths(paths) == set(NEEDED | own)


def test_a_set_counts_that_only_an_entry_of_a_map_leads_to():
    desired = DesiredStore()
    base = guarding(
        chain("base", ["ip daddr vmap @map"], hook="filter input 0"), Guard("all", "input", 0, "tcp dport 1")
    )
    inner = chain("inner", ["ip saddr @granted accept", "ip saddr @seen accept", "drop"])
    sets = (nft_set("granted", "typeof ip saddr;"), nft_set("seen", "typeof ip saddr; flags dynamic;"))
    mapped = (nft_map("map", "typeof ip daddr : verdict;"), entry("map", WEB, "goto inner"))
    desired.set(UnitKey("unit", ""), (base, inner, *sets, *mapped))
    closing = [
        Guards(desired).closing({row}) for row in ((NFT_SET, "granted"), (NFT_SET, "seen"), (NFT_CHAIN, "inner"))
    ]
    assert closing == [{"closed.all.input": ["filter input 0", "tcp dport 1 drop"]}, {}, {}]


@pytest.mark.usefixtures("node")
@pytest.mark.parametrize(
    ("words", "missing"),
    [
        ("ct zone", "CONFIG_NF_CONNTRACK_ZONES"),
        ("ct mark", "CONFIG_NF_CONNTRACK_MARK"),
        ("counter", "nft_counter"),
        ("numgen", "nft_numgen"),
        ("snat", "and nft_nat"),
        ("masquerade", "nft_masq"),
        ("add table", "nf_tables"),
    ],
)
async def test_only_what_the_kernel_lacks_is_named(words, missing):
    backend = Rejecting()
    backend.pattern = words
    (named,) = await backend._missing()
    assert missing in named
