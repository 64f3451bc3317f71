"""The kernel has the entries that the agent writes, as the program `conntrack` lists them."""

from __future__ import annotations

import asyncio
import json
from types import SimpleNamespace

import msgspec
import pytest
from rig import inside, run

from ovnbridge.engine.engine import Engine
from ovnbridge.model.service import Backend
from ovnbridge.node.cluster import ClusterView
from ovnbridge.node.compile.access import marks
from ovnbridge.node.compile.access.marks import Way
from ovnbridge.node.compile.machines import ENDED, Alias, Guest, Target
from ovnbridge.node.handover import host, moved_endpoints
from ovnbridge.node.linux import host_conntrack
from ovnbridge.node.linux.conntrack import Ends
from ovnbridge.node.linux.host_conntrack import HostEntry

pytestmark = pytest.mark.root

LINK, OLD_NODE, NEW_NODE = Way(marks.LINK, 7), Way(marks.NODE, 2), Way(marks.NODE, 3)
DIALLED = Ends("203.0.113.9", 40000, "172.30.0.101", 30022)
HANDED_OVER = Ends("100.64.0.2", 5000, "250.96.0.5", 2222)
SEEN = Ends("100.65.0.3", 6000, "10.128.0.2", 22)
ALIAS = Alias("tcp", "250.96.0.5", 2222)
GUEST = Guest("10.128.0.2", LINK, True, "100.64.0.2", {}, frozenset(), frozenset(), frozenset(), ())


@pytest.fixture
def in_node(sandboxes):
    """Return a function that runs a coroutine in a network namespace with NAT."""

    def run_there(work):
        with inside(node.name):
            return asyncio.run(work)

    node = sandboxes()
    with inside(node.name):
        run("nft", "table inet nat { chain out { type nat hook postrouting priority 100; masquerade; }; }")
    return run_there


async def write(*entries):
    await host_conntrack.replace((entry, entry) for entry in entries)


async def everything():
    return {*await host_conntrack.listed(4), *await host_conntrack.listed(6)}


def test_an_entry_has_its_nat_zone_mark_and_state_and_replaces_only_its_own(in_node):
    six = HostEntry("udp", Ends("2001:db8::9", 1, "fd00::5", 53), Ends("fd00::3", 2, "fd00::7", 5353), 0x10004F)
    closed = HostEntry("tcp", SEEN, SEEN, 0x8000, 60007, is_closed=True)
    first, twin = (HostEntry("tcp", DIALLED, SEEN._replace(source_port=zone), 1, zone) for zone in (60001, 60002))
    in_node(write(six, closed, first, twin))
    assert in_node(everything()) == {six, closed, first, twin}
    changed = first._replace(translated=HANDED_OVER)
    in_node(host_conntrack.replace([(six, None), (first, changed)]))
    in_node(host_conntrack.update([twin._replace(mark=5), six]))
    assert in_node(everything()) == {closed, changed, twin._replace(mark=5)}


def test_a_new_entry_does_not_displace_another_connection_with_its_replies(in_node):
    other = HostEntry("tcp", DIALLED, SEEN)
    in_node(write(other))
    in_node(write(HostEntry("tcp", HANDED_OVER, SEEN)))
    assert in_node(everything()) == {other}


def test_thousands_of_entries_are_written(in_node):
    many = {HostEntry("tcp", *[DIALLED._replace(source_port=port)] * 2) for port in range(1, 3000)}
    in_node(write(*many))
    assert in_node(everything()) == many


def test_ovns_zones_and_other_protocols_are_not_the_hosts(in_node):
    async def insert():
        hosts = ("-s", "10.0.0.1", "-d", "10.0.0.2", "-t", "60")
        run("conntrack", "-I", "-p", "udp", *hosts, "--sport", "1", "--dport", "2", "--zone", "7")
        run("conntrack", "-I", "-p", "icmp", *hosts, "--icmp-type", "8", "--icmp-code", "0", "--icmp-id", "1")
        run("conntrack", "-I", "-p", "tcp", *hosts, "--sport", "1", "--dport", "2", "--state", "SYN_SENT")
        return await everything()

    assert [(entry.protocol, entry.is_answered) for entry in in_node(insert())] == [("tcp", False)]


