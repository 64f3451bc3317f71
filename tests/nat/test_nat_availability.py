"""NAT in OVN keeps working while the controller restarts and while next hops or gateway nodes fail."""

from __future__ import annotations

import asyncio
import contextlib
import re
import signal
import sys
from pathlib import Path

import pytest
from nat_lab import OUTSIDE, active_node, condition, inside, public, status, vpc
from ovnbridge_lab import complaints
from ovnbridge_lab.processes import SLOWDOWN

from ovnbridge.controller.status_writers import RESTART_SECONDS
from tests.support.manifests import custom_resource
from tests.support.traffic import PATIENCE, SCALED_PATIENCE, ask, background, expect
from tests.support.waiting import until

pytestmark = [pytest.mark.features, pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(300 * SLOWDOWN)]
BFD_PEER = Path(__file__).parents[1] / "support" / "bfd_peer.py"
NEXT_HOPS = (
    custom_resource("OvnEip", "node1", type="lsp", v4Ip=public(40)[0]),
    custom_resource("OvnEip", "node2", type="lsp", v4Ip=public(41)[0]),
)


@contextlib.asynccontextmanager
async def pinging(lab, place, host):
    """Ping every 50 ms, from before the block until after it. Yield the list of the answered sequence numbers."""
    answered = []

    async def flowing():
        count = len(answered)
        await until(lambda: len(answered) > count + 20, f"{place} pings {host}", PATIENCE)

    async def read(ping):
        async for line in ping.stdout:
            if reply := re.match(rb"\d+ bytes .*icmp_seq=(\d+)", line):
                answered.append(int(reply[1]))

    async with background(lab, place, "ping", "-n", "-i0.05", f"-w{4 * SCALED_PATIENCE}", host) as ping:
        reader = asyncio.create_task(read(ping))
        try:
            await flowing()
            yield answered
            await flowing()
        finally:
            reader.cancel()


async def test_a_restart_of_the_controller_writes_nothing_and_loses_no_packet(lab, edits):
    async def rows():
        tables = ("NAT", "Load_Balancer", "Logical_Router", "Logical_Router_Port", "Logical_Router_Policy", "ACL")
        kinds = "ovn-eips,ovn-fips,ovn-snat-rules,ovn-dnat-rules,vpcs"
        versions = await lab.kubectl("get", kinds, "-o", "jsonpath={.items[*].metadata.resourceVersion}")
        return [versions, *[await lab.nbctl("list", table) for table in tables]]

    async def settled():
        before = await rows()
        await asyncio.sleep(SLOWDOWN)
        return before == await rows() and before

    await expect(lab, "blue/db", OUTSIDE[0], [public(20)[0]])
    before = await until(settled, timeout=PATIENCE)
    async with pinging(lab, "blue/db", OUTSIDE[0]) as answered:
        await lab.component("controller").restart()
        await edits.apply(custom_resource("Vip", "after-restart", subnet="ovn-default"))
        await until(lambda: status(lab, "vip", "after-restart"), "the new controller writes", PATIENCE)
    assert set(answered) == set(range(min(answered), max(answered) + 1))
    assert await until(settled, timeout=PATIENCE) == before


async def test_the_deleted_eip_of_a_router_port_stays_away_for_a_while_and_no_packet_is_lost(lab):
    """Scripts for Kube-OVN delete it before the Vpc, and poll its name every two seconds."""
    await expect(lab, "blue/db", OUTSIDE[0], [public(20)[0]])
    address = (await status(lab, "ovn-eip", "blue-external"))["v4Ip"]

    async def present_address():
        return await lab.kubectl("get", "ovn-eip", "blue-external", "--ignore-not-found", "-ojsonpath={.status.v4Ip}")

    async with pinging(lab, "blue/db", OUTSIDE[0]) as answered:
        await lab.kubectl("delete", "ovn-eip", "blue-external")
        await asyncio.sleep(2)
        assert await present_address() == ""
        assert await until(present_address, "the OvnEip is back", PATIENCE + 10) == address
    assert set(answered) == set(range(min(answered), max(answered) + 1))


async def test_a_session_whose_status_was_lost_recovers_without_a_restart_of_the_agent(lab, edits):
    async def sessions_that_are_up():
        uuids = (await lab.sbctl("--bare", "--columns=_uuid", "find", "BFD", "status=up")).split()
        return uuids if len(uuids) == len(NEXT_HOPS) else None

    await edits.apply(*NEXT_HOPS, inside("blue", enableEcmp=True), vpc("blue", enableBfd=True))
    await until(sessions_that_are_up, "both sessions are up", PATIENCE)
    await asyncio.sleep(RESTART_SECONDS + 1)
    for uuid in await until(sessions_that_are_up, "both sessions stay up", PATIENCE):
        await lab.sbctl("set", "BFD", uuid, "status=down")
    await until(sessions_that_are_up, "both sessions recover", PATIENCE)
    await expect(lab, "blue/db", OUTSIDE[0], [public(20)[0]])


