"""The tree of prefixes, against a search through all candidates with `ipaddress`."""

from __future__ import annotations

import ipaddress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ovnbridge.ipam.prefixes import PrefixTree


def prefixes(pool):
    """Prefixes inside a pool, beside it and around it."""
    outer = pool.supernet(1)
    lengths = st.integers(outer.prefixlen, outer.max_prefixlen)
    return st.builds(
        lambda offset, length: ipaddress.ip_network((outer[offset], length), strict=False),
        st.integers(0, outer.num_addresses - 1),
        lengths,
    )


@pytest.mark.parametrize("text", ["10.128.0.64/26", "fd00::40/122"])
@given(data=st.data())
def test_a_free_prefix_is_found_exactly_if_there_is_one(text, data):
    pool = ipaddress.ip_network(text)
    tree = PrefixTree()
    kept = data.draw(st.lists(prefixes(pool), max_size=6))
    removed = data.draw(st.lists(prefixes(pool) | st.sampled_from([pool, *kept]), max_size=4))
    for prefix in (*removed, *kept):
        tree.add(prefix)
    for prefix in removed:
        tree.remove(prefix)
    for length in range(pool.prefixlen, pool.max_prefixlen + 1):
        free = [one for one in pool.subnets(new_prefix=length) if not any(map(one.overlaps, kept))]
        assert tree.find(pool, length) in (free or [None])
    assert tree.used_percent(pool) == 100 * (pool.num_addresses - len(free)) // pool.num_addresses


def test_a_small_request_leaves_a_large_gap_whole():
    tree = PrefixTree()
    tree.add(ipaddress.ip_network("10.0.3.0/24"))
    assert str(tree.find(ipaddress.ip_network("10.0.0.0/22"), 25)) == "10.0.2.0/25"
