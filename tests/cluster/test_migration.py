"""A guest migrates between nodes under a ping and a busy TCP connection. The lab simulates KubeVirt."""

from __future__ import annotations

import asyncio
import shutil
import socket
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio
import yaml
from cluster_harness import grant
from machines import dhcpv6_offer, running, settled_on, subnet_named
from ovnbridge_lab import Lab
from ovnbridge_lab.kubevirt.guest import NamespaceGuest
from ovnbridge_lab.kubevirt.launcher import netns_of
from ovnbridge_lab.kubevirt.machine import PHASES, Cancelled, Failed
from ovnbridge_lab.kubevirt.objects import install
from ovnbridge_lab.kubevirt.qemu import QemuGuest
from ovnbridge_lab.kubevirt.traffic import watched

from ovnbridge.node.linux import netns
from tests.support.labs import chart_lab
from tests.support.manifests import apply, pod
from tests.support.waiting import until

pytestmark = [
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(not shutil.which("busybox"), reason="needs busybox-static"),
]
EXAMPLES = Path(__file__).parents[2] / "examples"
DUAL = {
    "cidrBlock": "10.70.0.0/24,fd00:70::/64",
    "enableDHCP": True,
    "dhcpV4Options": "dns_server=10.96.0.10",
    "dhcpV6Options": "dns_server=fd00:96::10",
    "enableIPv6RA": True,
    "ipv6RAConfigs": "address_mode=dhcpv6_stateful,send_periodic=true,max_interval=4,min_interval=3,rdnss=fd00:96::10",
}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab() -> AsyncIterator[Lab]:
    async with chart_lab(nodes=2) as lab:
        await install(lab, restart=True)
        subnet = {"apiVersion": "kubeovn.io/v1", "kind": "Subnet", "metadata": {"name": "machines"}, "spec": DUAL}
        await apply(lab, subnet, pod("client", "node1"))
        await lab.wait_pods(timeout=120)
        yield lab


@pytest.mark.packets("migration")
async def test_a_connection_survives_repeated_migrations(lab: Lab) -> None:
    async with running(lab) as machine:
        assert machine.network == f"address {machine.address}/24, router 10.70.0.1, MTU 1400, DNS 10.96.0.10"
        async with watched(await netns_of(lab, "default", "client"), machine.address) as traffic:
            for node in ("node2", "node1", "node2", "node1"):
                await machine.migrate(node)
                await settled_on(lab, machine, node)
        assert traffic.broken == ""


@pytest.mark.skipif(not shutil.which("qemu-system-x86_64"), reason="needs qemu-system-x86")
@pytest.mark.slow
async def test_a_guest_in_qemu_survives_a_cancelled_and_a_complete_migration(lab: Lab) -> None:
    async def cancel(phase: str) -> None:
        if phase == "Running":
            raise Cancelled

    async with running(lab, QemuGuest()) as machine:
        async with watched(await netns_of(lab, "default", "client"), machine.address) as traffic:
            assert await machine.migrate("node2", cancel) is None
            await settled_on(lab, machine, "node1")
            assert await machine.migrate("node2") is not None
            await settled_on(lab, machine, "node2")
        assert traffic.broken == ""


@pytest.mark.features
async def test_the_controller_is_killed_in_each_phase(lab: Lab) -> None:
    seen = []

    async def kill(phase: str) -> None:
        seen.append(phase)
        await lab.component("controller").kill()
        await until(lambda: lab.component("controller").state != "running")
        await traffic.flowing(machine.address)  # In the phase Resumed, only the guest's RARP can have unblocked it.
        await lab.component("controller").start()
        await apply(lab, pod(f"after-{phase.lower()}", "node1"))  # It starts when the controller leads again.
        await lab.kubectl("wait", "--for=condition=Ready", "--timeout=100s", "pod", f"after-{phase.lower()}")

    async with running(lab) as machine:
        async with watched(await netns_of(lab, "default", "client"), machine.address) as traffic:
            await machine.migrate("node2", kill)
            await settled_on(lab, machine, "node2")
        assert (traffic.broken, tuple(seen)) == ("", PHASES)