async def test_ecmp_uses_the_nodes_that_answer_bfd(lab, edits):
    await edits.apply(*NEXT_HOPS, inside("blue", enableEcmp=True), vpc("blue", enableBfd=True))

    async def vpc_names(node_address):
        return node_address in (await condition(lab, "vpc", "blue", True, "ExternalGateway"))["message"]

    async def sessions(*wanted):
        peers = await lab.nbctl("--bare", "--columns=dst_ip", "find", "BFD", "status=up")
        return sorted(peers.split()) == [public(number)[0] for number in wanted]

    await until(lambda: sessions(40, 41), "both sessions are up", PATIENCE)
    assert (await status(lab, "ovn-eip", "node1"))["ready"]
    await expect(lab, "blue/db", OUTSIDE[0], [public(20)[0]])
    for node, own, other in (("node1", 40, 41), ("node2", 41, 40)):
        agent = lab.component(f"cni-{node}")
        await agent.stop()
        try:
            await until(lambda other=other: sessions(other), f"the session with {node} is down", PATIENCE)
            await until(lambda own=own: vpc_names(public(own)[0]), "the Vpc shows the session", PATIENCE)
            await expect(lab, "blue/db", OUTSIDE[0], [public(20)[0]])
            assert [await ask(lab, "blue/db", OUTSIDE[0]) for _ in range(5)] == [[public(20)[0]]] * 5
        finally:
            await agent.start()
        await until(lambda: sessions(40, 41), f"the session with {node} recovers", PATIENCE)
    await edits.apply(vpc("blue"))
    await edits.delete(*NEXT_HOPS)

    async def removed():
        return "ovnext0" not in await lab.vsctl("node1", "list-ports", "br-int")

    await until(removed, timeout=PATIENCE)
    await expect(lab, "blue/db", OUTSIDE[0], [public(20)[0]])


@contextlib.asynccontextmanager
async def without_power(lab, node):
    """Take all links of a node down at once, and stop its daemons."""
    daemons = [lab.component(f"{daemon}-{node}") for daemon in ("ovn-controller", "cni")]
    await lab.node_exec("fabric", "sh", "-c", f"ip link set u-{node} down; ip link set x-{node} down")
    for daemon in daemons:
        await daemon.kill(signal.SIGSTOP)
    try:
        yield
    finally:
        await lab.node_exec("fabric", "sh", "-c", f"ip link set u-{node} up; ip link set x-{node} up")
        for daemon in daemons:
            await daemon.kill(signal.SIGCONT)


async def test_another_gateway_node_takes_over(lab):
    await expect(lab, "blue/db", OUTSIDE[0], [public(20)[0]])
    order = await lab.nbctl("lrp-get-gateway-chassis", "blue-external")
    first, second = re.findall(r"blue-external-(\S+)", order)

    async def hosted_by(node):
        return await active_node(lab, "blue-external") == node

    await until(lambda: hosted_by(first), f"{first} has the port", PATIENCE)
    async with without_power(lab, first):
        await until(lambda: hosted_by(second), f"{second} takes the port", PATIENCE)
        for family in (0, 1):
            await expect(lab, "blue/db", OUTSIDE[family], [public(20)[family]])
            await expect(lab, "outside", public(23)[family], ["db", OUTSIDE[family]], 8080, "udp")
    await until(lambda: hosted_by(first), f"{first} has the port again", PATIENCE)
    await lab.nbctl("--wait=hv", "sync")
    await expect(lab, "blue/db", OUTSIDE[0], [public(20)[0]])


