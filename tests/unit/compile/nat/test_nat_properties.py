"""Random edits of EIPs, rules, pods and gateways, with the invariants that must hold after each."""

from __future__ import annotations

from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.cluster import key_of, pod, subnet, vpc
from tests.support.scenarios.nat import config, custom, dnat, eip, fip, snat, tenant

names, eips = st.sampled_from("ab"), st.sampled_from(["e0", "e1", "blue-external", "absent"])
targets = st.sampled_from(["web.app", "db.app", "red.app", "p0.app", "absent.app"])
hosts = st.sampled_from(["172.16.0.20", "172.16.0.21", "172.16.0.100"])
objects = st.one_of(
    st.builds(lambda n, address: eip(f"e{n}", 20 + address), st.integers(0, 1), st.integers(0, 1)),
    st.builds(fip, names, eips, targets, type=st.sampled_from(["", "centralized"])),
    st.builds(dnat, names, eips, st.sampled_from([80, 81, 0]), targets),
    st.builds(snat, names, eips, vpcSubnet=st.sampled_from(["inside", "red-net", "ovn-default"])),
    st.builds(
        lambda on, where: custom(
            "RouterLBRule", "a", vpc=where, ovnEip=on, endpoints=["10.70.0.11"], ports=[{"port": 80}]
        ),
        eips,
        st.sampled_from(["blue", "red"]),
    ),
    st.builds(
        lambda n, kind, host: pod(f"app/p{n}", "n-1", **{kind: host}),
        st.integers(0, 1),
        st.sampled_from(["eip", "snat"]),
        hosts,
    ),
    st.builds(config, type=st.sampled_from(["distributed", "centralized", "wrong"])),
    st.builds(vpc, st.sampled_from(["blue", "red"]), enableExternal=st.booleans()),
)


@pytest.mark.exhaustive
@given(st.lists(st.tuples(objects, st.integers(0, 4)), min_size=8, max_size=20))
def test_an_address_has_one_owner_and_a_restart_writes_nothing(edits):
    red = (vpc("red", enableExternal=True), subnet("red-net", vpc="red", cidrBlock="10.70.0.0/24"))
    cluster = tenant(*red, pod("app/red", "n-1", logical_switch="red-net"), eip("e0", 20), config())
    for obj, roll in edits:
        if roll == 0 and obj["kind"] != "Vpc":
            cluster.delete(*key_of(obj))
        elif obj["kind"] == "Pod" and key_of(obj) in cluster.api.objects:
            cluster.api.patch(*key_of(obj), {"metadata": obj["metadata"]})
        else:
            cluster.apply(obj)
        cluster.run()
        assert cluster.engine.desired.clashes() == []
        snapshot = cluster.memory.snapshot()
        nat = [key for table, key in snapshot if table == "NAT"]
        routers = {key[1]: dict(row[0])["load_balancer"] for key, row in snapshot.items() if key[0] == "Logical_Router"}
        vips = [
            (router, vip)
            for router, balancers in routers.items()
            for balancer in balancers
            for vip in dict(dict(snapshot[balancer][0])["vips"])
        ]
        users = {(key[0], key[2]) for key in nat} | {
            (router, vip.rpartition(":")[0].strip("[]")) for router, vip in vips
        }
        assert max(Counter(address for _, address in users).values(), default=1) == 1, "one VPC for an address"
        assert max(Counter(key[2] for key in nat if key[1] != "snat").values(), default=1) == 1, "one floating IP"
        assert len(vips) == len(set(vips)), "one rule for a port"
    cluster.written.clear()
    cluster.start()
    assert (cluster.run(), cluster.written) == ([], [])
