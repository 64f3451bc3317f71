"""After a migration, each node has the entry that it would have made had the machine always run on the target."""

from __future__ import annotations

import pytest

from ovnbridge.node.compile.access import marks
from ovnbridge.node.compile.access.marks import Way
from ovnbridge.node.compile.machines import ENDED, Alias, Guest
from ovnbridge.node.handover import host_entries
from ovnbridge.node.linux.conntrack import Ends
from ovnbridge.node.linux.host_conntrack import HostEntry

LINK, TWINS_LINK, TARGETS_LINK = (Way(marks.LINK, number) for number in (7, 8, 9))
TO_SOURCE, TO_TARGET = Way(marks.NODE, 2), Way(marks.NODE, 3)
ALIAS = Alias("tcp", "250.96.0.5", 2222)
IN_VPC = Guest(
    address="10.128.0.2",
    link=LINK,
    has_gateway_here=True,
    join="100.64.0.2",
    aliases={("tcp", 22): ALIAS},
    following=frozenset({"172.30.0.201"}),
    this_node=frozenset({"172.30.0.101", "100.64.0.2"}),
    nodes=frozenset({"172.30.0.101", "172.30.0.102"}),
    default_vpc=("10.16.0.0/16", "100.64.0.0/16", "fd00::/16"),
)
ARRIVED = IN_VPC._replace(link=TARGETS_LINK, join="100.64.0.3")
PLAIN = IN_VPC._replace(address="10.16.0.9", link=None, aliases={})
CENTRALIZED = PLAIN._replace(has_gateway_here=False)
FORWARDED = "100.65.0.3:5000 10.128.0.2:22"


def ends(text):
    (source, source_port), (destination, port) = (one.split(":") for one in text.split())
    return Ends(source, int(source_port), destination, int(port))


def entry(original, translated=None, mark=0, zone=0, protocol="tcp", **state):
    return HostEntry(protocol, ends(original), ends(translated or original), mark, zone, **state)


def reset(packet, zone=0):
    return entry(packet, mark=ENDED, zone=zone, is_closed=True)


def migrated(guest, found, clients=()):
    """Return the entries of the source and of the target, or None if nothing changes."""
    target = ARRIVED if guest.link else guest
    for move in host_entries.moves(guest, [found]):
        on_source = found if move.on_source == found else host_entries.on_source(move, TO_TARGET)
        return on_source, move.on_target and host_entries.on_target(target, move.on_target, clients)
    return None


@pytest.mark.parametrize(("zone", "bits"), [(0, 0), (TWINS_LINK.zone, marks.TO_ENDPOINT | marks.MAY_LEAVE)])
def test_a_connection_that_entered_on_the_source_is_handed_over_and_the_guest_sees_no_change(zone, bits):
    dialled = "203.0.113.9:40000 172.30.0.101:30022"
    handed_over = "100.64.0.2:5000 250.96.0.5:2222"
    assert migrated(IN_VPC, entry(dialled, FORWARDED, LINK.mark | bits, zone)) == (
        entry(dialled, handed_over, TO_TARGET.mark | bits, zone),
        entry(handed_over, FORWARDED, TARGETS_LINK.mark),
    )


def test_a_port_without_a_service_gets_an_alias_of_the_machines_address():
    on_source, on_target = migrated(
        IN_VPC._replace(aliases={}), entry("10.16.0.4:1 10.96.0.5:22", FORWARDED, LINK.mark)
    )
    assert on_source.translated == on_target.original == ends("100.64.0.2:5000 250.128.0.2:22")


def test_a_connection_of_another_node_is_copied_and_relayed():
    handed_over = "100.64.0.4:6000 250.96.0.5:2222"
    assert migrated(IN_VPC, entry(handed_over, FORWARDED, LINK.mark)) == (
        entry(handed_over, mark=TO_TARGET.mark),
        entry(handed_over, FORWARDED, TARGETS_LINK.mark),
    )


