"""NAT in OVN with packets, as the lab's outside host sees them, in both families.

The tests share one lab and run in their order. `make test-kernel-nat` runs them on the kernel datapath.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
import signal
from itertools import pairwise

import pytest
import pytest_asyncio
from ovnbridge_lab import Lab, Network
from ovnbridge_lab.emulation import kernel_datapath
from ovnbridge_lab.processes import SLOWDOWN

from tests.support.manifests import apply, ovn, pod
from tests.support.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(300 * SLOWDOWN)]
FAMILIES = pytest.mark.parametrize("family", [0, 1], ids=["IPv4", "IPv6"])
PATIENCE = round(30 * SLOWDOWN)
OUTSIDE = ("203.0.113.10", "2001:db8:113::10")
INSIDE = "10.70.0.0/24,fd00:10:70::/112"
GATEWAY = "ovn.kubernetes.io/external-gw"
SERVER = """
import socket, sys, threading
def text(peer):
    return f"{sys.argv[1]} {peer[0].removeprefix('::ffff:')}\\n".encode()
def datagrams():
    udp = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
    udp.bind(("::", 80))
    while True:
        _, peer = udp.recvfrom(99)
        udp.sendto(text(peer), peer)
threading.Thread(target=datagrams).start()
server = socket.create_server(("", 80), family=socket.AF_INET6, dualstack_ipv6=True)
while True:
    connection, peer = server.accept()
    with connection:
        connection.recv(999)
        connection.sendall(b"HTTP/1.0 200 OK\\r\\n\\r\\n" + text(peer))
