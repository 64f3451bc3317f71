"""`trace` reports SNAT only where a node applies it."""

from __future__ import annotations

import functools

import pytest

from ovnbridge.operations.tracing import command, ovn_trace
from ovnbridge.ovsdb.transport import TlsFiles
from tests.support.cluster import subnet
from tests.support.trace import at, cluster_of, needs_ovn, northd

pytestmark = needs_ovn
RULES = [
    {"action": "nat", "match": {"dstIPs": "198.51.100.7"}},
    {"action": "forward", "match": {"dstIPs": "192.0.2.0/24,198.51.100.0/24"}},
    {"action": "forward", "match": {"srcIPs": "10.70.0.6"}},
]


def endpoint(cluster, node, *subnets):
    metadata = {"name": cluster, "namespace": "submariner-operator"}
    spec = {"cluster_id": cluster, "hostname": node, "subnets": list(subnets)}
    return {"kind": "Endpoint", "metadata": metadata, "spec": spec}


@pytest.fixture(scope="module")
def trace():
    with northd() as ovn:
        cluster = cluster_of(
            ovn,
            subnet("shop", cidrBlock="10.70.0.0/24", natOutgoing=True, natOutgoingPolicyRules=RULES),
            at("client", "shop", "10.70.0.5"),
            at("routed", "shop", "10.70.0.6"),
            endpoint("west", "n-1", "100.64.0.0/16", "10.16.0.0/16", "10.70.0.0/24"),
            endpoint("east", "remote", "10.170.0.0/16"),
        )
        ovn.sync()
        run = functools.partial(ovn_trace.run, [ovn.southbound_remote], TlsFiles("", "", ""))

        def trace(source, target):
            result = command.trace(cluster.state, command.parse(source, target, ["tcp", "80"]), run)
            return "\n".join(result.lines(result.value))

        yield trace


@pytest.mark.parametrize(
    ("source", "target", "translated"),
    [
        pytest.param("app/client", "203.0.113.9", True, id="no rule matches"),
        pytest.param("app/client", "198.51.100.8", False, id="a forward rule has the destination"),
        pytest.param("app/client", "198.51.100.7", True, id="an earlier nat rule wins"),
        pytest.param("app/routed", "203.0.113.9", False, id="a forward rule has the source"),
        pytest.param("app/client", "10.170.0.1", False, id="another cluster"),
    ],
)
def test_the_source_changes_unless_an_exception_matches(trace, source, target, translated):
    output = trace(source, target)
    assert "DELIVERED" in output
    assert ("the source becomes" in output) is translated, output
