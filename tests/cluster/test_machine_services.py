"""A machine's Services answer in each phase of a migration, and its DHCP works under any policy."""

import asyncio
import itertools
import socket
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import pytest
import pytest_asyncio
from cluster_harness import settle
from machines import MANAGED_TAP, POD_NETWORK, defined, definition, multus, subnet_named
from ovnbridge_lab import kube_proxy
from ovnbridge_lab.kubevirt.objects import install
from tenant_lab import thing

from ovnbridge.node.linux import netns
from tests.support.labs import chart_lab
from tests.support.manifests import apply, pod
from tests.support.scenarios.tenant_networks import APPS, network, network_class, tenant
from tests.support.traffic import PATIENCE, SCALED_PATIENCE, namespace, output
from tests.support.waiting import until

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(SCALED_PATIENCE * 10), pytest.mark.features]

EXAMPLES = Path(__file__).parents[2] / "examples"
NETWORKD = Path("/lib/systemd/systemd-networkd")
NODES = {"node1": "172.30.0.101", "node2": "172.30.0.102"}
NUMBERS = itertools.count(200)


@pytest_asyncio.fixture(
    scope="module", loop_scope="module", params=["agent", pytest.param("iptables", marks=pytest.mark.slow)]
)
async def lab(request):
    has_kube_proxy = request.param != "agent"
    flags = ["--mtu=1350", *([kube_proxy.AGENT_FLAG] if has_kube_proxy else [])]
    async with AsyncExitStack() as stack:
        lab = await stack.enter_async_context(chart_lab(nodes=2, cni_args=flags))
        if has_kube_proxy:
            await stack.enter_async_context(kube_proxy.running(lab, request.param, "10.16.0.0/16"))
        await lab.kubectl("apply", "-f", str(EXAMPLES / "multus-lab-crd.yaml"))
        await install(lab, restart=True)
        pool = {"provider": "lb.pool", "cidrBlock": "172.30.0.0/24", "excludeIps": ["172.30.0.1..172.30.0.199"]}
        await apply(
            lab,
            namespace("plain"),
            tenant("store"),
            network_class(namespaceSelector={}, dnsServers=["10.96.0.10"], egressModes=["Node"], externalSubnet=""),
            subnet_named("machines", cidrBlock="10.70.0.0/24", enableDHCP=True, namespaces=["plain"]),
            thing("kubeovn.io/v1", "Subnet", "public", {"ovnbridge.io/namespaces": "*"}, spec=pool),
        )
        await apply(lab, network("store/main", APPS, {"name": "db"}, egress="Node"))
        await apply(lab, *(pod("client", "node1", namespace=space) for space in ("plain", "store")))
        await lab.wait_pods(timeout=PATIENCE * 3)
        yield lab


async def balancer(lab, machine, policy):
    """Return the number in the addresses and the node port of a new LoadBalancer."""
    number = next(NUMBERS)
    spec = {
        "type": "LoadBalancer",
        "externalTrafficPolicy": policy,
        "clusterIP": f"10.96.0.{number}",
        "loadBalancerIP": f"172.30.0.{number}",
        "selector": {"machine": machine.name},
        "ports": [{"port": 7, "nodePort": 30000 + number}],
    }
    pool = {"ovn.kubernetes.io/service_external_ip_from_subnet": "public"}
    await apply(lab, thing("v1", "Service", f"{machine.namespace}/echo-{number}", pool, spec=spec))
    return number


@pytest.mark.parametrize("space", ["plain", "store"])
async def test_every_address_answers_beside_an_unready_launcher_and_between_two(lab, space):
    async def echoes(place, host, port):
        return "hello" in await output(lab, place, "sh", "-c", f"echo hello | timeout 3 busybox nc {host} {port}")

    async def check(phase):
        if phase in ("Running", "both unready", "Succeeded"):
            await settle(lab)
            for request in requests:
                await until(lambda request=request: echoes(*request), f"{request} in the phase {phase}", PATIENCE)
            checked.append(phase)

    checked = []
    async with defined(lab, definition(namespace=space, interface=MANAGED_TAP)) as machine:
        machine.readiness_gap = lambda: check("both unready")
        spread, local = await balancer(lab, machine, "Cluster"), await balancer(lab, machine, "Local")
        requests = [
            (f"{space}/client", f"10.96.0.{spread}", 7),
            *(("outside", f"172.30.0.{number}", 7) for number in (spread, local)),
            *(("outside", host, 30000 + spread) for host in NODES.values()),
        ]
        await machine.start("node1")
        for node in ("node2", "node1"):
            await machine.migrate(node, check)
    assert checked == ["Running", "both unready", "Succeeded"] * 2