"""


def public(number):
    return f"172.31.0.{number}", f"fd00:172:31::{number}"


def private(number):
    return f"10.70.0.{number}", f"fd00:10:70::{number}"


def custom(kind, name, **spec):
    return {"apiVersion": "kubeovn.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def eip(name, number, **spec):
    return custom("OvnEip", name, v4Ip=public(number)[0], v6Ip=public(number)[1], **spec)


def dnat(name, port, protocol="tcp", target="db.default", **spec):
    ports = {"externalPort": str(port), "internalPort": "80", "protocol": protocol}
    return custom("OvnDnatRule", name, **{"ovnEip": "ports", "ipName": target, **ports, **spec})


def server(name, node, subnet="", number=0, **annotations):
    annotations |= {"ip_address": ",".join(private(number))} if number else {}
    container = {"image": "python", "command": ["/usr/bin/python3", "-c", SERVER, name]}
    return pod(name, node, ovn(**annotations), subnet=subnet, labels={"name": name}, container=container)


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=["userspace", "kernel"])
async def lab(request):
    if request.param == "kernel" and not kernel_datapath():
        pytest.skip("this kernel has no module openvswitch: use `make test-kernel-nat`")
    network = Network(
        pods="10.16.0.0/16,fd00:10:16::/112",
        join="100.64.0.0/16,fd00:100:64::/112",
        services="10.96.0.0/12,fd00:10:96::/112",
    )
    async with Lab(nodes=3, datapath=request.param, network=network) as lab:
        await lab.kubectl("label", "node", "node1", "node2", f"{GATEWAY}=true")
        await apply(
            lab,
            custom("ProviderNetwork", "net1", defaultInterface="eth1"),
            custom("Vlan", "untagged", id=0, provider="net1"),
            custom("Subnet", "external", vlan="untagged", cidrBlock="172.31.0.0/24,fd00:172:31::/64"),
            *(custom("Vpc", name, enableExternal=True) for name in ("blue", "red")),
            *(custom("Subnet", f"{name}-net", vpc=name, cidrBlock=INSIDE) for name in ("blue", "red")),
            server("web", "node3", "blue-net", 10),
            server("db", "node3", "blue-net", 11),
            server("twin", "node3", "red-net", 11),
            server("plain", "node3"),
            *(eip(name, number) for name, number in (("blue", 20), ("red", 21), ("web", 22), ("ports", 23))),
            *(custom("OvnSnatRule", name, ovnEip=name, vpcSubnet=f"{name}-net") for name in ("blue", "red")),
            custom("OvnFip", "web", ovnEip="web", ipName="web.default"),
            dnat("db-tcp", 8080),
            dnat("db-udp", 8080, "udp"),
        )
        await lab.wait_pods("default", timeout=PATIENCE)
        yield lab


async def run(lab, place, *command, timeout=PATIENCE):
    execute = lab.node_exec if place in ("outside", "fabric", *lab.node_names) else lab.exec
    return await execute(place, *command, check=False, timeout=timeout)


async def ask(lab, place, host, port=80, protocol="tcp"):
    """Return the words of one answer: the outside host names the source, and a pod names itself and the source."""
    if protocol == "udp":
        script = f"exec 3<>/dev/udp/{host}/{port}; echo >&3; timeout {SLOWDOWN} head -n1 <&3"
        return (await run(lab, place, "bash", "-c", script)).stdout.split()
    url = f"http://[{host}]:{port}/" if ":" in host else f"http://{host}:{port}/"
    return (await run(lab, place, "curl", "-sg", "--noproxy", "*", "--max-time", "2", url)).stdout.split()


async def expect(lab, place, host, wanted, port=80, protocol="tcp"):
    answers = []

    async def answered():
        answers.append(await ask(lab, place, host, port, protocol))
        return answers[-1] == wanted

    try:
        await until(answered, timeout=PATIENCE)
    except TimeoutError:
        pytest.fail(f"{place} -> {host} {protocol} {port}: {answers[-3:]}, not {wanted}")


async def status(lab, kind, name):
    return json.loads(await lab.kubectl("get", kind, name, "-o", "json")).get("status", {})


async def active_node(lab, port):
    found = await lab.sbctl("--bare", "--columns=chassis", "find", "Port_Binding", f"logical_port=cr-{port}")
    return found.strip() and (await lab.sbctl("--bare", "--columns=name", "list", "Chassis", found.strip())).strip()


@contextlib.asynccontextmanager
async def pinging(lab, place, host, result):
    """Ping every 50 ms. Afterwards `result` has the number of lost packets and the longest silence in seconds."""
    prefix = await (lab.remote.in_machine(place) if place == "outside" else lab.pod_prefix(place))
    prefix = (*prefix, "setpriv", "--pdeathsig", "TERM")  # nsenter forks, and passes no signal on.
    ping = await asyncio.create_subprocess_exec(
        *prefix, "ping", "-nD", "-i0.05", f"-w{4 * PATIENCE}", host, stdout=asyncio.subprocess.PIPE
    )
    replies = []

    async def read():
        async for line in ping.stdout:
            if found := re.match(rb"\[([\d.]+)\] \d+ bytes .*icmp_seq=(\d+)", line):
                replies.append((float(found[1]), int(found[2])))

    async def flowing():
        count = len(replies)
        await until(lambda: len(replies) > count + 20, f"{place} pings {host}", PATIENCE)

    reader = asyncio.create_task(read())
    try:
        await flowing()
        yield
        await flowing()
    finally:
        with contextlib.suppress(ProcessLookupError):
            ping.terminate()
        await ping.wait()
        await reader
    result["lost"] = replies[-1][1] - replies[0][1] + 1 - len({number for _, number in replies})
    result["silence"] = max(after[0] - before[0] for before, after in pairwise(replies))


@FAMILIES
async def test_two_vpcs_with_one_cidr_leave_with_their_own_addresses(lab, family):
    await expect(lab, "db", OUTSIDE[family], [public(20)[family]])
    await expect(lab, "twin", OUTSIDE[family], [public(21)[family]])


@FAMILIES
async def test_a_floating_ip_works_in_both_directions(lab, family):
    await expect(lab, "web", OUTSIDE[family], [public(22)[family]])
    await expect(lab, "outside", public(22)[family], ["web", OUTSIDE[family]])
    assert (await status(lab, "ovn-fip", "web"))["ready"]


@FAMILIES
@pytest.mark.parametrize("protocol", ["tcp", "udp"])
async def test_tcp_and_udp_share_a_forwarded_port(lab, family, protocol):
    await expect(lab, "outside", public(23)[family], ["db", OUTSIDE[family]], 8080, protocol)


@FAMILIES
async def test_pods_reach_the_eips_of_their_own_and_of_another_vpc(lab, family):
    await expect(lab, "db", public(22)[family], ["web", private(11)[family]])
    await expect(lab, "web", public(23)[family], ["db", private(10)[family]], 8080)
    for name, host, port in (("web", public(22)[family], 80), ("db", public(23)[family], 8080)):
        assert (await ask(lab, name, host, port))[:1] == [name], "a backend calls its own EIP"
    await expect(lab, "twin", public(22)[family], ["web", public(21)[family]])


@pytest.mark.parametrize("kind", ["centralized", "distributed"])
async def test_the_type_of_a_floating_ip_is_edited_in_place(lab, kind):
    await apply(lab, custom("OvnFip", "web", ovnEip="web", ipName="web.default", type=kind))

    async def placed():
        return bool((await status(lab, "ovn-fip", "web")).get("macAddress")) == (kind == "distributed")

    await until(placed, timeout=PATIENCE)
    await lab.nbctl("--wait=hv", "sync")
    await expect(lab, "outside", public(22)[0], ["web", OUTSIDE[0]])
    # OVN announces the new MAC address only for IPv4.
    await lab.node_exec("fabric", "ip", "-6", "neighbour", "flush", "dev", "external")
    for family in (0, 1):
        await expect(lab, "web", OUTSIDE[family], [public(22)[family]])


async def test_an_invalid_edit_keeps_the_translation_and_a_valid_one_moves_it(lab):
    await apply(lab, dnat("db-tcp", 8080, ovnEip="absent"))

    async def reported():
        return "OvnEip absent does not exist" in json.dumps(await status(lab, "ovn-dnat-rule", "db-tcp"))

    await until(reported, timeout=PATIENCE)
    assert await ask(lab, "outside", public(23)[0], 8080) == ["db", OUTSIDE[0]]
    await apply(lab, dnat("db-tcp", 8081, ovnEip="red", target="twin.default"))
    await expect(lab, "outside", public(21)[0], ["twin", OUTSIDE[0]], 8081)
    await expect(lab, "outside", public(23)[0], [], 8080)
    await lab.kubectl("delete", "ovn-dnat-rule", "db-tcp")
    await expect(lab, "outside", public(21)[0], [], 8081)
    assert await ask(lab, "twin", OUTSIDE[0]) == [public(21)[0]], "the SNAT on the same EIP stays"


async def test_load_balancer_rules_on_an_eip(lab):
    rule = {"selector": ["name:db"], "ports": [{"name": "web", "port": 90, "targetPort": 80, "protocol": "TCP"}]}
    await apply(
        lab,
        custom("RouterLBRule", "db", vpc="blue", ovnEip="ports", **rule),
        custom("Vip", "db", subnet="blue-net", type="switch_lb_vip", v4ip=private(100)[0]),
        custom("SwitchLBRule", "db", vip=private(100)[0], **rule),
        dnat("to-rule", 91, target="db", ipType="vip", internalPort="90"),
    )
    for port in (90, 91):
        await expect(lab, "outside", public(23)[0], ["db", OUTSIDE[0]], port)


async def test_a_deleted_snat_rule_stops_translating(lab):
    await lab.kubectl("delete", "ovn-snat-rule", "red")
    await expect(lab, "twin", OUTSIDE[0], [])
    await lab.kubectl("delete", "ovn-eip", "red")


@FAMILIES
async def test_the_default_vpc_uses_rules_and_annotations(lab, family):
    """The outside host has a route to the nodes, so a packet with a node's address would get an answer."""
    nodes = lab.options.node_addresses(3)
    await apply(
        lab, server("floating", "node3", eip=",".join(public(30))), server("shared", "node3", snat=public(31)[0])
    )
    await lab.wait_pods("default", timeout=PATIENCE)
    assert await ask(lab, "floating", OUTSIDE[family]) != [nodes[family]]
    config = {"enable-external-gw": "true", "type": "centralized"}
    meta = {"name": "ovn-external-gw-config", "namespace": "kube-system"}
    await apply(lab, {"apiVersion": "v1", "kind": "ConfigMap", "metadata": meta, "data": config})
    await expect(lab, "floating", OUTSIDE[family], [public(30)[family]])
    await expect(lab, "outside", public(30)[family], ["floating", OUTSIDE[family]])
    await expect(lab, "shared", OUTSIDE[family], [] if family else [public(31)[0]])
    await expect(lab, "plain", OUTSIDE[family], [nodes[family]])
    assert (await run(lab, "floating", "ping", "-c1", "-W3", lab.options.node_addresses(1)[family])).returncode == 0

    await apply(lab, eip("plain", 32), dnat("plain", 8080, ovnEip="plain", target="plain.default"))
    await expect(lab, "outside", public(32)[family], ["plain", OUTSIDE[family]], 8080)
    await apply(lab, custom("OvnSnatRule", "plain", ovnEip="plain", ipName="plain.default"))
    await expect(lab, "plain", OUTSIDE[family], [public(32)[family]])
    await lab.kubectl("delete", "ovn-snat-rule", "plain")


