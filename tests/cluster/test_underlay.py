"""Provider networks on the nodes' second interface, which has an address, a route and the default route of the host."""

from __future__ import annotations

import asyncio
import contextlib
import json
import random
import re
import signal
import sys
from collections.abc import AsyncIterator, Awaitable, Callable

import pytest
import pytest_asyncio
from echo import echoing, megabyte
from ovnbridge_lab import Lab

from tests.support.labs import chart_lab
from tests.support.manifests import apply, custom_resource, pod
from tests.support.pings import PING, lost_none
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")

WIRE, FAR, CLIENT = "172.31.0.1", "198.51.100.0/24", "192.0.2.9"
"""A machine on the wire, a network behind it, and an address behind it that only the default route leads to."""
HOSTS = {"node1": "172.31.0.11", "node2": "172.31.0.12"}
ECHO = "import socket as s; c = s.create_server(('', 7007)).accept()[0]\nwhile d := c.recv(99): c.sendall(d)"
TALK = f"""
import socket, sys
connection = socket.create_connection(("{HOSTS["node1"]}", 7007), timeout=20, source_address=("{CLIENT}", 0))
for line in sys.stdin:
    connection.sendall(line.encode())
    print(connection.recv(99).decode(), end="", flush=True)
"""
FRAME = """
import socket, sys
wire = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
wire.sendto(bytes.fromhex("ff" * 6 + sys.argv[2] + "88b5") + bytes(46), (sys.argv[1], 0))
"""


NETWORK = custom_resource("ProviderNetwork", "net1", defaultInterface="eth1")


@contextlib.asynccontextmanager
async def wired_lab() -> AsyncIterator[Lab]:
    async with chart_lab(nodes=2) as lab:
        for node, address in HOSTS.items():
            await lab.node_exec(node, "ip", "address", "add", f"{address}/24", "dev", "eth1")
            await lab.node_exec(node, "ip", "route", "add", FAR, "via", WIRE, "dev", "eth1", "metric", "50")
            await lab.node_exec(node, "ip", "route", "replace", "default", "via", WIRE, "dev", "eth1")
        await lab.node_exec("fabric", "ip", "address", "add", f"{CLIENT}/32", "dev", "lo")
        yield lab


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab() -> AsyncIterator[Lab]:
    """Each test leaves the interfaces with their hosts."""
    async with wired_lab() as lab:
        yield lab


@pytest_asyncio.fixture(loop_scope="module")
async def own_lab() -> AsyncIterator[Lab]:
    async with wired_lab() as lab:
        yield lab


async def holds(lab: Lab, node: str, link: str) -> bool:
    """Whether this link, and no other, has the host's address and routes."""
    addresses = json.loads((await lab.node_exec(node, "ip", "-j", "-4", "address")).stdout)
    routes = json.loads((await lab.node_exec(node, "ip", "-j", "route")).stdout)
    with_it = [a["ifname"] for a in addresses for i in a["addr_info"] if i["local"] == HOSTS[node]]
    found = {(r["dst"], r["dev"], r.get("gateway"), r.get("metric")) for r in routes if r["dst"] in (FAR, "default")}
    return with_it == [link] and found == {(FAR, link, WIRE, 50), ("default", link, WIRE, None)}


async def moved(lab: Lab, link: str, *, timeout: float = 20) -> None:
    async def done() -> bool:
        return all([await holds(lab, node, link) for node in HOSTS])

    await until(done, timeout=timeout, what=f"the host's address and routes on {link}")


async def ready(lab: Lab) -> bool:
    status = json.loads(await lab.kubectl("get", "provider-network", "net1", "-o", "json")).get("status", {})
    return bool(status.get("ready")) and status["readyNodes"] == sorted(HOSTS)


@contextlib.asynccontextmanager
async def talking(lab: Lab) -> AsyncIterator[Callable[[bytes], Awaitable[bool]]]:
    """A connection from far away to the first node's own address; the question is whether it brings a word back."""
    prefix = await lab.remote.in_machine("node1")
    server = await asyncio.create_subprocess_exec(*prefix, sys.executable, "-c", ECHO)
    prefix = await lab.remote.in_machine("fabric")
    pipe = asyncio.subprocess.PIPE
    await until(lambda: _listening(lab), what="the echo server")
    client = await asyncio.create_subprocess_exec(*prefix, sys.executable, "-c", TALK, stdin=pipe, stdout=pipe)
    assert client.stdin is not None
    assert client.stdout is not None
    towards, back = client.stdin, client.stdout

    async def connected(word: bytes) -> bool:
        towards.write(word)
        return await asyncio.wait_for(back.readline(), 20) == word

    yield connected
    towards.close()  # ends the client, and that the server
    await asyncio.wait_for(asyncio.gather(client.wait(), server.wait()), 20)


