"""Packets between pods pass connection tracking once, and load balancers work as with two passes."""

from __future__ import annotations

import re

import pytest
import pytest_asyncio

from tests.support.labs import chart_lab
from tests.support.manifests import apply, custom_resource
from tests.support.traffic import (
    DUAL_STACK,
    ECHO_PORT,
    FAMILIES,
    PATIENCE,
    expect,
    open_connection,
    output,
    server,
    wait_for_rows,
)

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.features]

CLIENT = ("10.16.0.10", "fd00:10:16::10")
SERVER = ("10.16.0.20", "fd00:10:16::20")
CLUSTER_IPS = ("10.96.0.80", "fd00:10:96::80")
PORTS = [{"name": "http", "port": 80}, {"name": "echo", "port": ECHO_PORT}]
CLIENT_PORT = "external_ids:iface-id=client.default"
STATELESS = ("ACL", "action=allow-stateless")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab():
    async with chart_lab(nodes=1, network=DUAL_STACK) as lab:
        spec = {"selector": {"name": "server"}, "ports": PORTS, "ipFamilyPolicy": "RequireDualStack"}
        spec |= {"clusterIP": CLUSTER_IPS[0], "clusterIPs": CLUSTER_IPS}
        await apply(lab, {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "server"}, "spec": spec})
        await apply(lab, server("client", "node1", "", CLIENT), server("server", "node1", "", SERVER))
        await lab.wait_pods("default", PATIENCE)
        await wait_for_rows(lab, *STATELESS)
        yield lab


async def passes_of_a_request(lab):
    """Count the conntrack actions in the datapath's flows for the client's echo requests."""
    await lab.appctl("node1", "ovs-vswitchd", "revalidator/purge")
    assert " 0% packet loss" in await output(lab, "client", "ping", "-qc2", "-i0.2", SERVER[0])
    flows = await lab.appctl("node1", "ovs-vswitchd", "dpctl/dump-flows", "--names")
    interface = await lab.vsctl("node1", "--bare", "--columns=name", "find", "Interface", CLIENT_PORT)
    of_client = [flow for flow in flows.splitlines() if f"in_port({interface.strip()})" in flow]
    return len({zone for flow in of_client for zone in re.findall(r"ct\(zone=(\d+)", flow)})


async def test_a_vip_in_the_subnet_brings_the_first_pass_back_and_ends_no_connection(lab):
    assert await passes_of_a_request(lab) == 1
    vip = "10.16.0.200"
    ports = [{"name": "http", "port": 80, "targetPort": 80, "protocol": "TCP"}]
    rule = custom_resource(
        "SwitchLBRule", "inside", vip=vip, namespace="default", selector=["name:server"], ports=ports
    )
    async with (
        open_connection(lab, "client", SERVER[0]) as direct,
        open_connection(lab, "client", CLUSTER_IPS[0]) as balanced,
    ):
        await apply(lab, rule)
        await expect(lab, "client", vip, ["server", CLIENT[0]])
        assert await passes_of_a_request(lab) == 2
        assert [await direct(PATIENCE), await balanced(PATIENCE)] == [True, True]
        await lab.kubectl("delete", "SwitchLBRule", "inside")
        await wait_for_rows(lab, *STATELESS, 'match="ip4.dst == {10.16.0.0/16}"')
        assert [await direct(PATIENCE), await balanced(PATIENCE)] == [True, True]


@FAMILIES
async def test_a_backend_answers_for_its_service_also_to_itself(lab, family):
    await expect(lab, "client", CLUSTER_IPS[family], ["server", CLIENT[family]])
    await expect(lab, "server", CLUSTER_IPS[family], ["server", CLUSTER_IPS[family]])
