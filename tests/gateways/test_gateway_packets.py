"""One short test for each kind of gateway, in both families.

Each serves a tenant whose VPC has a peer, and runs in a namespace with a default-deny NetworkPolicy.
"""

from __future__ import annotations

import asyncio

import pytest
import pytest_asyncio

from tests.support.gateway_lab import DUAL_STACK, OUTSIDE, attachment, macvlan, python, seen
from tests.support.labs import chart_lab
from tests.support.manifests import apply, custom_resource, ovn, pod
from tests.support.nat_gateway_lab import install_multus
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")

_SIZES = """
import socket, sys, threading
def serve(host):
    server = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_DGRAM)
    server.bind((host, int(sys.argv[1])))
    ready.release()
    while True:
        size, client = server.recvfrom(9)
        server.sendto(bytes(int(size)), client)
ready = threading.Semaphore(0)
for host in sys.argv[2:]:
    threading.Thread(target=serve, args=(host,), daemon=True).start()
    ready.acquire()
print("listening", flush=True)
sys.stdin.read()
"""
_ASK_FULL_SIZE = """
import select, socket, sys
client = socket.socket(socket.AF_INET6 if ":" in sys.argv[2] else socket.AF_INET, socket.SOCK_DGRAM)
client.connect((sys.argv[2], int(sys.argv[1])))
for _ in range(20):  # The first reply only teaches the server the path MTU.
    client.send(b"1450")
    if select.select([client], [], [], 0.3)[0]:
        print(len(client.recv(2000)))
        break
"""


def namespace(name):
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}


def vpc(name, number, peer, peer_number):
    """Return a tenant's namespace, VPC and subnet, and its pod `client`."""
    side = 1 if number < peer_number else 2
    peering = {"remoteVpc": peer, "localConnectIP": f"169.254.0.{side}/30,fd00:254::{side}/126"}
    routes = [
        {"cidr": f"10.{peer_number}.0.0/24", "nextHopIP": f"169.254.0.{3 - side}"},
        {"cidr": f"fd{peer_number}::/64", "nextHopIP": f"fd00:254::{3 - side}"},
    ]
    client = pod(
        "client", "node2", ovn(ip_address=f"10.{number}.0.10,fd{number}::10"), namespace=name, subnet=f"{name}-net"
    )
    client["metadata"]["labels"] = {"app": "client"}
    return (
        namespace(name),
        custom_resource("Vpc", name, namespaces=[name], vpcPeerings=[peering], staticRoutes=routes),
        custom_resource(
            "Subnet", f"{name}-net", vpc=name, cidrBlock=f"10.{number}.0.0/24,fd{number}::/64", namespaces=[name]
        ),
        client,
    )


def default_deny(space):
    """Isolate every pod of a namespace but the client."""
    types = ["Ingress", "Egress"]
    client = {"podSelector": {"matchLabels": {"app": "client"}}, "ingress": [{}], "egress": [{}]}
    return [
        {
            "apiVersion": "networking.k8s.io/v1",
            "kind": "NetworkPolicy",
            "metadata": {"name": name, "namespace": space},
            "spec": {**spec, "policyTypes": types},
        }
        for name, spec in (("deny", {"podSelector": {}}), ("client", client))
    ]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab():
    async with chart_lab(nodes=2, network=DUAL_STACK) as lab:
        await install_multus(lab)
        await apply(lab, *vpc("red", 70, "blue", 71), *vpc("blue", 71, "red", 70), namespace("gateways"))
        await apply(lab, *default_deny("red"), *default_deny("gateways"))
        for space in ("red", "blue"):
            await lab.wait_pods(space)
        yield lab


async def check_egress(lab, space, sources, peers, port):
    for family, source in enumerate(sources):

        async def is_translated(family=family, source=source):
            return await seen(lab, "client", family, space) == source

        await until(is_translated, f"the source is {source}", timeout=60)
    await lab.outside_exec("sh", "-c", "ip route flush cache; ip -6 route flush cache")
    async with python(lab, "outside", _SIZES, port, *OUTSIDE):
        asked = (
            lab.exec("client", "/usr/bin/python3", "-c", _ASK_FULL_SIZE, port, host, namespace=space, timeout=30)
            for host in OUTSIDE
        )
        assert [done.stdout for done in await asyncio.gather(*asked)] == ["1450\n"] * 2
    for peer in peers:
        await lab.exec("client", "ping", "-c1", "-w10", peer, namespace=space, timeout=30)


@pytest.mark.packets("egress-gateway")
async def test_an_egress_gateway_translates_and_leaves_the_peering_alone(lab):
    addresses = ("172.31.0.20", "fd00:172:31::20")
    wire = custom_resource("Subnet", "wire", provider="wire.red", cidrBlock="172.31.0.0/25,fd00:172:31::/120")
    wire["metadata"]["annotations"] = {"ovnbridge.io/namespaces": "red"}
    spec = {"internalSubnet": "red-net", "externalSubnet": "wire", "externalIPs": [",".join(addresses)]}
    gateway = custom_resource(
        "VpcEgressGateway", "out", vpc="red", policies=[{"snat": True, "subnets": ["red-net"]}], **spec
    )
    gateway["metadata"]["namespace"] = "red"
    await apply(lab, macvlan("wire", "red"), wire, gateway)
    await check_egress(lab, "red", addresses, ("10.71.0.10", "fd71::10"), "7001")


@pytest.mark.packets("nat-gateway")
async def test_a_nat_gateway_without_an_own_address_translates_and_leaves_the_peering_alone(lab):
    addresses = ("172.31.0.210", "fd00:172:31::210")
    spec = {"namespace": "gateways", "externalSubnets": ["bare"], "internalSubnets": ["blue-net"], "noDefaultEIP": True}
    await apply(
        lab,
        attachment("bare", "gateways", type="macvlan", master="eth1"),
        custom_resource("Vpc", "unused"),  # The two external subnets overlap, which one VPC does not allow.
        custom_resource(
            "Subnet", "bare", vpc="unused", provider="bare.gateways", cidrBlock="172.31.0.0/24,fd00:172:31::/64"
        ),
        custom_resource("VpcNatGateway", "blue", vpc="blue", subnet="blue-net", lanIp="10.71.0.254,fd71::254", **spec),
        custom_resource(
            "IptablesEIP", "blue", natGwDp="blue", externalSubnet="bare", v4ip=addresses[0], v6ip=addresses[1]
        ),
        custom_resource("IptablesSnatRule", "blue", eip="blue", internalCIDR="10.71.0.0/24,fd71::/64"),
    )
    await check_egress(lab, "blue", addresses, ("10.70.0.10", "fd70::10"), "7002")
    gateway_pod = ("-n", "gateways", "pod/vpc-nat-gw-blue-0")
    await lab.kubectl(
        "wait", r"--for=jsonpath={.metadata.annotations.ovn\.kubernetes\.io/vpc_nat_gw_init}=true", *gateway_pod
    )
    shown = await lab.exec("vpc-nat-gw-blue-0", "ip", "-br", "-4", "address", "show", "net1", namespace="gateways")
    assert shown.stdout.split()[2::3] == ["172.31.0.210/24"]
