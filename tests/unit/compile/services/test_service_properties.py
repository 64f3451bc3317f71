"""After any edits of Services, slices, rules and what they depend on, the rows are those of a fresh start."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ovnbridge.compile.options import Options
from tests.support import worlds
from tests.support.cluster import Cluster, Json, ip, pod, subnet
from tests.support.memory import MemoryDatabase
from tests.support.scenarios.edits import edit, everything
from tests.support.worlds import Edit, filled, maybe

SPACES, NAMES = ("a", "a", "a", "b"), ("web", "web", "slr-r1")
ADDRESSES = ("10.96.0.1", "10.96.0.2", "fd96::1")
_PORTS = (
    {"name": "a", "port": 80, "protocol": "TCP"},
    {"name": "b", "port": 53, "protocol": "UDP"},
    {"name": "a", "port": 80, "protocol": "SCTP"},
)
_CONDITIONS = ({}, {"ready": False}, {"ready": False, "serving": True, "terminating": True})

services = st.builds(
    lambda name, space, spec, ips, outer: {
        "kind": "Service",
        "metadata": {"name": name, "namespace": space},
        "spec": {**spec, "clusterIPs": ips or ["None"], "clusterIP": (ips or ["None"])[0]},
        "status": {"loadBalancer": {"ingress": [{"ip": ip} for ip in outer]}},
    },
    st.sampled_from(NAMES),
    st.sampled_from(SPACES),
    filled(
        type=st.sampled_from([None, "NodePort", "LoadBalancer"]),
        ports=st.lists(st.sampled_from(_PORTS), min_size=1, max_size=3, unique_by=lambda port: port["protocol"]),
        sessionAffinity=st.sampled_from([None, "ClientIP"]),
        externalIPs=maybe(st.just(["192.0.2.1"])),
        externalTrafficPolicy=st.sampled_from([None, "Local"]),
        internalTrafficPolicy=st.sampled_from([None, "Local"]),
        trafficDistribution=st.sampled_from([None, None, "PreferClose"]),
        loadBalancerClass=st.sampled_from([None, None, "theirs"]),
    ),
    st.sampled_from([*((address,) for address in ADDRESSES), ADDRESSES[1:], ()]).map(list),
    st.lists(st.sampled_from(["192.0.2.2", "2001:db8::2"]), unique=True),
)


def _slice(number: int, space: str, owner: str, family: str, found: list[Any], ports: list[Any]) -> Json:
    address = {"IPv4": "10.21.0.{}", "IPv6": "fd21::{}"}[family]
    endpoints = [
        {
            "addresses": [address.format(host)],
            "conditions": conditions,
            "nodeName": "n-1",
            **({"targetRef": {"kind": "Pod", "namespace": space, "name": pod}} if pod else {}),
        }
        for host, conditions, pod in found
    ]
    meta = {"name": f"slice-{number}", "namespace": space, "labels": {"kubernetes.io/service-name": owner}}
    return {
        "kind": "EndpointSlice",
        "metadata": meta,
        "addressType": family,
        "endpoints": endpoints,
        "ports": [{**port, "port": 8000 + port["port"]} for port in ports],
    }


_backends = st.tuples(st.integers(2, 9), st.sampled_from(_CONDITIONS), st.sampled_from(["", "p0", "p1"]))
slices = st.builds(
    _slice,
    st.integers(0, 2),
    st.sampled_from(SPACES),
    st.sampled_from(NAMES),
    st.sampled_from(["IPv4", "IPv4", "IPv6"]),
    st.lists(_backends, min_size=1, max_size=3),
    st.lists(st.sampled_from(_PORTS), min_size=1, max_size=3),
)
rules = st.builds(
    lambda space, vip, endpoints, ports: {
        "kind": "SwitchLBRule",
        "metadata": {"name": "r1"},
        "spec": {"namespace": space, "vip": vip, "endpoints": endpoints, "selector": ["a:b"], "ports": ports},
    },
    st.sampled_from(SPACES),
    st.sampled_from(["192.0.2.9", "10.21.0.200", "192.0.2.9,2001:db8::9", "nonsense"]),
    st.lists(st.sampled_from(["10.21.0.5", "10.21.0.6", "fd21::5"]), unique=True),
    st.lists(st.sampled_from(_PORTS), max_size=2),
)
_KEYS = (
    *(("Service", f"{space}/{name}") for space in worlds.NAMESPACES for name in NAMES),
    *(("EndpointSlice", f"{space}/slice-{number}") for space in worlds.NAMESPACES for number in range(3)),
    ("SwitchLBRule", "r1"),
)
_made = st.one_of(services, slices, rules).map(lambda obj: ("put", obj))
edits = st.one_of(_made, _made, _made, st.sampled_from(_KEYS).map(lambda key: ("delete", key)), worlds.edits(bad=False))
PLACES = (subnet("s1", cidrBlock="10.21.0.0/24,fd21::/112"), ip("a/p0", "s1", "10.21.0.2"), pod("a/p0", "n-1"))


@pytest.mark.exhaustive
@given(st.lists(edits, min_size=5, max_size=30), st.lists(edits, max_size=10))
def test_the_rows_are_those_of_a_fresh_start(first: list[Edit], then: list[Edit]) -> None:
    cluster = Cluster(options=Options(service_address_pool="s4")).apply(*worlds.BASE, *PLACES)
    for script in (first, then):
        edit(cluster, script)
        cluster.run()
        assert everything(cluster) == []
        assert cluster.engine.desired.snapshot() == cluster.engine.recompute().snapshot()
        assert cluster.engine.desired.clashes() == []
    fresh = Cluster(cluster.api, MemoryDatabase(), Options(service_address_pool="s4"))
    fresh.run()
    assert fresh.written == []
    assert balancers(fresh) == balancers(cluster)


def balancers(cluster: Cluster) -> dict[Any, Any]:
    """Rows of load balancers and their health checks."""
    rows = cluster.memory.snapshot().items()
    return {key: found for key, found in rows if key[0] in ("Load_Balancer", "Load_Balancer_Health_Check")}