@pytest.mark.packets("underlay")
async def test_pods_on_the_wire_and_the_host_as_before(lab: Lab) -> None:
    async with talking(lab) as connected:
        await _there_and_back(lab, connected)


async def _there_and_back(lab: Lab, connected: Callable[[bytes], Awaitable[bool]]) -> None:
    pipe = asyncio.subprocess.PIPE
    assert await connected(b"before\n")
    await apply(
        lab,
        NETWORK,
        custom_resource("Vlan", "v0", id=0, provider="net1"),
        custom_resource("Vlan", "v100", id=100, provider="net1"),
    )
    await moved(lab, "br-net1")
    assert await connected(b"during\n")
    await until(lambda: ready(lab), what="the network ready on both nodes")
    # The kernel here may know no VLANs: the tagged machine is an access port of the other node's switch.
    access = ("--", "set", "interface", "host100", "type=internal")
    await lab.vsctl("node2", "add-port", "br-net1", "host100", "tag=100", *access)
    await lab.node_exec("node2", "ip", "address", "add", "172.32.0.1/24", "dev", "host100")
    await lab.node_exec("node2", "ip", "link", "set", "host100", "up")
    await apply(
        lab,
        custom_resource(
            "Subnet", "flat", cidrBlock="172.31.0.0/24", gateway=WIRE, vlan="v0", excludeIps=list(HOSTS.values())
        ),
        custom_resource("Subnet", "tagged", cidrBlock="172.32.0.0/24", gateway="172.32.0.1", vlan="v100"),
        pod("flat", "node1", subnet="flat"),
        pod("tagged", "node1", subnet="tagged"),
    )
    await lab.wait_pods("default")
    prefix = await lab.remote.in_machine("fabric")
    watched = ("timeout", "20", "tcpdump", "-lnei", "x-node1", "-c2", "vlan 100 and icmp")
    seen = await asyncio.create_subprocess_exec(*prefix, *watched, stdout=pipe, stderr=pipe)
    assert seen.stderr is not None
    while b"listening" not in await seen.stderr.readline():
        pass
    for source, target in (("flat", WIRE), ("flat", HOSTS["node2"]), ("tagged", "172.32.0.1")):
        assert lost_none((await lab.exec(source, *PING, target, timeout=30)).stdout)
    assert b"vlan 100, " in (await seen.communicate())[0]
    await lab.kubectl("delete", "pod", "flat", "tagged")
    for kind, names in (("subnet", ("flat", "tagged")), ("vlan", ("v0", "v100")), ("provider-network", ("net1",))):
        await lab.kubectl("delete", kind, *names)
    await moved(lab, "eth1")
    assert await connected(b"after\n")

    async def forgotten() -> bool:
        labels = json.loads(await lab.kubectl("get", "node", "node1", "-o", "json"))["metadata"]["labels"]
        bridges = (await lab.vsctl("node1", "list-br")).split()
        return "br-net1" not in bridges and not any("provider-network" in label for label in labels)

    await until(forgotten, what="bridge and labels gone")


async def _listening(lab: Lab) -> bool:
    return ":7007" in (await lab.node_exec("node1", "ss", "-ltn")).stdout


async def test_the_bridge_has_the_interfaces_name(lab: Lab) -> None:
    """`exchangeLinkName`: the address stays under the host interface's name, and no connection is interrupted."""

    async def kinds() -> dict[str, str]:
        links = json.loads((await lab.node_exec("node1", "ip", "-j", "-d", "link")).stdout)
        return {link["ifname"]: link.get("linkinfo", {}).get("info_kind", "") for link in links}

    async def exchanged() -> bool:
        found = await kinds()
        bridge = "tun" if lab.options.datapath == "userspace" else "openvswitch"
        return (found.get("eth1"), found.get("br-net1")) == (bridge, "veth") and await holds(lab, "node1", "eth1")

    async def as_before() -> bool:
        found = await kinds()
        return found.get("eth1") == "veth" and "br-net1" not in found and await holds(lab, "node1", "eth1")

    async with talking(lab) as connected:
        await apply(lab, custom_resource("ProviderNetwork", "net1", defaultInterface="eth1", exchangeLinkName=True))
        await until(exchanged, what="names exchanged")
        assert await connected(b"during\n")
        await lab.kubectl("delete", "provider-network", "net1")
        await until(as_before, what="names as before")
        assert await connected(b"after\n")


