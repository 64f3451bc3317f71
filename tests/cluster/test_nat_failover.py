"""Two replicas of a NAT gateway in a lab: open TCP connections survive each kind of failure."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack

import pytest
import pytest_asyncio
from ovnbridge_lab import Lab
from ovnbridge_lab.processes import complete

from tests.support import manifests
from tests.support.gateway_lab import OUTSIDE, open_connections
from tests.support.labs import chart_lab, forked_python
from tests.support.manifests import apply
from tests.support.nat_gateway_lab import (
    INNER,
    SHARED,
    cut_off,
    dual_stack_example,
    install_multus,
    nodes,
    ready,
    source_of,
)
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")

REPLICAS = ("vpc-nat-gw-shop-0", "vpc-nat-gw-shop-1")


@pytest_asyncio.fixture(
    scope="module",
    loop_scope="module",
    params=[pytest.param("macvlan", marks=pytest.mark.features), pytest.param("underlay", marks=pytest.mark.slow)],
)
async def lab(request: pytest.FixtureRequest) -> AsyncIterator[Lab]:
    async with chart_lab(nodes=3) as lab:
        await install_multus(lab)
        await lab.kubectl("label", "namespace", "default", "ovnbridge.io/network-admin=true")
        await lab.kubectl("label", "node", "node1", "node2", "gateway=true")
        objects = dual_stack_example(request.param)
        (spec,) = (one["spec"] for one in objects if one["kind"] == "VpcNatGateway")
        spec |= {"replicas": 2, "selector": ["gateway: true"]}
        if request.param == "underlay":  # the gateway's policies replace the Vpc's routes
            spec["internalSubnets"] = ["shop-lan"]
            (vpc,) = (one["spec"] for one in objects if one["kind"] == "Vpc")
            del vpc["staticRoutes"]
        web = manifests.pod("web", "node3", manifests.ovn(ip_address=INNER["web"]), subnet="shop-lan")
        await apply(lab, *objects, web)
        await lab.wait_pods("default")
        await ready(lab)
        yield lab


def connections(lab: Lab):
    """Open connections through SNAT and DNAT in both families, and yield a check that all of them carry data."""
    return open_connections(lab, ("web", "outside"), ("web", 8080, OUTSIDE), ("outside", 81, SHARED))


async def pod_on(lab: Lab, node: str) -> str:
    pods = json.loads(await lab.kubectl("get", "pod", "-n", "kube-system", *REPLICAS, "-o", "json"))["items"]
    return next(str(pod["metadata"]["name"]) for pod in pods if pod["spec"]["nodeName"] == node)


async def holders(lab: Lab) -> list[str]:
    shown = [await lab.exec(pod, "ip", "address", namespace="kube-system") for pod in REPLICAS]
    return [pod for pod, one in zip(REPLICAS, shown, strict=True) if f"{SHARED[0]}/" in one.stdout]


async def held_by(lab: Lab, pod: str) -> None:
    async def alone() -> bool:
        return await holders(lab) == [pod]

    try:
        await until(alone, timeout=30)
    except TimeoutError:
        files = sorted(lab.directory.glob("logs/*vpc-nat-gw*"))
        logs = (line for file in files for line in (file.name, *file.read_text().splitlines()[-25:]))
        pytest.fail("\n".join((f"{await holders(lab)} have the EIP, not only {pod}", *logs)))


@pytest_asyncio.fixture(autouse=True, loop_scope="module")
async def settled(lab: Lab) -> None:
    """Wait until both replicas have recovered from the previous test, and the status shows that."""

    async def agrees() -> bool:
        await ready(lab)
        active = await pod_on(lab, (await nodes(lab))[0])
        return await holders(lab) == [active] and await source_of(lab, "web", 0) == SHARED[0]

    await until(agrees, timeout=120)


async def ovnbridge(lab: Lab, *arguments: str) -> str:
    program = (*forked_python(), "-m", "ovnbridge")
    done = await complete(
        (*program, "lab", "node", "--name", lab.name, "central", "--", *program, *arguments), timeout=90
    )
    return done.stdout + done.stderr


async def test_trace_and_status_name_the_active_replica(lab: Lab) -> None:
    active, standby = await nodes(lab)
    for family, host in enumerate(lab.options.outside_addresses):
        seen = await source_of(lab, "web", family)
        output = await ovnbridge(lab, "trace", "web", host)
        assert f"pod kube-system/{await pod_on(lab, active)} on node {active}" in output
        assert f"SNAT by IptablesSnatRule shop: the source becomes {seen}\n" in output
    output = await ovnbridge(lab, "status")
    assert f"VpcNatGateway shop: ready, active on {active}, standby on {standby}" in output


async def test_connections_survive_a_lost_node_without_the_controller_and_the_agents(lab: Lab) -> None:
    async with connections(lab) as carry:
        active, standby = await nodes(lab)
        old, new = await pod_on(lab, active), await pod_on(lab, standby)
        stopped = [lab.component(name) for name in ("controller", f"cni-{active}", f"cni-{standby}")]
        for one in stopped:
            await one.stop()
        try:
            assert await holders(lab) == [old]
            async with cut_off(lab, active, "eth0", "eth1"):
                await carry()
                assert await holders(lab) == list(REPLICAS)
                assert [await source_of(lab, "web", family) for family in (0, 1)] == list(SHARED)
            await held_by(lab, new)
            await carry()
        finally:
            for one in stopped:
                await one.start()

        async def reported() -> bool:
            return await nodes(lab) == [standby, active]

        await until(reported, "the status names the new active node first", timeout=60)


async def test_one_replica_stays_active_while_only_the_tunnel_is_cut(lab: Lab) -> None:
    async with connections(lab) as carry:
        active, standby = await nodes(lab)
        holder = await pod_on(lab, active)

        async def warned() -> bool:
            found = json.loads(await lab.kubectl("get", "vpc-nat-gateway", "shop", "-o", "json"))
            events = await lab.kubectl("get", "events", "-A")
            return not found["status"].get("ready") and "does not hear the other replica" in events

        async with cut_off(lab, standby, "eth0"):
            await until(warned, timeout=60)
            assert await holders(lab) == [holder]
            await carry()


async def test_a_standby_that_was_cut_off_gives_way(lab: Lab) -> None:
    active, standby = await nodes(lab)
    holder = await pod_on(lab, active)
    async with AsyncExitStack() as stack:
        async with cut_off(lab, standby, "eth0", "eth1"):
            carry = await stack.enter_async_context(connections(lab))
            await asyncio.sleep(6)  # the standby must notice that its uplink is lost
            assert await holders(lab) == list(REPLICAS)
        await held_by(lab, holder)
        await ready(lab)
        await carry()


async def test_connections_survive_a_lost_uplink(lab: Lab) -> None:
    async with connections(lab) as carry:
        active, standby = await nodes(lab)
        successor = await pod_on(lab, standby)
        async with cut_off(lab, active, "eth1"):
            await held_by(lab, successor)
            await carry()


async def test_connections_survive_the_replacement_of_both_pods(lab: Lab) -> None:
    async with connections(lab) as carry:
        for _ in range(2):
            active, standby = await nodes(lab)
            await lab.kubectl("delete", "pod", "-n", "kube-system", await pod_on(lab, active))
            await carry()

            async def replaced(wanted: list[str] = [standby, active]) -> bool:  # noqa: B006
                return await nodes(lab) == wanted

            await until(replaced, timeout=60)
            await ready(lab)
            await asyncio.sleep(1)


async def test_connections_survive_a_killed_container(lab: Lab) -> None:
    async with connections(lab) as carry:
        active, standby = await nodes(lab)
        old, new = await pod_on(lab, active), await pod_on(lab, standby)
        listening = (
            await lab.exec(old, "ss", "-Hxlp", "src", "@ovnbridge-nat-gateway", namespace="kube-system")
        ).stdout
        await lab.exec(old, "kill", "-KILL", listening.partition("pid=")[2].partition(",")[0], namespace="kube-system")
        await held_by(lab, new)
        await carry()


async def test_the_number_of_replicas_can_change(lab: Lab) -> None:
    for count in (1, 2):
        await lab.kubectl("patch", "vpc-nat-gateway", "shop", "--type=merge", f'-p={{"spec":{{"replicas":{count}}}}}')

        async def translated(count: int = count) -> bool:
            return len(await nodes(lab)) == count and await source_of(lab, "web", 0) == SHARED[0]

        await until(translated, timeout=90)
        await ready(lab)
        assert await source_of(lab, "web", 1) == SHARED[1]