def test_the_target_joins_its_own_entry_with_the_copy_which_passes_nothing_before():
    handed_over = "100.64.0.3:6000 250.96.0.5:2222"
    _, copy = migrated(IN_VPC, entry(handed_over, FORWARDED, LINK.mark), clients={"100.64.0.3"})
    assert copy == entry(handed_over, FORWARDED)
    own = entry("10.128.1.2:1 10.96.0.5:22", handed_over, TO_SOURCE.mark | marks.MAY_LEAVE, TWINS_LINK.zone)
    others = [copy._replace(mark=TARGETS_LINK.mark, original=ends("1.1.1.1:1 2.2.2.2:2")), reset(FORWARDED)]
    assert host_entries.waiting([copy, *others]) == [copy]
    joined = own._replace(translated=ends(FORWARDED), mark=TARGETS_LINK.mark | marks.MAY_LEAVE)
    assert host_entries.followed(own, TARGETS_LINK, {("tcp", copy.original): copy}) == joined
    assert host_entries.followed(own, TARGETS_LINK, {("udp", copy.original): copy}) is None


def test_a_third_node_changes_only_the_way():
    own = entry("10.16.0.4:1 10.96.0.5:22", "10.16.0.4:1 250.96.0.5:2222", TO_SOURCE.mark | marks.OF_PLATFORM)
    assert host_entries.followed(own, TO_TARGET, {}) == own._replace(mark=TO_TARGET.mark | marks.OF_PLATFORM)


@pytest.mark.parametrize(("aliases", "alias"), [(IN_VPC.aliases, "250.96.0.5:2222"), ({}, "250.96.0.6:22")])
def test_a_platform_keeps_its_address_and_stays_subject_to_its_grant(aliases, alias):
    seen = "10.16.0.4:1 10.128.0.2:22"
    direct = entry(seen, mark=LINK.mark | marks.OF_PLATFORM)
    assert migrated(IN_VPC, direct, clients={"10.16.0.4"}) == (
        direct,
        entry(seen, mark=TARGETS_LINK.mark | marks.OF_PLATFORM),
    )
    dialled = "10.16.0.4:1 10.96.0.6:22"
    assert migrated(IN_VPC._replace(aliases=aliases), entry(dialled, seen, LINK.mark | marks.OF_PLATFORM)) == (
        entry(dialled, f"10.16.0.4:1 {alias}", TO_TARGET.mark | marks.OF_PLATFORM),
        entry(f"10.16.0.4:1 {alias}", seen, TARGETS_LINK.mark | marks.OF_PLATFORM),
    )


def test_a_platforms_direct_connection_is_copied_also_if_conntrack_has_changed_its_port():
    """It does so if the client has used the same port for the machine's cluster IP."""
    found = entry("10.16.0.4:1 10.128.0.2:22", "10.16.0.4:2 10.128.0.2:22", LINK.mark | marks.OF_PLATFORM)
    copy = found._replace(mark=TARGETS_LINK.mark | marks.OF_PLATFORM)
    assert migrated(IN_VPC, found, clients={"10.16.0.4"}) == (found, copy)


def test_the_nodes_own_connection_is_no_platforms_on_the_target():
    own = entry("100.64.0.2:1 10.128.0.2:22", "100.65.0.2:1 10.128.0.2:22", LINK.mark | marks.OF_PLATFORM)
    assert migrated(IN_VPC, own)[1].mark == TARGETS_LINK.mark


@pytest.mark.parametrize("protocol", ["tcp", "udp"])
@pytest.mark.parametrize(("guest", "before", "after"), [(IN_VPC, LINK.mark, TARGETS_LINK.mark), (PLAIN, 0, 0)])
def test_an_address_that_follows_the_machine_is_translated_on_both_nodes(guest, before, after, protocol):
    found = entry("203.0.113.9:1 172.30.0.201:22", f"203.0.113.9:1 {guest.address}:22", before, protocol=protocol)
    assert migrated(guest, found) == (found, found._replace(mark=after))