@pytest.mark.parametrize("when", ["Scheduling", "Scheduled", "Running"])
@pytest.mark.features
async def test_a_cancelled_migration_leaves_the_guest_where_it_was(lab: Lab, when: str) -> None:
    async def cancel(phase: str) -> None:
        if phase == when:
            raise Cancelled

    async with running(lab) as machine:
        async with watched(await netns_of(lab, "default", "client"), machine.address) as traffic:
            await machine.migrate("node2", cancel)
            await settled_on(lab, machine, "node1")
            await traffic.flowing(machine.address)
            await machine.migrate("node2")
        assert traffic.broken == ""


@pytest.mark.parametrize("when", [pytest.param("Scheduled", marks=pytest.mark.slow), "Running"])
@pytest.mark.features
async def test_a_failed_migration_leaves_the_guest_where_it_was(lab: Lab, when: str) -> None:
    async def fail(phase: str) -> None:
        if phase == when:
            raise Failed

    async with running(lab) as machine:
        async with watched(await netns_of(lab, "default", "client"), machine.address) as traffic:
            assert await machine.migrate("node2", fail) is None
            await settled_on(lab, machine, "node1")
            await traffic.flowing(machine.address)
            await machine.migrate("node2")  # The failed target's pod is still there.
            await settled_on(lab, machine, "node2")
        assert traffic.broken == ""


@pytest.mark.features
async def test_an_ipv6_connection_survives_migrations(lab: Lab) -> None:
    await apply(lab, subnet_named("six", cidrBlock="fd00:71::/64"), pod("six", "node1", subnet="six"))
    await lab.wait_pods(timeout=120)
    async with running(lab, subnet="six") as machine:
        assert machine.address.startswith("fd00:71::")
        async with watched(await netns_of(lab, "default", "six"), machine.address) as traffic:
            for node in ("node2", "node1"):
                await machine.migrate(node)
                await settled_on(lab, machine, node)
                await traffic.flowing(machine.address)
        assert traffic.broken == ""


@pytest.mark.features
async def test_a_guest_whose_rarp_is_lost_is_unblocked_by_the_controller(lab: Lab) -> None:
    async def blocked(phase: str) -> None:
        if phase == "Resumed":
            done = await lab.exec("client", "ping", "-c3", "-i0.2", "-W1", machine.address, check=False)
            answered.append(done.returncode == 0)

    answered: list[bool] = []
    async with running(lab, NamespaceGuest(announces=False)) as machine:
        async with watched(await netns_of(lab, "default", "client"), machine.address) as traffic:
            await machine.migrate("node2", blocked)
        assert (answered, traffic.broken) == ([False], "")


async def test_the_targets_kernel_resets_nothing_even_if_ovn_does_not_block_it(lab: Lab) -> None:
    """This makes the moment before `activation-strategy` takes effect last until the target has answered pings."""

    async def unblock(phase: str) -> None:
        if phase == "Scheduled":
            await lab.component("controller").stop()
            await lab.nbctl(
                "remove", "Logical_Switch_Port", f"{machine.name}.default", "options", "activation-strategy"
            )
            await until(lambda: traffic.duplicates > 50, "replies of the target's kernel", timeout=60)
            await lab.component("controller").start()
            raise Cancelled

    async with running(lab) as machine:
        async with watched(await netns_of(lab, "default", "client"), machine.address) as traffic:
            await machine.migrate("node2", unblock)
            await settled_on(lab, machine, "node1")
        assert traffic.broken == ""


@pytest.mark.features
async def test_a_policy_and_the_mac_address_of_the_spec_follow_the_guest(lab: Lab) -> None:
    async def reaches(name: str) -> bool:
        return (await lab.exec(name, "ping", "-c2", "-i0.2", "-W1", machine.address, check=False)).returncode == 0

    async with running(lab, interface={"bridge": {}, "macAddress": "02:00:00:00:be:ef"}) as machine:
        spec = {
            "podSelector": {"matchLabels": {"machine": machine.name}},
            "ingress": [{"from": [{"podSelector": {"matchLabels": {"role": "friend"}}}]}],
        }
        policy = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": machine.name}}
        await apply(lab, policy | {"spec": spec}, pod("friend", "node2", labels={"role": "friend"}))
        await lab.wait_pods()
        async with watched(await netns_of(lab, "default", "friend"), machine.address) as traffic:
            await machine.migrate("node2")
        assert (traffic.broken, await reaches("friend"), await reaches("client")) == ("", True, False)


