"""The packet, `trace` and the flow record of a connection that a node's rules stop agree, also on the reason."""

from __future__ import annotations

import asyncio
import json
from functools import partial

import pytest
from cluster_harness import has_sampling, settle
from tenant_lab import numbered_service

from tests.support import commands
from tests.support.labs import chart_lab
from tests.support.manifests import apply
from tests.support.scenarios.tenant_networks import APPS, network, network_class, tenant
from tests.support.traffic import DUAL_STACK, ask, server
from tests.support.waiting import until

pytestmark = [
    pytest.mark.features,
    pytest.mark.timeout(300),
    pytest.mark.skipif(not has_sampling(), reason="this OVN has no sampling: use tools/with-image-programs"),
]

OUTSIDE = "203.0.113.10"
CHOSEN = APPS | {"cidr": "192.168.10.0/24,fd00:192:168:10::/112"}
CLOSED = "is a part of the cluster, which is closed to"
CONNECTIONS = {
    ("open/app", OUTSIDE, 80, "tcp"): "",
    ("closed/app", OUTSIDE, 80, "tcp"): "has no natOutgoing",
    ("open/app", "172.30.0.102", 7000, "udp"): CLOSED,
    ("open/app", "fd00:10:16::77", 80, "tcp"): CLOSED,
    ("open/app", "10.96.0.21", 80, "tcp"): "in its annotation ovnbridge.io/namespaces",
    ("default/app", "10.96.0.22", 80, "tcp"): "in its annotation ovnbridge.io/namespaces",
}
"""The words of the reason, or "" for a connection that works. The two tenants have the same addresses."""


async def test_the_packet_the_trace_and_the_record_agree():
    async with chart_lab(nodes=2, network=DUAL_STACK, controller_args=["--flow-records=all"]) as lab:
        standard = network_class(
            allowedCIDRs=["192.168.0.0/16", "fd00:192:168::/48"], egressModes=["Node"], externalSubnet=None
        )
        await apply(lab, standard, tenant("open"), tenant("closed"))
        await apply(lab, network("open/main", CHOSEN, egress="Node"), network("closed/main", CHOSEN))
        await apply(lab, *(server(f"{space}/app", "node1") for space in ("open", "closed", "default")))
        selector = {"name": "app"}
        await apply(
            lab,
            numbered_service("default/web", 21, selector=selector),
            numbered_service("open/web", 22, selector=selector),
        )
        await lab.wait_pods()
        await settle(lab)

        async def record_of(client, host, port, protocol):
            options = ("--pod", client, "--address", host, "--protocol", protocol, "--port", str(port))
            done = await commands.command(lab, "flows", "--output=json", "--direction=egress", *options)
            return {(flow["verdict"], flow["explanation"]) for flow in map(json.loads, done.stdout.splitlines())}

        answers = await asyncio.gather(*(ask(lab, *connection) for connection in CONNECTIONS))
        for answer, (connection, words) in zip(answers, CONNECTIONS.items(), strict=True):
            client, host, port, protocol = connection
            assert bool(answer) == (not words), connection
            ((verdict, explanation),) = await until(partial(record_of, *connection), f"a record of {connection}")
            traced = (await commands.command(lab, "trace", client, host, protocol, str(port))).stdout
            assert verdict == ("dropped" if words else "allowed"), connection
            assert (words in explanation, words in traced, "DROPPED" in traced) == (True, True, bool(words)), traced