def test_only_the_entries_of_a_moved_alias_get_its_way(in_node):
    moving = HostEntry("tcp", DIALLED, HANDED_OVER, OLD_NODE.mark)
    staying = HostEntry("tcp", SEEN, HANDED_OVER._replace(destination_port=1), OLD_NODE.mark)
    in_node(write(moving, staying))
    in_node(moved_endpoints.follow({ALIAS: Target("red", Backend("10.128.0.2", 22), NEW_NODE)}))
    assert in_node(everything()) == {moving._replace(mark=NEW_NODE.mark), staying}


def test_the_target_joins_an_entry_that_has_a_copy_and_deletes_one_without(in_node):
    own = HostEntry("tcp", DIALLED, HANDED_OVER, OLD_NODE.mark)
    young = HostEntry("tcp", DIALLED._replace(source_port=1), HANDED_OVER._replace(source_port=1), OLD_NODE.mark)
    in_node(write(own, young, HostEntry("tcp", HANDED_OVER, SEEN)))
    in_node(moved_endpoints.follow({ALIAS: Target("red", Backend("10.128.0.2", 22), LINK)}))
    assert in_node(everything()) == {HostEntry("tcp", DIALLED, SEEN, LINK.mark)}


def test_an_arrival_joins_thousands_of_waiting_copies_in_both_families_and_leaves_other_entries(in_node):
    six = [Ends(f"fd00::{number}", 1, f"fd01::{number}", 2) for number in (1, 2, 3)]
    steps = [[ends._replace(source_port=port) for ends in (DIALLED, HANDED_OVER, SEEN)] for port in range(1, 2000)]
    steps.append(six)
    own = [HostEntry("udp", dialled, handed_over, OLD_NODE.mark, 60001) for dialled, handed_over, _ in steps]
    copies = [HostEntry("udp", handed_over, seen) for _, handed_over, seen in steps]
    others = {own[0]._replace(protocol="tcp"), HostEntry("udp", HANDED_OVER, SEEN)}
    in_node(write(*own, *copies, *others))
    in_node(moved_endpoints.join(dict.fromkeys([*copies, HostEntry("udp", HANDED_OVER, SEEN)], LINK)))
    joined = {HostEntry("udp", dialled, seen, LINK.mark, 60001) for dialled, _, seen in steps}
    assert in_node(everything()) == joined | others


def test_the_copies_follow_the_sources_answers_and_go_with_a_cancelled_migration(in_node, monkeypatch):
    def copied(*lines):
        async def ask(_):
            return list(lines)

        in_node(target.copy(ask))
        return {entry.original.source_port for entry in in_node(everything())}

    def line(port, **changes):
        entry = HostEntry("tcp", HANDED_OVER._replace(source_port=port), SEEN._replace(source_port=port))
        return msgspec.json.encode(entry._replace(**changes)).decode()

    monkeypatch.setattr(host, "guests_of", lambda engine, pod: {"red/10.128.0.2": GUEST})
    target = host.Target(Engine(ClusterView("node2").world, ()), "app/launcher")
    invalid = [
        line(0),
        line(65536),
        line(3, protocol="sctp"),
        line(4, original=Ends("::1", 4, "::2", 4)),
        json.dumps(1),
    ]
    assert copied("entries", line(1), line(2), *invalid) == {1, 2}
    assert [copied("entries", line(2), line(5)) for _ in range(2)] == [{1, 2, 5}, {2, 5}]
    assert [copied() for _ in range(2)] == [{2, 5}] * 2
    assert copied("entries", json.dumps(1), line(2), line(6, protocol="udp")) == {2, 5, 6}
    in_node(target.discard())
    assert in_node(everything()) == set()