@pytest.mark.features
async def test_a_guest_gets_ipv6_settings_and_keeps_its_route(lab: Lab) -> None:
    guest = NamespaceGuest()
    async with running(lab, guest) as machine:
        await machine.migrate("node2")

        async def routed() -> bool:
            tentative = await guest.run("ip", "-6", "address", "show", "tentative")
            return "default via fe80::" in await guest.run("ip", "-6", "route") and not tentative

        await until(routed, "a router advertisement", timeout=60)
        advertise = await dhcpv6_offer(guest)
        assert socket.inet_pton(socket.AF_INET6, machine.launcher.annotation("ip_address").split(",")[1]) in advertise
        assert socket.inet_pton(socket.AF_INET6, "fd00:96::10") in advertise


@pytest.mark.features
async def test_a_router_advertisement_names_the_dns_server_on_both_nodes(lab: Lab) -> None:
    async def advertised_servers() -> bytes:
        with netns.entered(guest.netns):
            listener = socket.socket(socket.AF_INET6, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_ICMPV6)
        with listener:
            while (message := await asyncio.get_running_loop().sock_recv(listener, 1500))[0] != 134:
                pass
        options = message[16:]  # RFC 4861. An option's second byte is its length, in units of 8 bytes.
        while options[0] != 25:  # RFC 8106
            options = options[8 * options[1] :]
        return options[8 : 8 * options[1]]

    guest, server = NamespaceGuest(), socket.inet_pton(socket.AF_INET6, "fd00:96::10")
    async with running(lab, guest) as machine:
        assert await asyncio.wait_for(advertised_servers(), 60) == server
        await machine.migrate("node2")
        assert await asyncio.wait_for(advertised_servers(), 60) == server


@pytest.mark.features
@pytest.mark.parametrize("binding", ["masquerade", pytest.param("passtBinding", marks=pytest.mark.slow)])
async def test_a_masqueraded_guest_keeps_the_pods_address_and_its_connection(lab: Lab, binding: str) -> None:
    """The guest's RARP and its MAC address stay inside the pod."""
    guest = NamespaceGuest()
    async with running(lab, guest, interface={binding: {}, "macAddress": "02:00:00:00:be:e0"}) as machine:
        address, client = machine.address, await lab.kubectl("get", "pod", "client", "-o", "jsonpath={.status.podIP}")
        assert machine.network.startswith("address 10.0.2.2/24")
        async with watched(await netns_of(lab, "default", "client"), address) as traffic:
            for node in ("node2", "node1"):
                await machine.migrate(node)
                await settled_on(lab, machine, node)
                await traffic.flowing(address)
        assert (traffic.broken, machine.address) == ("", address)
        await guest.run("ping", "-c1", "-w10", client)


@pytest.mark.features
async def test_on_an_underlay_the_router_and_a_neighbour_on_the_old_node_follow_the_guest(lab: Lab) -> None:
    await grant(lab, subnets="plant")
    objects = yaml.safe_load_all((EXAMPLES / "underlay.yaml").read_text())
    await apply(lab, *(one for one in objects if one["kind"] != "Pod"), pod("neighbour", "node1", subnet="plant"))
    await lab.wait_pods(timeout=120)
    async with running(lab, subnet="plant", interface={"bridge": {}}) as machine:
        router = f"/proc/{lab.remote.outer_pid((await lab.status())['holders']['fabric'])}/ns/net"
        async with (
            watched(await netns_of(lab, "default", "neighbour"), machine.address) as near,
            watched(router, machine.address) as far,
        ):
            await machine.migrate("node2")
            await settled_on(lab, machine, "node2")
            await lab.nbctl("--wait=hv", "sync")
        assert (near.broken, far.broken) == ("", "")
        await lab.exec("neighbour", "ping", "-c1", "-w5", "-Mdo", "-s1472", machine.address)
