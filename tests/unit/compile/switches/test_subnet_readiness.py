"""A client that waits for a Subnet's Ready condition finds a complete status."""

from __future__ import annotations

import pytest

from tests.support.cluster import conditions, node, settled, subnet, underlay


@pytest.mark.parametrize(
    ("spec", "field"),
    [
        ({"vlan": "v", "u2oInterconnection": True}, "u2oInterconnectionIP"),
        ({"enableMulticastSnoop": True}, "mcastQuerierIP"),
    ],
)
def test_every_status_that_is_ready_has_the_subnets_own_address(spec, field):
    cluster = settled(node("n-1", "192.168.0.11"), *underlay())
    statuses = []
    store = cluster.api._store

    def record(kind, key, obj):
        store(kind, key, obj)
        if (kind, key) == ("Subnet", "s") and conditions(cluster, "s").get("Ready", ("",))[0] == "True":
            statuses.append(obj["status"])

    cluster.api._store = record
    cluster.apply(subnet("s", cidrBlock="10.20.0.0/24", **spec)).run()
    assert statuses
    assert all(status.get(field) for status in statuses)
