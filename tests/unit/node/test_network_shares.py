"""The arithmetic behind a VPC's limits and totals."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ovnbridge.model.network_limits import Limits, LimitsRecord, parsed, record_in
from ovnbridge.node.compile.networks import LocalPort, Network
from ovnbridge.node.networks import openflow, upcalls, zones
from ovnbridge.node.networks.totals import NO_TOTAL, Reading, Series, Totals

SENT = Series("shop", "bytes", "egress", "external")


@pytest.mark.parametrize(("given_limit", "entries"), [("10%", 26214), ("0%", 0), ("100%", 262144), (500, 500), (0, 0)])
def test_a_percentage_is_of_the_nodes_table(given_limit, entries):
    assert Limits(connections=given_limit).entries(262144) == entries


@pytest.mark.parametrize("text", ["", "{}", '{"limits": {"connections": "1 drop"}}', '{"limits": {"upcalls": -1}}'])
def test_a_damaged_record_reaches_no_rule(text):
    assert record_in(text) is None


def test_an_annotation_changes_only_the_limits_that_it_names_and_reaches_the_agent():
    given_limits = Limits(source_ports=7)
    assert parsed("default", given_limits) == parsed("", given_limits) == given_limits
    changed = parsed("connections = 5%, upcalls=0, ", given_limits)
    assert changed == Limits(connections="5%", source_ports=7, upcalls=0)
    assert record_in(LimitsRecord(changed, "uid").encoded()) == LimitsRecord(changed, "uid")


@given(
    st.integers(1, 10**6),
    st.dictionaries(st.integers(1, 99), st.tuples(st.sampled_from([1, 4]), st.integers(0, 9999)), min_size=1),
)
def test_the_zones_together_never_get_more_than_the_vpc_and_keep_what_they_have(limit, drawn):
    weights, entries = ({zone: pair[column] for zone, pair in drawn.items()} for column in (0, 1))
    parts = zones.divided(limit, weights, entries)
    assert parts.keys() == weights.keys()
    assert min(parts.values()) >= 1
    assert limit - len(parts) <= sum(parts.values()) <= limit + len(parts)
    if sum(entries.values()) <= limit:
        assert all(parts[zone] >= entries[zone] for zone in parts)


def test_one_busy_pod_among_fifty_soon_gets_nearly_all():
    weights, entries = dict.fromkeys(range(1, 51), 4), {}
    for _ in range(10):
        entries[1] = zones.divided(26000, weights, entries)[1]
    assert entries[1] > 0.95 * 26000


def test_a_vpc_has_the_zones_of_its_own_ports_and_datapaths():
    names = {
        "web.shop": 1,
        "web.blog": 2,
        "shop_dnat": 3,
        "shop_snat": 0,
        "apps_snat": 4,
        "cluster_access.shop": 5,
        "blog_dnat": 6,
        "cluster_access.shop_snat": 8,
    }
    numbers = zones.numbers({f"ct-zone-{name}": str(zone) for name, zone in names.items()} | {"other": "7"})
    found = zones.of_network(Network("shop", ("apps",), None, Limits()), [LocalPort("a_h", "web.shop")], numbers)
    assert found == {1: 4, 3: 1, 4: 1, 5: 1, 8: 1}


SHOWN = """system@ovs-system:
  lookups: hit:900 missed:{missed} lost:0
  port 1: a_h
    RX packets:1 errors:0 dropped:0 overruns:0 frame:0
    UPCALL packets:{a} errors:{errors}
  port 2: b_h
    RX packets:1 errors:0 dropped:0 overruns:0 frame:0
    UPCALL packets:{b} errors:{errors}
"""


def test_upcalls_count_by_link_or_on_an_older_kernel_for_the_whole_node():
    before = upcalls.parse(SHOWN.format(missed=10, a=1, b=9, errors=0))
    now = upcalls.parse(SHOWN.format(missed=510, a=4, b=500, errors=2))
    assert [upcalls.since(links, before, now) for links in (["a_h"], ["a_h", "b_h", "new_h"])] == [5, 498]
    before, now = (upcalls.parse(SHOWN.format(missed=missed, a="?", b="?", errors="?")) for missed in (10, 510))
    assert upcalls.since(["a_h"], before, now) == 500


def test_a_total_only_grows_while_its_sources_vanish_restart_or_count_for_nothing(tmp_path):
    rounds = [
        ([("a", SENT, 70), ("b", SENT, 30)], 100),
        ([("b", SENT, 35)], 105),
        ([("a", SENT, 2), ("b", SENT, 35)], 107),
        ([("a", SENT, 2), ("b", SENT, 3)], 110),
        ([("a", NO_TOTAL, 9), ("b", SENT, 3)], 110),
        ([("a", SENT, 10), ("b", SENT, 3)], 111),
    ]
    for readings, expected in rounds:
        totals = Totals(tmp_path / "usage.json")
        has_grown = totals.values != {SENT: expected}
        assert totals.add(Reading(*one) for one in readings) == ({SENT} if has_grown else set())
        totals.save(lambda _: True)
        assert totals.values == {SENT: expected}
    totals.save(lambda vpc: vpc != "shop")
    assert Totals(tmp_path / "usage.json").values == {}


def test_a_damaged_file_starts_the_totals_afresh(tmp_path):
    (tmp_path / "usage.json").write_text('{"totals": [1')
    assert Totals(tmp_path / "usage.json").values == {}


def test_a_flows_bytes_count_without_the_ethernet_header():
    """Open vSwitch counts whole frames, so three pings of 84 bytes are 294."""
    dump = " cookie=0x1, table=65, n_packets=3, n_bytes=294, priority=100,reg15=0x1,metadata=0x2 actions=output:3"
    (crossing,) = openflow.parse_crossings(dump, "", {})
    assert (crossing.packets, crossing.bytes) == (3, 3 * 84)