async def test_an_agent_that_starts_announces_the_address(lab: Lab) -> None:
    """The previous agent may have been killed after it moved the address and before it notified the neighbours."""
    await apply(lab, NETWORK)
    await until(lambda: ready(lab), what="the network ready on both nodes")
    agent, address = lab.component("cni-node1"), HOSTS["node1"]
    await agent.kill(signal.SIGKILL)
    (route,) = json.loads((await lab.node_exec("fabric", "ip", "-j", "route", "get", address)).stdout)
    (bridge,) = json.loads((await lab.node_exec("node1", "ip", "-j", "link", "show", "br-net1")).stdout)
    outdated = ("dev", route["dev"], "lladdr", "02:00:00:00:00:01", "nud", "stale")
    await lab.node_exec("fabric", "ip", "neighbour", "replace", address, *outdated)
    await agent.start()

    async def known() -> bool:
        return bridge["address"] in (await lab.node_exec("fabric", "ip", "neighbour", "show", address)).stdout

    await until(known, what="the bridge's MAC address at the neighbour")
    await lab.kubectl("delete", "provider-network", "net1")
    await moved(lab, "eth1")


@pytest.mark.slow
@pytest.mark.timeout(1200)
async def test_the_address_outlives_the_bridge_and_the_agent(lab: Lab) -> None:
    """A userspace switch loses its links when it restarts, and an agent may be killed between any two steps."""
    await apply(lab, NETWORK)
    await moved(lab, "br-net1")
    await lab.component("vswitchd-node1").restart()
    await moved(lab, "br-net1")
    agent, moment = lab.component("cni-node1"), random.Random(19)
    async with talking(lab) as connected:
        for round_ in range(50):
            if round_ % 2:
                await apply(lab, NETWORK)
            else:
                await lab.kubectl("delete", "provider-network", "net1")
            await asyncio.sleep(moment.random() / 4)  # the moment of the kill, not a wait
            await agent.kill(signal.SIGKILL)
            await agent.start()
            await moved(
                lab, "br-net1" if round_ % 2 else "eth1", timeout=120
            )  # an agent starts slowly on a busy machine
            assert await connected(b"%d\n" % round_)
        await lab.kubectl("delete", "provider-network", "net1")
        await moved(lab, "eth1")


async def interconnected_pods(lab: Lab) -> dict[str, str]:
    """Start an overlay pod and a pod of a subnet with `u2oInterconnection` on each node; returns their addresses."""
    apart = {"vlan": "v0", "excludeIps": [WIRE, *HOSTS.values()]}
    subnet = custom_resource(
        "Subnet", "flat", cidrBlock="172.31.0.0/24", gateway=WIRE, u2oInterconnection=True, **apart
    )
    pods = [pod(f"{subnet}-{node}", node, subnet=subnet) for subnet in ("flat", "ovn-default") for node in HOSTS]
    await apply(lab, NETWORK, custom_resource("Vlan", "v0", id=0, provider="net1"), subnet, *pods)
    return {p["metadata"]["name"]: p["status"]["podIP"] for p in await lab.wait_pods("default")}