@asynccontextmanager
async def isolated_machine(lab, annotations=None):
    """Boot a machine with two interfaces under a policy that denies everything."""
    networks = {"first": POD_NETWORK, "second": multus("main-db")}
    async with defined(lab, definition(annotations, namespace="store", interface=MANAGED_TAP, **networks)) as machine:
        spec = {"podSelector": {"matchLabels": {"machine": machine.name}}, "policyTypes": ["Ingress", "Egress"]}
        await apply(lab, thing("networking.k8s.io/v1", "NetworkPolicy", f"store/{machine.name}", spec=spec))
        await machine.start("node1")
        yield machine


async def lease(machine, card, directory):
    script = directory / "print"
    script.write_text('#!/bin/sh\n[ "$1" != bound ] || env\n')
    script.chmod(0o755)
    text = await machine.guest.run(*f"env -i busybox udhcpc -i {card} -s {script} -O mtu -O search -nq".split())
    return dict(line.split("=", 1) for line in text.splitlines() if "=" in line)


async def test_an_isolated_guest_gets_the_settings_of_a_pod(lab, tmp_path):
    async with isolated_machine(lab) as machine:
        first, second = await lease(machine, "eth0", tmp_path), await lease(machine, "eth1", tmp_path)
        assert (first["ip"], second["ip"]) == (machine.address, machine.address_of("second"))
        assert (first["router"], second.get("router")) == (machine.launcher.annotation("gateway"), None)
        assert (first["hostname"], first["mtu"]) == (machine.name, "1350")
        assert first["search"] == "store.svc.cluster.local svc.cluster.local cluster.local"


async def test_the_ports_of_dhcp_lead_an_isolated_guest_to_no_neighbour(lab):
    def udp_socket(machine, port):
        with netns.entered(machine.guest.netns):
            made = socket.socket(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        made.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        made.bind(("", port))
        return made

    async with isolated_machine(lab) as machine, defined(lab, definition(namespace="store")) as neighbour:
        await neighbour.start("node1")
        with udp_socket(machine, 68) as sender, udp_socket(neighbour, 67) as listener:
            for host in ("255.255.255.255", neighbour.address):
                sender.sendto(b"denied", (host, 67))
            await settle(lab)
            await lab.kubectl("delete", "networkpolicy", "-n", "store", machine.name)
            await settle(lab)
            sender.sendto(b"allowed", (neighbour.address, 67))
            assert (
                await asyncio.wait_for(asyncio.get_running_loop().sock_recv(listener, 99), SCALED_PATIENCE)
                == b"allowed"
            )


@pytest.mark.slow
@pytest.mark.skipif(not NETWORKD.exists(), reason="needs systemd")
async def test_networkd_renews_the_leases_of_an_isolated_guest(lab):
    """networkd waits for udev unless /sys is read-only."""
    script = f"""
        mount -t tmpfs none /run; mount -t tmpfs none /etc/systemd; mount -t sysfs -o ro none /sys
        mkdir -p /run/systemd/network
        printf '[Match]\\nName=eth*\\n[Network]\\nDHCP=ipv4\\n' > /run/systemd/network/guest.network
        ip -4 address flush dev eth0; ip -4 address flush dev eth1
        SYSTEMD_LOG_LEVEL=debug SYSTEMD_LOG_TARGET=console timeout -s KILL 30 {NETWORKD} 2>&1 || true
    """
    short = {f"{prefix}ovn.kubernetes.io/dhcp-v4-options": "lease_time=600,T1=5" for prefix in ("", "main-db.store.")}
    async with isolated_machine(lab, short) as machine:
        log = await machine.guest.run("unshare", "--mount", "--uts", "sh", "-ec", script)
        for card in ("eth0", "eth1"):
            _, _, after_renewal = log.partition(f"{card}: DHCPv4 client: REQUEST (renewing)")
            assert f"{card}: DHCPv4 client: ACK" in after_renewal, log
        (route,) = (await machine.guest.run("ip", "route", "show", "default")).splitlines()
        assert "dev eth0 proto dhcp" in route
