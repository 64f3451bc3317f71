"""Each known fault still occurs, and its object reports it. Also scenarios of faults that the model once accepted."""

from __future__ import annotations

import pytest
import pytest_asyncio
from ovnbridge_lab.options import DEFAULT_DATAPATH

from ovnbridge.model.resource import EVENT
from tests.combinations.addresses import OUTSIDE, PHYSICAL_NETWORKS, overlay_block
from tests.combinations.known_faults import BESIDE_EGRESS_GATEWAY, KNOWN_FAULTS, known_faults
from tests.combinations.model import (
    DEFAULT_VPC,
    Attachment,
    Dnat,
    EgressGateway,
    Eip,
    Fip,
    GatewayNodes,
    Pod,
    Protocol,
    Service,
    Snat,
    Subnet,
)
from tests.combinations.runner import Runner
from tests.combinations.steps import Put, Remove, Step

pytestmark = [pytest.mark.slow, pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(900)]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def runner():
    async with Runner() as runner:
        yield runner


async def reporting_objects(runner):
    events = [event for event in await runner._lab.items(EVENT) if event["reason"] == "KnownLimit"]
    return {(event["involvedObject"]["name"], event["involvedObject"]["uid"]) for event in events}


@pytest.mark.parametrize("fault", KNOWN_FAULTS, ids=lambda fault: fault.name)
async def test_a_known_fault_occurs_and_is_reported(runner, fault):
    await runner.run(())
    earlier = await reporting_objects(runner)
    failures = await runner.run(fault.scenario, known_faults)

    assert [found.violation for found in failures if not known_faults(found.violation, found.cluster)] == []
    if DEFAULT_DATAPATH not in fault.datapaths:
        return  # here the scenario must work, as the line above has checked
    occurs = any(fault in known_faults(found.violation, found.cluster) for found in failures)
    assert occurs or not fault.is_certain, "remove this fault from KNOWN_FAULTS, and its row from the manual"
    if fault.reported_on:
        assert fault.reported_on in {name for name, _ in await reporting_objects(runner) - earlier}


@pytest.mark.parametrize("fault", [fault for fault in KNOWN_FAULTS if fault.remedy], ids=lambda fault: fault.name)
async def test_the_remedy_ends_a_known_fault(runner, fault):
    def other_faults(violation, cluster):
        return [other for other in known_faults(violation, cluster) if other is not fault]

    (creation,) = fault.scenario
    failures = await runner.run([Step((*creation.edits, *fault.remedy))], other_faults)

    assert [found.violation for found in failures if not other_faults(found.violation, found.cluster)] == []


async def test_a_private_subnet_reaches_the_outside_networks_that_it_allows(runner):
    office = Subnet("office", DEFAULT_VPC, overlay_block(31), nat_outgoing=True, private=True, allowed=(OUTSIDE,))
    assert await runner.run([Step((Put(office), Put(Pod("web", "office", 20, "node1"))))]) == []


async def test_an_outside_host_learns_the_mtu_of_a_subnet_behind_a_node(runner):
    cluster = (
        Subnet("narrow", DEFAULT_VPC, overlay_block(31), nat_outgoing=True, gateway_node="node2", mtu=1360),
        Pod("web", "narrow", 20, "node3"),
    )

    assert await runner.run([Step(tuple(map(Put, cluster)))]) == []


async def test_a_local_node_port_serves_pods_with_another_way_out(runner):
    cluster = (
        Subnet("office", DEFAULT_VPC, overlay_block(31), nat_outgoing=True),
        Pod("web", "office", 20, "node1"),
        Service("service", "office", 70, "web", node_port=30070, local=True),
        Subnet("external", DEFAULT_VPC, PHYSICAL_NETWORKS["external"]),
        GatewayNodes("gateway-nodes", ("node2",)),
        Attachment("port", DEFAULT_VPC, 40),
        Eip("first", "port", 42),
    )
    steps = [
        Step((*map(Put, cluster), Put(Dnat("forwarded", "first", "web", Protocol.TCP, 8000)))),
        Step((Remove("forwarded"), Put(Fip("floating", "first", "web")))),
        Step((Remove("floating"), Put(Snat("shared", "first", "office")))),
        Step((Remove("shared"), Put(EgressGateway("egress", "office", 60, "office", "web")))),
        Step((Remove("egress"),)),
    ]

    assert await runner.run(steps) == []


async def test_a_floating_ip_and_a_forwarded_port_get_their_replies_beside_an_egress_gateway(runner):
    with_port = Step((Remove("floating"), Put(Dnat("forwarded", "first", "web", Protocol.TCP, 8000))))
    assert await runner.run([*BESIDE_EGRESS_GATEWAY, with_port]) == []