@pytest.mark.packets("u2o")
async def test_overlay_and_underlay_reach_each_other(lab: Lab) -> None:
    """`u2oInterconnection`: a router between both; without isolation, hosts may use it too, and get one answer each."""
    addresses = await interconnected_pods(lab)
    router = await lab.kubectl("get", "subnet", "flat", "-o", "jsonpath={.status.u2oInterconnectionIP}")
    await lab.node_exec("fabric", "ip", "route", "add", "10.16.0.0/16", "via", router)
    for source in addresses:
        for target, ip in addresses.items():
            output = (await lab.exec(source, *PING, ip, check=False, timeout=30)).stdout
            assert lost_none(output), f"{source} to {target}: {output}"
    output = (
        await lab.node_exec("fabric", "ping", "-c5", "-i0.1", "-W2", addresses["ovn-default-node1"], check=False)
    ).stdout
    assert " 0 received" in output, "a new cluster is isolated"
    await lab.kubectl("annotate", "vpc", "ovn-cluster", "ovnbridge.io/isolation=false")

    async def isolation_ended() -> bool:
        return "localnet.flat" not in await lab.nbctl("acl-list", "flat")

    await until(isolation_ended, what="the isolation's ACLs gone")
    await lab.nbctl("--wait=hv", "sync")
    await lab.node_exec("fabric", "ip", "neighbour", "flush", "to", router, "nud", "all")
    for target, ip in addresses.items():
        output = (await lab.node_exec("fabric", *PING, ip, check=False, timeout=30)).stdout
        assert lost_none(output), f"the wire to {target}: {output}"
    # A bridge sees frames of the router come from the wire whenever another node routes to a pod here.
    mac = await lab.kubectl("get", "subnet", "flat", "-o", "jsonpath={.status.u2oInterconnectionMAC}")
    for node in HOSTS:
        await lab.node_exec("fabric", sys.executable, "-c", FRAME, f"x-{node}", mac.replace(":", ""))
    assert lost_none((await lab.node_exec("fabric", *PING, addresses["ovn-default-node1"], timeout=30)).stdout)
    ends = {**addresses, "fabric": WIRE, "node2": lab.options.node_addresses(2)[0]}
    for server, ip in ends.items():  # their MTUs differ
        async with echoing(lab, server):
            for client in ends.keys() - {server}:
                await megabyte(lab, client, ip)

    async def static(count: int) -> bool:
        shown = await lab.node_exec("node1", "ovs-appctl", "fdb/show", "br-net1")
        return len(re.findall(f"{mac} +static", shown.stdout)) == count

    await lab.node_exec("node1", "ovs-appctl", "fdb/del", "br-net1", "0", mac)  # as a restart of vswitchd does
    await until(lambda: static(1), what="the router's entry back")
    await lab.kubectl("patch", "subnet", "flat", "--type=merge", "-p", '{"spec": {"u2oInterconnection": false}}')
    await until(lambda: static(0), what="the entry gone with the router")
    await lab.kubectl("delete", "pod", "flat-node1")  # Only a new pod gets the physical gateway.
    await apply(lab, pod("flat-node1", "node1", subnet="flat"))
    await lab.wait_pods("default")
    assert lost_none((await lab.exec("flat-node1", *PING, "203.0.113.1", timeout=30)).stdout)
    await lab.node_exec("fabric", "ip", "route", "del", "10.16.0.0/16")
    await lab.kubectl("annotate", "vpc", "ovn-cluster", "ovnbridge.io/isolation-")
    await lab.kubectl("delete", "pod", *addresses)
    for kind, name in (("subnet", "flat"), ("vlan", "v0"), ("provider-network", "net1")):
        await lab.kubectl("delete", kind, name)
    await moved(lab, "eth1")


