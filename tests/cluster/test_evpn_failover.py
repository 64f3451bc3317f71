"""A gateway node of an EVPN fabric fails, and a machine on a stretched subnet migrates. Each test has its own lab."""

from __future__ import annotations

import asyncio
import signal

import pytest
from evpn_fabric import DETECTION_SECONDS, HOST, SEGMENT_HOST, active_node, fabric_lab, reports, vtysh
from machines import running, settled_on
from ovnbridge_lab.kubevirt.objects import install
from ovnbridge_lab.kubevirt.traffic import watched
from ovnbridge_lab.processes import SLOWDOWN

from ovnbridge.compile.vpcs.evpn.gateways import gateway_port
from ovnbridge.compile.vpcs.evpn.owners import Owner
from tests.support import commands
from tests.support.manifests import apply
from tests.support.traffic import PATIENCE, expect, output, server
from tests.support.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]
NEIGHBOURS = pytest.mark.parametrize("neighbour", ["leaf", "reflector"])
SURVIVOR = "10.40.0.20"


async def netns_of(lab, machine):
    _, target, *_ = await lab.remote.in_machine(machine)
    return f"/proc/{target.removeprefix('--target=')}/ns/net"


async def seconds_without_replies(lab, host, disrupt):
    """Return the longest gap in the replies that a host gets from a pod, which is on a node that stays up."""
    async with watched(await netns_of(lab, host), SURVIVOR) as traffic:
        await disrupt()
        await asyncio.sleep(0.2)
        await traffic.flowing(SURVIVOR)
        await asyncio.sleep(3)
    assert traffic.broken == ""
    return traffic.silence


def moves(lab):
    """Return what the nodes have logged about BFD and gateway ports."""
    logs = {(node, daemon): f"{daemon}-{node}" for node in lab.node_names for daemon in ("vswitchd", "ovn-controller")}
    lines = (
        (line, node) for (node, _), log in logs.items() for line in lab.remote.paths.log(log).read_text().splitlines()
    )
    return "\n".join(sorted(f"{line} ({node})" for line, node in lines if "BFD state" in line or "lport cr-" in line))


async def has_highest_priority(lab, port, node):
    chassis = await lab.sbctl("--bare", "--columns=name", "find", "Chassis", f"hostname={node}")
    return (await lab.nbctl("lrp-get-gateway-chassis", port)).split()[0] == f"{port}-{chassis.strip()}"


async def with_survivor(lab, failing):
    node = next(name for name in lab.node_names if name != failing)
    await apply(lab, server("red/survivor", node, "red-net", [SURVIVOR]))
    await lab.wait_pods(timeout=PATIENCE)


@NEIGHBOURS
@pytest.mark.parametrize(
    ("kind", "name", "host"), [("vpc", "red", "red-host"), ("subnet", "stretched", "segment-host")]
)
async def test_traffic_returns_within_3_s_after_the_active_node_loses_power(neighbour, kind, name, host):
    """The node's link goes silent, so its BGP session stays until the hold time of 90 s. The controller is down too."""
    async with fabric_lab(neighbour, nodes=3) as lab:
        active = await active_node(lab, kind, name)
        await with_survivor(lab, active)
        await lab.component("controller").stop()

        async def plug(state):
            await lab.node_exec("fabric", "ip", "link", "set", f"u-{active}", state)

        silence = await seconds_without_replies(lab, host, lambda: plug("down"))
        print(f"{neighbour}, {kind}: no replies for {silence:.2f} s")
        assert silence < DETECTION_SECONDS + 1.8 * SLOWDOWN  # 3 s, except in a guest
        if kind == "subnet":  # The new node's address may be the lower one, which would win in any case.
            assert "sticky" in await output(lab, "leaf", "bridge", "fdb", "show", "dev", "vxlan100")
        await lab.component("controller").start()
        successor = (await reports(lab, kind, name, rf"^Connected: VNI \d+ on node (?!{active})(\w+)"))[1]
        port = gateway_port(Owner(kind.capitalize(), name))
        await until(lambda: has_highest_priority(lab, port, successor), f"{successor} is first in NB", PATIENCE * 3)
        await plug("up")
        await asyncio.sleep(10)
        assert await active_node(lab, kind, name) == successor, f"{active} failed:\n{moves(lab)}"
        await expect(lab, host, SURVIVOR, ["survivor", (HOST if kind == "vpc" else SEGMENT_HOST)[0]])


async def test_a_lost_session_moves_the_gateway_and_the_last_one_shows_in_the_condition():
    async with fabric_lab("leaf") as lab:
        active = await active_node(lab)
        addresses = {name: lab.options.node_addresses(number)[0] for number, name in enumerate(lab.node_names, 1)}
        (other,) = addresses.keys() - {active}
        await with_survivor(lab, active)

        async def shut_down(node):
            await vtysh(lab, "configure", "router bgp 65001", f"neighbor {addresses[node]} shutdown")

        print(f"no replies for {await seconds_without_replies(lab, 'red-host', lambda: shut_down(active)):.2f} s")
        await reports(lab, "vpc", "red", f"^Connected: VNI 5000 on node {other};.* standby: none")
        await reports(lab, "subnet", "stretched", f"^SessionsDown: the pods on node {active} do not reach the fabric")
        page = await output(lab, active, "curl", "-s", f"{addresses[active]}:10667/metrics")
        assert f'ovnbridge_evpn_session_up{{node="{active}",peer="172.30.0.2"}} 0' in page
        await shut_down(other)
        await reports(lab, "vpc", "red", f"^SessionsDown: node {other} has no EVPN session: 172.30.0.2 is down")
        assert f"node {other} has no EVPN session" in (await commands.command(lab, "doctor")).stdout
        await lab.component(f"speaker-{other}").stop()
        await reports(lab, "vpc", "red", f"^NoSpeaker: no speaker reports from node {other}")


async def test_a_node_whose_ovn_controller_missed_a_move_stops_announcing():
    async with fabric_lab("leaf") as lab:
        active = await active_node(lab)
        address = lab.options.node_addresses(lab.node_names.index(active) + 1)[0]
        await with_survivor(lab, active)
        await lab.component(f"ovn-controller-{active}").kill(signal.SIGKILL)
        await lab.kubectl("label", "node", active, "ovn.kubernetes.io/external-gw-")
        await reports(lab, "subnet", "stretched", rf"VNI 100 on node (?!{active})")

        async def has_one_flood_route():
            flooded = await output(lab, "leaf", "bridge", "fdb", "show", "dev", "vxlan100")
            return f"00:00:00:00:00:00 dst {address}" not in flooded and "00:00:00:00:00:00 dst" in flooded

        await until(has_one_flood_route, "the former node asks for no broadcasts", PATIENCE)
        await expect(lab, "red-host", SURVIVOR, ["survivor", HOST[0]])


@NEIGHBOURS
async def test_a_machine_on_a_stretched_subnet_migrates_twenty_times(neighbour):
    async with fabric_lab(neighbour) as lab:
        await install(lab, restart=True)
        async with running(lab, subnet="stretched") as machine:
            async with watched(await netns_of(lab, "segment-host"), machine.address) as traffic:
                for node in ("node2", "node1") * 10:
                    await machine.migrate(node)
                    await settled_on(lab, machine, node)
                    await traffic.flowing(machine.address)
            counts = f"{traffic.lost} of {traffic.sent} pings lost, {traffic.duplicates} doubled"
            print(f"{neighbour}: {counts}, no replies for at most {traffic.silence:.2f} s")
            assert (traffic.broken, traffic.silence < 3) == ("", True)