async def test_without_its_annotation_a_pod_leaves_through_its_node(lab):
    await lab.kubectl("annotate", "pod", "shared", "ovn.kubernetes.io/snat-")
    await expect(lab, "shared", OUTSIDE[0], [lab.options.node_addresses(3)[0]])
    assert public(31)[0] not in await lab.nbctl("lr-nat-list", "ovn-cluster")


async def test_a_restart_of_the_controller_writes_nothing_and_loses_no_packet(lab):
    async def rows():
        tables = ("NAT", "Load_Balancer", "Logical_Router", "Logical_Router_Port", "Logical_Router_Policy")
        kinds = "ovn-eips,ovn-fips,ovn-snat-rules,ovn-dnat-rules,vpcs"
        versions = await lab.kubectl("get", kinds, "-o", "jsonpath={.items[*].metadata.resourceVersion}")
        return [versions, *[await lab.nbctl("list", table) for table in tables]]

    async def settled():
        before = await rows()
        await asyncio.sleep(SLOWDOWN)
        return before == await rows() and before

    before, result = await until(settled, timeout=PATIENCE), {}
    async with pinging(lab, "db", OUTSIDE[0], result):
        await lab.component("controller").restart()
        await apply(lab, custom("Vip", "after-restart", subnet="ovn-default"))
        await until(lambda: status(lab, "vip", "after-restart"), "the new controller writes", PATIENCE)
    assert result["lost"] == 0
    assert await until(settled, timeout=PATIENCE) == before