@pytest.mark.slow
async def test_a_router_port_on_one_node_uses_its_mac_address_on_one_switch_port(lab: Lab) -> None:
    addresses = await interconnected_pods(lab)
    mac = await lab.kubectl("get", "subnet", "flat", "-o", "jsonpath={.status.u2oInterconnectionMAC}")
    pairs = [(f"ovn-default-{node}", to) for node in HOSTS for to in ("flat-node1", "flat-node2")]

    async def sent_by(*nodes: str) -> bool:
        """Return whether all pings are answered and exactly these nodes send frames with the router's address."""
        await lab.node_exec("fabric", "nft", "flush chain netdev count frames")
        for node in HOSTS:
            rule = f'add rule netdev count frames iifname "x-{node}" ether saddr {mac} counter'
            await lab.node_exec("fabric", "nft", rule)
        for source, target in pairs:
            if (await lab.exec(source, "ping", "-c2", "-i0.1", "-w2", addresses[target], check=False)).returncode:
                return False
        counted = (await lab.node_exec("fabric", "nft", "list chain netdev count frames")).stdout
        return tuple(re.findall(r'"x-(\w+)".* packets [1-9]', counted)) == nodes

    hook = "type filter hook ingress devices = { x-node1, x-node2 } priority 0;"
    await lab.node_exec("fabric", "nft", f"add table netdev count; add chain netdev count frames {{ {hook} }}")
    await until(lambda: sent_by("node1", "node2"), timeout=30, what="frames from both nodes")
    for nodes in ("node2,node1", "node1,node2"):
        await lab.kubectl("annotate", "--overwrite", "subnet", "flat", f"ovnbridge.io/router-nodes={nodes}")
        active = nodes.partition(",")[0]
        await until(lambda active=active: sent_by(active), timeout=30, what=f"frames from {active} alone")
    await lab.kubectl("annotate", "subnet", "flat", "ovnbridge.io/router-nodes-")
    await until(lambda: sent_by("node1", "node2"), timeout=30, what="frames from both nodes again")
    await lab.node_exec("fabric", "nft", "delete table netdev count")
    await lab.kubectl("delete", "pod", *addresses)
    for kind, name in (("subnet", "flat"), ("vlan", "v0"), ("provider-network", "net1")):
        await lab.kubectl("delete", kind, name)
    await moved(lab, "eth1")


@pytest.mark.slow
async def test_pods_start_on_a_switch_that_reflects_frames(lab: Lab) -> None:
    """With hairpin mode, the bridge sees its own pods' broadcasts arrive from the wire."""
    await lab.node_exec("fabric", "bridge", "link", "set", "dev", "x-node1", "hairpin", "on")
    subnet = custom_resource(
        "Subnet", "flat", cidrBlock="172.31.0.0/24", gateway=WIRE, vlan="v0", excludeIps=[*HOSTS.values()]
    )
    pods = [pod(node, node, subnet="flat") for node in HOSTS]
    await apply(lab, NETWORK, custom_resource("Vlan", "v0", id=0, provider="net1"), subnet, *pods)
    found = {p["metadata"]["name"]: p["status"]["podIP"] for p in await lab.wait_pods("default")}
    for target in (WIRE, found["node2"]):
        await lab.exec("node1", "ping", "-c2", "-i0.2", "-w5", target)
    await lab.kubectl("delete", "pod", "--all")

    async def removed() -> bool:
        shown = (await lab.node_exec("node1", "ovs-appctl", "fdb/show", "br-net1")).stdout
        return {line.split()[0] for line in shown.splitlines() if "static" in line} == {"LOCAL"}

    await until(removed, what="the pod's entry is removed")
    await lab.node_exec("fabric", "bridge", "link", "set", "dev", "x-node1", "hairpin", "off")
    for kind, name in (("subnet", "flat"), ("vlan", "v0"), ("provider-network", "net1")):
        await lab.kubectl("delete", kind, name)
    await moved(lab, "eth1")


async def links_with(lab: Lab, node: str, address: str) -> set[str]:
    shown = await lab.node_exec(node, "ip", "-j", "address", "show", "to", address)
    return {link["ifname"] for link in json.loads(shown.stdout) if any(link["addr_info"])}


@pytest.mark.slow
async def test_a_floating_address_follows_its_program(lab: Lab) -> None:
    """kube-vip and keepalived add and delete the address on eth1. The first one is there before the move."""
    floating = ("172.31.0.200/32", "172.31.0.201/24")
    await lab.node_exec("node1", "ip", "address", "add", floating[0], "dev", "eth1")
    await apply(lab, NETWORK)
    await moved(lab, "br-net1")
    shown = [await lab.node_exec(node, "ip", "-j", "link", "show", "br-net1") for node in HOSTS]
    assert len({json.loads(one.stdout)[0]["address"] for one in shown}) == len(HOSTS), "a MAC address for each node"
    await lab.node_exec("node1", "ip", "address", "add", floating[1], "dev", "eth1")
    for prefix in floating:
        address = prefix.partition("/")[0]

        async def only_on(wanted: str, address: str = address) -> bool:
            found = {node: await links_with(lab, node, address) for node in HOSTS}
            return found == {node: {"eth1", "br-net1"} if node == wanted else set() for node in HOSTS}

        await until(lambda: only_on("node1"), what=f"{address} on node1")
        await lab.node_exec("fabric", "ping", "-c1", "-w5", address)
        await lab.node_exec("node1", "ip", "address", "del", prefix, "dev", "eth1")
        await lab.node_exec("node2", "ip", "address", "add", prefix, "dev", "eth1")
        await until(lambda: only_on("node2"), what=f"{address} on node2")
        await lab.node_exec("fabric", "ping", "-c1", "-w5", address)
        await lab.node_exec("node2", "ip", "address", "del", prefix, "dev", "eth1")
    await lab.kubectl("delete", "provider-network", "net1")
    await moved(lab, "eth1")