@pytest.mark.parametrize(("client", "zone"), [("10.16.0.4", 0), ("172.30.0.102", 0), ("192.168.0.4", TWINS_LINK.zone)])
def test_a_client_inside_the_cluster_does_not_follow(client, zone):
    on_source, _ = migrated(IN_VPC, entry(f"{client}:1 172.30.0.201:22", FORWARDED, LINK.mark, zone))
    assert on_source.mark == TO_TARGET.mark


@pytest.mark.parametrize(("guest", "mark", "zone"), [(IN_VPC, LINK.mark, TARGETS_LINK.zone), (PLAIN, 0, 0)])
def test_a_client_that_is_seen_at_the_sources_own_port_is_reset_on_both_nodes(guest, mark, zone):
    dialled = "203.0.113.9:1 172.30.0.101:30022"
    found = entry(dialled, f"203.0.113.9:1 {guest.address}:22", mark)
    assert migrated(guest, found) == (reset(dialled), reset(f"{guest.address}:22 203.0.113.9:1", zone))
    assert migrated(guest, found._replace(protocol="udp")) == (None, None)


@pytest.mark.parametrize(("guest", "before", "after"), [(IN_VPC, LINK.zone, TARGETS_LINK.zone), (PLAIN, 0, 0)])
def test_the_guests_tcp_connection_from_the_sources_address_is_reset_on_both_nodes(guest, before, after):
    sent = f"{guest.address}:1 203.0.113.9:443"
    found = entry(sent, "172.30.0.101:2 203.0.113.9:443", zone=before)
    assert migrated(guest, found) == (reset("203.0.113.9:443 172.30.0.101:2"), reset(sent, after))
    assert migrated(guest, found._replace(protocol="udp")) is None
    assert migrated(guest, found._replace(is_closed=True)) is None
    assert migrated(guest, reset(sent, before)) == (None, reset(sent, after))
    assert migrated(guest, reset(sent, TWINS_LINK.zone)) is None


@pytest.mark.parametrize(
    ("guest", "found"),
    [
        (IN_VPC, entry("203.0.113.9:1 172.30.0.101:30022", FORWARDED, LINK.mark, is_answered=False)),
        (CENTRALIZED, entry("203.0.113.9:1 172.30.0.201:22", "100.64.0.2:2 10.16.0.9:22")),
    ],
    ids=["unanswered", "follows, but has the source's address"],
)
def test_an_entry_that_would_mislead_the_next_packet_is_deleted(guest, found):
    assert migrated(guest, found) == (None, None)


@pytest.mark.parametrize(
    ("guest", "found"),
    [
        (IN_VPC, entry("203.0.113.9:1 172.30.0.101:30022", FORWARDED, TWINS_LINK.mark)),
        (IN_VPC, entry("203.0.113.9:1 172.30.0.201:22", "203.0.113.9:1 10.128.0.2:22")),
        (IN_VPC, entry("10.128.0.2:1 203.0.113.9:443", "172.30.0.101:2 203.0.113.9:443", zone=TWINS_LINK.zone)),
        (IN_VPC, entry("203.0.113.9:1 172.30.0.101:30022", "100.65.0.3:5000 10.128.0.3:22", LINK.mark)),
        (IN_VPC, entry("203.0.113.9:1 172.30.0.101:30022", FORWARDED, LINK.mark, is_closed=True)),
        (PLAIN, entry("203.0.113.9:1 172.30.0.201:22", "203.0.113.9:1 10.16.0.9:22", LINK.mark)),
        (PLAIN, entry("203.0.113.9:1 172.30.0.101:30022", "100.64.0.2:2 10.16.0.9:22")),
        (PLAIN, entry("172.30.0.101:1 172.30.0.101:30022", "172.30.0.101:1 10.16.0.9:22")),
        (PLAIN, entry("203.0.113.9:1 10.16.0.9:22")),
        (PLAIN, entry("10.16.0.9:1 172.30.0.102:6443")),
        (PLAIN, entry("10.16.0.9:1 172.30.0.101:30080", "100.64.0.2:2 10.16.0.4:80")),
        (CENTRALIZED, entry("10.16.0.9:1 203.0.113.9:443", "172.30.0.101:2 203.0.113.9:443")),
        (CENTRALIZED, entry("203.0.113.9:1 172.30.0.101:30022", "203.0.113.9:1 10.16.0.9:22")),
    ],
)
def test_what_is_anothers_or_still_works_stays(guest, found):
    assert migrated(guest, found) is None


