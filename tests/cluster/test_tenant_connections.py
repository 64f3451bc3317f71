"""Public addresses, peerings and a VPN with packets. The client is the real wg-quick.

`store` peers with `data`, and that with `far`. `twin` has the addresses of `store`.
"""

from __future__ import annotations

import contextlib
import json
import shutil
import time
from pathlib import Path

import pytest
import pytest_asyncio
from cluster_harness import settle
from ovnbridge_lab.kubevirt import held, objects
from ovnbridge_lab.kubevirt.guest import NamespaceGuest
from ovnbridge_lab.kubevirt.launcher import host_netns
from ovnbridge_lab.kubevirt.machine import Machine
from ovnbridge_lab.processes import SLOWDOWN

from ovnbridge import wireguard
from ovnbridge.model.resource import VIRTUAL_MACHINE
from tests.support import commands
from tests.support.labs import chart_lab
from tests.support.manifests import apply
from tests.support.scenarios.tenant_networks import network, ordered, peers, tenant
from tests.support.tenant_connections import OUTSIDE, existing, ovnbridge
from tests.support.traffic import PATIENCE, ask, expect, open_connection, output, server
from tests.support.waiting import until

pytestmark = [
    pytest.mark.features,
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.timeout(300 * SLOWDOWN),
    pytest.mark.skipif(not shutil.which("wg-quick"), reason="no wg-quick: use tools/with-image-programs"),
]

DNS, NODE2 = "10.96.0.10", "172.30.0.102"
WEB, NEXT, DB, FAR = "192.168.1.10", "192.168.1.11", "192.168.2.10", "192.168.3.10"
WEB_SERVICE, TWIN_SERVICE, IMPORTED = "10.96.1.1", "10.96.1.2", "10.96.1.3"
LAPTOP = "100.66.0.2"


def own_network(space, number, *others, **spec):
    subnet = {"name": "apps", "primary": True, "cidr": f"192.168.{number}.0/24"}
    return network(f"{space}/main", subnet, **({"peers": peers(*(f"{one}/main" for one in others))} | spec))


STORE = own_network("store", 1, "data", egress="Node", imports=["far/api"])
DATA = own_network("data", 2, "store", "far", egress="Dedicated")