@pytest.mark.parametrize(("count", "crowded"), [(2, []), (3, ["10.128.0.2"])])
def test_the_target_names_an_address_with_more_connections_than_it_copies(in_node, monkeypatch, count, crowded):
    async def ask(_):
        entries = (HostEntry("tcp", *[SEEN._replace(source_port=port + 1)] * 2) for port in range(count))
        return ["entries", *(msgspec.json.encode(entry).decode() for entry in entries)]

    monkeypatch.setattr(host, "MAX_CONNECTIONS", 2)
    monkeypatch.setattr(host, "guests_of", lambda engine, pod: {"red/10.128.0.2": GUEST})
    target = host.Target(Engine(ClusterView("node2").world, ()), "app/launcher")
    assert in_node(target.copy(ask)) == crowded
    assert len(in_node(everything())) == 2


def test_the_source_hands_over_what_it_has_offered_and_what_came_later_also_without_its_link(in_node, monkeypatch):
    def entry(port):
        return HostEntry("tcp", DIALLED._replace(source_port=port), SEEN._replace(source_port=port), LINK.mark)

    monkeypatch.setattr(host, "guests_of", lambda engine, pod: {"red/10.128.0.2": GUEST})
    monkeypatch.setattr(host, "_LATE_SECONDS", 0)
    monkeypatch.setattr(host, "Reader", lambda _: SimpleNamespace(query=lambda _, node: SimpleNamespace(way=NEW_NODE)))
    source = host.Source(object(), "app/launcher")
    source.observe()
    assert (source.has("red/10.128.0.2"), source.has("blue/10.128.0.2")) == (True, False)
    twin = entry(3)._replace(mark=Way(marks.LINK, 8).mark)
    own = HostEntry(
        "tcp", Ends("10.128.0.2", 4, "203.0.113.9", 80), Ends("172.30.0.101", 4, "203.0.113.9", 80), 0, LINK.zone
    )
    in_node(write(entry(1), twin, own))
    assert len(in_node(source.answer("red/10.128.0.2"))) == 1 + 2
    in_node(host_conntrack.replace([(entry(1), entry(2))]))
    in_node(source.leave("node3"))
    left = in_node(everything()) - {twin}
    assert {(one.original.source_port, one.mark) for one in left} == {
        (1, NEW_NODE.mark),
        (2, NEW_NODE.mark),
        (80, ENDED),
    }


def test_a_handed_over_flow_keeps_its_ports_if_the_old_rules_make_its_entry_again(in_node, monkeypatch):
    async def after_kube_proxy_has_deleted(guest):
        await write(again, twin)
        return await listed_moves(guest)

    flow = HostEntry("udp", DIALLED, SEEN, LINK.mark)
    again = flow._replace(translated=SEEN._replace(source_port=1))
    twin = flow._replace(translated=SEEN._replace(source_port=2), zone=60009)
    monkeypatch.setattr(host, "guests_of", lambda engine, pod: {"red/10.128.0.2": GUEST})
    monkeypatch.setattr(host, "_LATE_SECONDS", 0)
    monkeypatch.setattr(host, "Reader", lambda _: SimpleNamespace(query=lambda _, node: SimpleNamespace(way=NEW_NODE)))
    source = host.Source(object(), "app/launcher")
    source.observe()
    in_node(write(flow))
    in_node(source.answer("red/10.128.0.2"))
    listed_moves = host._moves
    monkeypatch.setattr(host, "_moves", after_kube_proxy_has_deleted)
    in_node(source.leave("node3"))
    assert {(one.zone, one.translated.source_port, one.mark) for one in in_node(everything())} == {
        (0, SEEN.source_port, NEW_NODE.mark),
        (60009, 2, NEW_NODE.mark),
    }