def test_the_target_takes_no_way_no_zone_and_no_entry_of_another_pod():
    offered = entry("203.0.113.9:1 172.30.0.201:22", FORWARDED, 0xFFFFFFFF, TWINS_LINK.zone)
    bits = marks.KEEPS_SOURCE | marks.OF_PLATFORM
    assert host_entries.on_target(ARRIVED, offered, ()) == offered._replace(mark=TARGETS_LINK.mark | bits, zone=0)
    neighbour = ARRIVED._replace(address="10.128.0.3")
    assert host_entries.on_target(neighbour, offered, ()) is None
    assert host_entries.on_target(neighbour, reset("10.128.0.2:1 203.0.113.9:443"), ()) is None


def test_without_a_way_to_the_target_the_source_keeps_no_entry():
    (move,) = host_entries.moves(IN_VPC, [entry("203.0.113.9:1 172.30.0.101:30022", FORWARDED, LINK.mark)])
    assert host_entries.on_source(move, None) is None


def test_the_source_sends_a_segment_only_to_a_client_that_its_own_routes_reach():
    direct = "203.0.113.9:40000 10.128.0.2:22"
    outside = entry("203.0.113.9:40000 172.30.0.101:30022", direct, LINK.mark)
    of_another_vpc = outside._replace(zone=TWINS_LINK.zone)
    to_a_server = entry("10.128.0.2:1 10.96.0.7:80", "100.65.0.3:1 10.129.0.4:80", zone=LINK.zone)
    handed_over = entry("203.0.113.9:40001 172.30.0.101:30022", FORWARDED, LINK.mark)
    moves = list(host_entries.moves(IN_VPC, [outside, of_another_vpc, to_a_server, handed_over]))
    assert [move.on_source.is_closed for move in moves] == [True, True, True, False]
    assert list(host_entries.ended_clients(moves)) == [reset("203.0.113.9:40000 172.30.0.101:30022")]


def test_another_programs_mark_names_no_way():
    dialled = entry("203.0.113.9:1 172.30.0.201:22", "203.0.113.9:1 10.16.0.9:22", mark=0x10000)
    assert migrated(PLAIN, dialled) == (dialled, dialled._replace(mark=0))


def test_a_connection_that_the_guest_has_closed_needs_no_reset():
    assert (
        migrated(IN_VPC, entry("10.128.0.2:1 203.0.113.9:80", mark=marks.MAY_LEAVE, zone=LINK.zone, is_closed=True))
        is None
    )


def test_a_tenants_connection_to_its_old_node_is_reset():
    on_source, on_target = migrated(
        IN_VPC, entry("10.128.0.2:1 172.30.0.101:30080", "100.65.0.3:1 10.128.0.7:80", zone=LINK.zone)
    )
    assert (on_source.is_closed, on_target.is_closed) == (True, True)


def test_tcp_does_not_take_the_alias_of_the_udp_port_with_its_number():
    guest = IN_VPC._replace(udp_aliases={("10.96.0.5", 22): Alias("udp", "250.96.0.5", 3333)})
    on_source, _ = migrated(guest, entry("10.16.0.4:1 10.96.0.5:22", FORWARDED, LINK.mark))
    assert host_entries.alias_of(on_source) == ALIAS
