"""An open connection survives a migration. One that uses an address of the old node may end, with a reset."""

import asyncio
import contextlib
import socket

import pytest
import pytest_asyncio
from ovnbridge_lab.kubevirt import paths
from ovnbridge_lab.kubevirt.held import Result
from ovnbridge_lab.kubevirt.launcher import host_netns
from ovnbridge_lab.kubevirt.objects import install
from tenant_lab import external_network, patch

from ovnbridge.node.linux import netns
from tests.support.labs import chart_lab
from tests.support.manifests import apply
from tests.support.traffic import DUAL_STACK, SCALED_PATIENCE

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(SCALED_PATIENCE * 20), pytest.mark.features]

SOURCE_ADDRESS = {0x0800: slice(12, 16), 0x86DD: slice(8, 24)}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab():
    async with chart_lab(nodes=3, network=DUAL_STACK) as lab:
        await install(lab, restart=True)
        await paths.prepare(lab)
        yield lab


@contextlib.asynccontextmanager
async def senders_seen_in(path):
    async def listen(sniffer, source):
        while True:
            packet = await asyncio.get_running_loop().sock_recv(sniffer, 40)
            seen.add(socket.inet_ntop(socket.AF_INET if len(packet[source]) == 4 else socket.AF_INET6, packet[source]))

    seen = set()
    with contextlib.ExitStack() as stack:
        for kind, source in SOURCE_ADDRESS.items():
            with netns.entered(path):
                sniffer = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK, socket.htons(kind))
            stack.callback(asyncio.create_task(listen(stack.enter_context(sniffer), source)).cancel)
        yield seen


async def reported_late(phase):
    if phase == "Resumed":
        await asyncio.sleep(1)


@pytest.mark.parametrize("space", paths.NAMESPACES.values())
async def test_each_path_survives_or_is_reset_and_hides_the_machines_address(lab, space):
    async with senders_seen_in(await host_netns(lab, "outside")) as seen, paths.machine_in(lab, space) as machine:
        tallies = await paths.migrate_with_connections(lab, machine, 2, reported_late)
        own = machine.launcher.annotation("ip_address").split(",")
    expected = {name: {Result.RESET if tally.uses_source else Result.SURVIVED} for name, tally in tallies.items()}
    wrong = {name: tally.not_survived for name, tally in tallies.items() if set(tally.results) != expected[name]}
    assert wrong == {}
    assert seen
    assert seen.isdisjoint(own)


async def not_survived(lab, space):
    async with paths.machine_in(lab, space) as machine:
        tallies = await paths.migrate_with_connections(lab, machine, 2, reported_late)
    return {name: tally.not_survived for name, tally in tallies.items() if tally.not_survived}


def is_reset(ended):
    """Nothing tells a UDP socket of its end."""
    return all(one.endswith(Result.RESET.value) or "UDP" in one for one in ended)


@pytest.mark.slow
async def test_with_dedicated_egress_only_the_old_nodes_local_port_ends(lab):
    network = ("-n", paths.NAMESPACES["tenant network"], "tenantnetwork/main")
    await lab.kubectl("label", "node", "node3", "ovn.kubernetes.io/external-gw=true", "--overwrite")
    await apply(lab, *external_network())
    await patch(lab, "networkclass/held", egressModes=["Node", "Dedicated"], externalSubnet="external")
    await patch(lab, *network, egress="Dedicated")
    try:
        ended = await not_survived(lab, network[1])
    finally:
        await patch(lab, *network, egress="Node")
    assert ended.keys() == {"the same with Local"}, ended
    assert is_reset(ended["the same with Local"])


@pytest.mark.slow
async def test_with_a_centralized_gateway_only_the_clients_of_a_local_service_are_reset(lab):
    await patch(lab, "subnet/ovn-default", gatewayType="centralized", gatewayNode="node1")
    try:
        ended = await not_survived(lab, paths.NAMESPACES["default VPC"])
    finally:
        await patch(lab, "subnet/ovn-default", gatewayType="distributed", gatewayNode="")
    assert ended.keys() == {"LoadBalancer with Local"}, ended
    assert is_reset(ended["LoadBalancer with Local"])