def service(key, pod, host, protocol="TCP", port=80, annotations=None):
    space, _, name = key.partition("/")
    spec = {
        "selector": {"name": pod},
        "clusterIP": host,
        "ports": [{"port": port, "targetPort": 80, "protocol": protocol}],
    }
    metadata = {"name": name, "namespace": space, "annotations": annotations or {}}
    return {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab():
    async with chart_lab(nodes=3, supervisors=True) as lab:
        await objects.install(lab, restart=True)
        await lab.kubectl("label", "node", *lab.node_names, "ovn.kubernetes.io/external-gw=true")
        await lab.apply(Path(__file__).parents[2] / "examples" / "network-class.yaml")
        await apply(lab, *map(tenant, ("data", "far", "twin")))
        await apply(
            lab,
            STORE,
            DATA,
            own_network("far", 3, "data", "store"),
            own_network("twin", 1),
            server("kube-system/dns", "node1"),
            service("kube-system/kube-dns", "dns", DNS, "UDP", 53),
            server("store/web", "node1", addresses=[WEB]),
            server("store/next", "node2", addresses=[NEXT]),
            server("data/db", "node2", addresses=[DB]),
            server("far/api", "node1", addresses=[FAR]),
            server("twin/twin", "node1", addresses=[WEB]),
            service("store/web", "web", WEB_SERVICE),
            service("twin/twin", "twin", TWIN_SERVICE),
            service("far/api", "api", IMPORTED, annotations={"ovnbridge.io/namespaces": "*"}),
        )
        await lab.wait_pods(timeout=90)
        await settle(lab)
        yield lab


def policy(space, *sources):
    spec = {"podSelector": {}, "ingress": [{"from": list(sources)}]}
    metadata = {"name": "only", "namespace": space}
    return {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": metadata, "spec": spec}


async def test_a_public_address_shows_the_client_moves_and_changes_no_other_pods_egress(lab):
    async with existing(lab, ordered("PublicAddress", "store/www", target={"name": "web"})) as status:
        (public,) = status["addresses"]
        await expect(lab, "outside", public, ["web", OUTSIDE])
        traced = await commands.command(lab, "trace", OUTSIDE, public, "tcp", "80")
        assert traced.stdout.startswith("DELIVERED to pod store/web"), traced
        await expect(lab, "store/web", OUTSIDE, [public])
        await expect(lab, "store/next", OUTSIDE, [NODE2])
        await expect(lab, "store/web", DB, ["db", WEB])
        await expect(lab, "store/next", public, ["web", NEXT])
        async with existing(lab, ordered("PublicAddress", "far/api", target={"name": "api"})) as others:
            for client, source in (("store/next", NODE2), ("store/web", public)):
                await expect(lab, client, others["addresses"][0], ["api", source])
            assert await ask(lab, "twin/twin", others["addresses"][0]) == []
            assert " 0 received" in await output(lab, "store/next", "ping", "-c1", "-W1", "172.31.0.1")
        await apply(lab, policy("store", {"ipBlock": {"cidr": "203.0.113.11/32"}}))
        await settle(lab)
        assert await ask(lab, "outside", public) == []
        await lab.kubectl("delete", "networkpolicy", "-n", "store", "only")
        ports = [{"port": 8080, "targetPort": 80}]
        await apply(lab, ordered("PublicAddress", "store/www", target={"name": "next"}, ports=ports))
        await expect(lab, "outside", public, ["next", OUTSIDE], 8080)
        assert (await ask(lab, "outside", public), await ask(lab, "store/next", OUTSIDE)) == ([], [NODE2])


async def test_a_guest_keeps_its_public_address_and_its_connections_through_migrations(lab):
    manifest = objects.bridged_machine("store", "guest", {})
    machine = Machine(lab, await (await lab.client()).create(VIRTUAL_MACHINE, manifest), NamespaceGuest())
    published = ordered("PublicAddress", "store/guest", target={"kind": "VirtualMachine", "name": "guest"})
    await machine.start("node1")
    async with existing(lab, published) as status, held.Connections() as connections:
        connections.push_async_callback(machine.stop)
        outside = await host_netns(lab, "outside")
        for netns in (outside, machine.guest.netns):
            connections.listen(netns)
        ends = ((outside, status["addresses"][0]), (machine.guest.netns, OUTSIDE))
        for node in ("node2", "node3"):
            opened = [await connections.open(netns, (host, held.PORT), use) for netns, host in ends for use in held.Use]
            for connection in opened:
                connection.start()
            await machine.migrate(node)
            assert {await connection.result() for connection in opened} == {held.Result.SURVIVED}


async def test_a_chain_is_open_between_neighbours_only_and_a_selector_means_the_peers_pod(lab):
    await expect(lab, "store/web", DB, ["db", WEB])
    await expect(lab, "data/db", FAR, ["api", DB])
    await expect(lab, "data/db", WEB, ["web", DB])
    for client, server_address in (("store/web", FAR), ("far/api", WEB), ("twin/twin", DB), ("far/api", OUTSIDE)):
        assert await ask(lab, client, server_address) == []
    assert await ask(lab, "data/db", IMPORTED) == []
    await apply(lab, policy("data", {"namespaceSelector": {}, "podSelector": {"matchLabels": {"name": "web"}}}))
    await settle(lab)
    assert (await ask(lab, "store/web", DB), await ask(lab, "store/next", DB)) == (["db", WEB], [])
    await lab.kubectl("delete", "networkpolicy", "-n", "data", "only")


async def test_a_withdrawal_ends_an_open_connection_and_no_other(lab):
    async with open_connection(lab, "store/web", DB) as withdrawn, open_connection(lab, "far/api", DB) as other:
        await apply(lab, STORE | {"spec": STORE["spec"] | {"peers": []}})
        await settle(lab)
        with contextlib.suppress(ConnectionError):
            assert not await withdrawn()
        assert await other()
    await apply(lab, STORE)


@contextlib.asynccontextmanager
async def laptop(lab, *options):
    """It sends more through the tunnel than its configuration says, as a hostile one would."""
    printed = await ovnbridge(lab, "vpn", "client", "store/office", "laptop", "--no-dns", *options)
    file = lab.directory / f"wg{time.time_ns() % 10**9}.conf"
    file.write_text(printed.replace("AllowedIPs = ", "AllowedIPs = 192.168.0.0/16, 172.30.0.102/32, "))
    await lab.outside_exec("bash", "-c", f"wg-quick up {file} > {file}.log 2>&1 || ! cat {file}.log >&2")
    try:
        yield
    finally:
        await lab.outside_exec("wg-quick", "down", str(file))


async def vpn_status(lab):
    return json.loads(await lab.kubectl("get", "tenantvpn", "-n", "store", "office", "-o", "json"))["status"]


async def active_node(lab):
    for node in json.loads(await lab.kubectl("get", "nodes", "-o", "json"))["items"]:
        if '"active":true' in node["metadata"]["annotations"].get("ovnbridge.io/vpn-reports", ""):
            return node["metadata"]["name"]
    return None


async def test_a_site_and_the_pods_reach_each_other_only_with_the_listed_cidrs(lab):
    async def pings_from(source):
        return " 1 received" in await output(lab, "outside", "ping", "-c1", f"-W{SLOWDOWN:g}", "-I", source, WEB)

    private = wireguard.new_private_key()
    (lab.directory / "site.key").write_text(private)
    site = {"name": "laptop", "publicKey": wireguard.public_key_of(private), "cidrs": ["172.20.0.0/24"]}
    listed, unlisted = "172.20.0.1", "172.21.0.1"
    for host in (listed, unlisted):
        await lab.outside_exec("ip", "address", "add", host, "dev", "lo")
    vpn = ordered("TenantVPN", "store/office", peers=[site])
    async with existing(lab, vpn), laptop(lab, f"--key={lab.directory / 'site.key'}"):
        await until(lambda: pings_from(listed), "the site reaches a pod", PATIENCE)
        assert not await pings_from(unlisted)
        await expect(lab, "store/web", listed, [WEB])
        assert await ask(lab, "twin/twin", listed) == []
        traced = await commands.command(lab, "trace", "store/web", listed, "tcp", "80")
        assert "to peer laptop of TenantVPN store/office" in traced.stdout, traced
        traced = await commands.command(lab, "trace", listed, "store/web", "tcp", "80")
        assert (traced.returncode, "from peer laptop" in traced.stdout) == (0, True), traced


async def test_a_laptop_reaches_only_its_network_also_after_the_gateways_node_has_failed(lab):
    async with existing(lab, ordered("TenantVPN", "store/office")), laptop(lab):
        await expect(lab, "outside", WEB, ["web", LAPTOP])
        await expect(lab, "outside", WEB_SERVICE, ["web", LAPTOP])
        assert (await ask(lab, "outside", DNS, 53, "udp"))[:1] == ["dns"]
        await expect(lab, "store/web", DB, ["db", WEB])
        assert (await ask(lab, "store/web", IMPORTED))[:1] == ["api"]
        for closed in (DB, FAR, TWIN_SERVICE, IMPORTED):
            assert await ask(lab, "outside", closed) == []
        assert " 0 received" in await output(lab, "outside", "ping", "-c1", "-W1", NODE2)

        accepting = [*peers("store/main", vpnCIDRs=["100.66.0.0/24"]), *peers("far/main")]
        await apply(lab, DATA | {"spec": DATA["spec"] | {"peers": accepting}})
        await expect(lab, "outside", DB, ["db", LAPTOP])

        async def has_handshake():
            return (await vpn_status(lab))["peers"][0].get("lastHandshake")

        await until(has_handshake, "the status has the handshake", 2 * PATIENCE)
        await lab.kubectl("wait", "--for=condition=Standby", "-n", "store", "tenantvpn/office")
        failed = await active_node(lab)
        target, name = (NEXT, "next") if failed == "node1" else (WEB, "web")
        for link in "ux":
            await lab.node_exec("fabric", "ip", "link", "set", f"{link}-{failed}", "down")
        started = time.monotonic()
        await expect(lab, "outside", target, [name, LAPTOP])
        print(f"the VPN works again {time.monotonic() - started:.1f} s after {failed} has failed")

        await lab.kubectl("patch", "-n", "store", "tenantvpn/office", "--type=merge", "-p", '{"spec": {"peers": []}}')

        async def is_cut_off():
            return await ask(lab, "outside", target) == []

        await until(is_cut_off, "the removed key has no traffic", PATIENCE)
        for link in "ux":
            await lab.node_exec("fabric", "ip", "link", "set", f"{link}-{failed}", "up")
