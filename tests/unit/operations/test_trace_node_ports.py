"""`trace` to a node port with `externalTrafficPolicy: Local` on a node without endpoints."""

from __future__ import annotations

import functools

from ovnbridge.operations.tracing import command, ovn_trace
from ovnbridge.ovsdb.transport import TlsFiles
from tests.support.cluster import pod
from tests.support.scenarios.services import READY, endpoints, service
from tests.support.trace import cluster_of, needs_ovn, northd

pytestmark = needs_ovn


def test_a_remote_pod_is_told_that_kube_proxy_would_serve_it():
    ports = [{"name": "http", "port": 80, "nodePort": 30080, "protocol": "TCP"}]
    on_second_node = endpoints("web-1", ("10.16.0.9", READY))
    on_second_node["endpoints"][0]["nodeName"] = "n-2"
    with northd() as ovn:
        cluster = cluster_of(
            ovn,
            service(type="NodePort", externalTrafficPolicy="Local", ports=ports),
            on_second_node,
            pod("app/web", "n-2", ip_address="10.16.0.9"),
            pod("app/remote", "n-2"),
        )
        ovn.sync()
        run = functools.partial(ovn_trace.run, [ovn.southbound_remote], TlsFiles("", "", ""))
        result = command.trace(cluster.state, command.parse("app/remote", "192.168.0.11", ["tcp", "30080"]), run)
    output = "\n".join(result.lines(result.value))
    assert "no endpoint on this node" in output
    assert "kube-proxy leads a pod" in output