@pytest.mark.slow
async def test_a_rejected_move_leaves_the_interface_as_it_was(lab: Lab) -> None:
    """The route's gateway is not reachable any more, so the kernel does not accept the route a second time."""
    for line in (
        "route add 203.0.113.77 dev eth1",
        "route add 10.99.0.0/16 via 203.0.113.77 dev eth1",
        "route del 203.0.113.77 dev eth1",
        "address add 2001:db8:7::11/64 dev eth1 nodad",
        "route add default via 2001:db8:7::1 dev eth1",
    ):
        await lab.node_exec("node1", "ip", *line.split())

    async def routes() -> list[str]:
        return [
            (await lab.node_exec("node1", "ip", flag, "route", "show", "dev", "eth1")).stdout for flag in ("-4", "-6")
        ]

    async def reported() -> bool:
        status = json.loads(await lab.kubectl("get", "provider-network", "net1", "-o", "json")).get("status", {})
        return any("The interface is unchanged" in c.get("message", "") for c in status.get("conditions", ()))

    before = await routes()
    await apply(lab, NETWORK)
    await until(reported, what="the reason in the status")
    assert await routes() == before
    assert "br-net1" not in await lab.vsctl("node1", "list-br")
    await lab.node_exec("node1", "ip", "route", "del", "10.99.0.0/16")
    await moved(lab, "br-net1")
    await lab.kubectl("delete", "provider-network", "net1")
    await moved(lab, "eth1")
    await lab.node_exec("node1", "ip", "-6", "route", "del", "default", "via", "2001:db8:7::1", "dev", "eth1")
    await lab.node_exec("node1", "ip", "address", "del", "2001:db8:7::11/64", "dev", "eth1")


@pytest.mark.userspace
async def test_an_interface_that_cannot_be_attached_to_the_bridge(lab: Lab) -> None:
    await apply(lab, custom_resource("ProviderNetwork", "net2", defaultInterface="eth0", excludeNodes=["node2"]))

    async def reported() -> bool:
        status = json.loads(await lab.kubectl("get", "provider-network", "net2", "-o", "json")).get("status", {})
        found = {c["node"]: c.get("message") for c in status.get("conditions", ())}
        return found == {"node1": "interface eth0 is a port of the OVS bridge br-phy"}

    await until(reported, what="the reason in the status")
    await lab.kubectl("delete", "provider-network", "net2")


@pytest.mark.features
async def test_uninstalling_returns_the_interface(own_lab: Lab) -> None:
    """The daemons have ended, and with a userspace switch the bridge's link and its addresses."""
    lab = own_lab
    await apply(lab, NETWORK)
    await moved(lab, "br-net1")

    async def served() -> bool:
        return "net1:br-net1" in await lab.vsctl("node1", "get", "Open_vSwitch", ".", "external_ids")

    await until(served, what="the bridge in use")
    for daemon in ("cni-node1", "vswitchd-node1"):
        await lab.component(daemon).stop()
    (database,) = lab.directory.glob("node1/**/conf.db")

    async def returned(datapath) -> str:
        call = f"u.return_interfaces(pathlib.Path('{database}'), datapath={datapath!r})"
        script = f"import pathlib, ovnbridge.node.uninstall as u; print(*{call})"
        return (await lab.node_exec("node1", sys.executable, "-c", script)).stdout

    own = (await lab.vsctl("node1", "get", "Bridge", "br-net1", "datapath_type")).strip('"\n')
    assert await returned("system" if own == "netdev" else "netdev") == "\n"
    assert await returned(own) == "br-net1: addresses and routes moved back to eth1\n"
    assert "provider-carried" not in await lab.vsctl("node1", "get", "Bridge", "br-net1", "external_ids")
    assert await holds(lab, "node1", "eth1")