async def test_a_session_recovers_if_its_port_has_moved_without_the_controller(lab, edits):
    """SB rejects the new node's `up`, because the session still names the old node. ovn-controller sends it once."""
    if not lab.options.supervised:
        pytest.skip("this lab's SB has no RBAC")

    async def session_is(wanted):
        peers = await lab.sbctl("--bare", "--columns=dst_ip", "find", "BFD", f"status={wanted}")
        return public(40)[0] in peers.split()

    async def port_is_on(node):
        return await active_node(lab, "blue-external") == node

    await edits.apply(NEXT_HOPS[0], inside("blue", enableEcmp=True), vpc("blue", enableBfd=True))
    await until(lambda: session_is("up"), "the session is up", PATIENCE)
    (standby,) = {"node1", "node2"} - {await active_node(lab, "blue-external")}
    agent, controller = lab.component("cni-node1"), lab.component("controller")
    try:
        await agent.stop()
        outage = await condition(lab, "vpc", "blue", False, "ExternalGateway")
        assert (outage["reason"], public(40)[0] in outage["message"]) == ("NextHopsUnreachable", True)
        await until(lambda: session_is("down"), "the session is down", PATIENCE)

        await controller.stop()
        await lab.nbctl("lrp-set-gateway-chassis", "blue-external", standby, "1000")
        await until(lambda: port_is_on(standby), f"{standby} has the port", PATIENCE)
        await agent.start()
        await until(lab.complaints, "SB rejects the status", PATIENCE)
    finally:
        await agent.start()
        await controller.start()
    await until(lambda: session_is("up"), "the session is up again", 2 * PATIENCE)
    await expect(lab, "blue/db", OUTSIDE[0], [public(20)[0]])
    assert_only_statuses_were_rejected()


async def test_a_new_session_waits_until_sb_accepts_its_status(lab, edits):
    """The controller is away when the session reaches SB, as one is that is slower than the handshake."""
    if not lab.options.supervised:
        pytest.skip("this lab's SB has no RBAC")

    async def statuses_are(*wanted):
        return tuple((await lab.sbctl("--bare", "--columns=status", "list", "BFD")).split()) == wanted

    await until(statuses_are, "no session is left", PATIENCE)
    controller, northd = lab.component("controller"), lab.component("northd")
    async with background(lab, "fabric", sys.executable, str(BFD_PEER), "172.31.0.1"):
        try:
            await northd.stop()
            await edits.apply(vpc("blue", enableBfd=True))
            await until(lambda: lab.nbctl("list", "BFD"), "NB has the session", PATIENCE)
            await controller.stop()
            await northd.start()
            await lab.nbctl("--wait=hv", "sync")
            assert await statuses_are("admin_down")
            await expect(lab, "blue/db", OUTSIDE[0], [public(20)[0]])
        finally:
            await northd.start()
            await controller.start()
        await until(lambda: statuses_are("up"), "the session is up", PATIENCE)
        await expect(lab, "blue/db", OUTSIDE[0], [public(20)[0]])


def assert_only_statuses_were_rejected():
    assert [line for line in complaints.unreported() if 'prohibit modification of table \\"BFD' not in line] == []


async def set_uplink(lab, node, *, connected):
    """Change a node's uplink at the router, so that the node sees no loss of carrier."""
    await lab.node_exec(
        "fabric", "ip", "link", "set", f"x-{node}", *(("master", "external") if connected else ("nomaster",))
    )


@pytest.mark.parametrize("repaired", ["active", "standby"])
async def test_egress_returns_through_whichever_node_gets_its_uplink_back(lab, edits, repaired):
    """The standby fails first, so it takes the port over with a session whose status it never writes."""

    async def session_is_up():
        return await lab.nbctl("--bare", "--columns=dst_ip", "find", "BFD", "status=up")

    async def session_names(node):
        if not lab.options.supervised:  # only RBAC needs the name
            return True
        return (await lab.sbctl("--bare", "--columns=chassis_name", "list", "BFD")).split() == [node]

    async with background(lab, "fabric", sys.executable, str(BFD_PEER), "172.31.0.1"):
        await edits.apply(vpc("blue", enableBfd=True))
        await until(session_is_up, "the session with the router is up", PATIENCE)
        await expect(lab, "blue/db", OUTSIDE[0], [public(20)[0]])
        active = await active_node(lab, "blue-external")
        (standby,) = {"node1", "node2"} - {active}
        try:
            for node in (standby, active):
                await set_uplink(lab, node, connected=False)
            outage = await condition(lab, "vpc", "blue", False, "ExternalGateway")
            assert outage["reason"] == "GatewayUnreachable"

            working = active if repaired == "active" else standby
            await set_uplink(lab, working, connected=True)
            await condition(lab, "vpc", "blue", True, "ExternalGateway")
            await expect(lab, "blue/db", OUTSIDE[0], [public(20)[0]])
            assert await active_node(lab, "blue-external") == working
            await until(lambda: session_names(working), f"{working} may write the session's status", PATIENCE)
        finally:
            for node in (standby, active):
                await set_uplink(lab, node, connected=True)
    # The controller can name a node only after its claim of the port. A status that is written in between is rejected.
    assert_only_statuses_were_rejected()