async def test_ecmp_uses_the_nodes_that_answer_bfd(lab):
    await apply(
        lab,
        *(custom("OvnEip", node, type="lsp", v4Ip=public(40 + n)[0]) for n, node in enumerate(("node1", "node2"))),
        custom("Vpc", "blue", enableExternal=True, enableBfd=True),
        custom("Subnet", "blue-net", vpc="blue", cidrBlock=INSIDE, enableEcmp=True),
    )

    async def sessions(*wanted):
        found = await lab.nbctl("--bare", "--columns=dst_ip", "find", "BFD", "status=up")
        return sorted(found.split()) == [public(number)[0] for number in wanted]

    await until(lambda: sessions(40, 41), "both sessions are up", PATIENCE)
    assert (await status(lab, "ovn-eip", "node1"))["ready"]
    await expect(lab, "db", OUTSIDE[0], [public(20)[0]])
    for node, other in (("node1", 41), ("node2", 40)):
        agent = lab.component(f"cni-{node}")
        await agent.stop()
        await until(lambda other=other: sessions(other), f"the session with {node} is down", PATIENCE)
        await expect(lab, "db", OUTSIDE[0], [public(20)[0]])
        assert [await ask(lab, "db", OUTSIDE[0]) for _ in range(5)] == [[public(20)[0]]] * 5
        await agent.start()
        await until(lambda: sessions(40, 41), f"the session with {node} recovers", PATIENCE)
    await apply(lab, custom("Vpc", "blue", enableExternal=True, enableBfd=False))
    await lab.kubectl("delete", "ovn-eip", "node1", "node2")

    async def removed():
        return "ovnext0" not in await lab.vsctl("node1", "list-ports", "br-int")

    await until(removed, timeout=PATIENCE)
    await expect(lab, "db", OUTSIDE[0], [public(20)[0]])


async def test_another_gateway_node_takes_over(lab):
    """The node loses all links at once, as when its power fails. `bench nat-failover` measures the silence."""
    before, result = await active_node(lab, "blue-external"), {}
    async with pinging(lab, "db", OUTSIDE[0], result):
        await lab.node_exec("fabric", "sh", "-c", f"ip link set u-{before} down; ip link set x-{before} down")
        for daemon in ("ovn-controller", "cni"):
            await lab.component(f"{daemon}-{before}").kill(signal.SIGSTOP)
    print(f"silence of {result['silence']:.2f} s")
    assert await active_node(lab, "blue-external") not in ("", before)
    for family in (0, 1):
        await expect(lab, "db", OUTSIDE[family], [public(20)[family]])
        await expect(lab, "outside", public(23)[family], ["db", OUTSIDE[family]], 8080, "udp")
