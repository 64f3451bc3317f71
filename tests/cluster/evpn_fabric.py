"""Objects and questions for a lab with an EVPN leaf. `ovnbridge_lab/leaf.py` describes the leaf's side."""

from __future__ import annotations

import contextlib
import json
import re
import shutil

import pytest
from cluster_harness import settle
from ovnbridge_lab import leaf
from ovnbridge_lab.processes import SLOWDOWN

from tests.support.labs import chart_lab
from tests.support.manifests import apply, custom_resource
from tests.support.traffic import DUAL_STACK, PATIENCE, SCALED_PATIENCE, expect, namespace, output, server
from tests.support.waiting import until

EVPN = "ovnbridge.io/evpn"
HOST = ("198.51.100.10", "2001:db8:100::10")
SEGMENT_HOST = ("10.50.0.200", "fd00:50::200")
WEB = ("10.40.0.10", "fd00:40::10")
CLIENT = ("10.40.0.11", "fd00:40::11")
FIRST = ("10.50.0.11", "fd00:50::11")
SECOND = ("10.50.0.12", "fd00:50::12")
VNIS = {"red": 5000, "blue": 5001, "segment": 100}
_BFD_PROBES = 3 if SLOWDOWN == 1 else round(10 * SLOWDOWN)
"""An emulated ovs-vswitchd can pause for longer than the default three probes."""
DETECTION_SECONDS = _BFD_PROBES * 0.4 * SLOWDOWN
"""The time after which BFD declares a silent node down, with the lab's `--gateway-failover-interval`."""
MAX_ROUTES = 10


def conf(name):
    return custom_resource("EvpnConf", name, vni=VNIS[name], routeTargets=[f"65000:{VNIS[name]}"])


def vpc(name, **spec):
    return custom_resource("Vpc", name, {EVPN: name}, namespaces=[name], **spec)


def tenant(name):
    """Return a VPC in the VRF of its name. All have the same CIDRs, and a pod on each of two nodes."""
    subnet = f"{name}-net"
    return (
        namespace(name),
        conf(name),
        vpc(name),
        custom_resource("Subnet", subnet, vpc=name, cidrBlock="10.40.0.0/24,fd00:40::/112", namespaces=[name]),
        server(f"{name}/{name}-web", "node2", subnet, WEB),
        server(f"{name}/client", "node1", subnet, CLIENT),
    )


def segment():
    """Return a stretched subnet of the VPC red, with a pod on each of two nodes."""
    spec = {"cidrBlock": "10.50.0.0/24,fd00:50::/64", "excludeIps": ["10.50.0.1", *SEGMENT_HOST], "enableDHCP": True}
    return (
        conf("segment"),
        custom_resource("Subnet", "stretched", {EVPN: "segment", "ovnbridge.io/namespaces": "*"}, vpc="red", **spec),
        server("red/first", "node1", "stretched", FIRST),
        server("red/second", "node2", "stretched", SECOND),
    )


@contextlib.asynccontextmanager
async def fabric_lab(neighbour, nodes=2, **options):
    """Start a lab of gateway nodes. `neighbour` is `leaf` or `reflector`."""
    if neighbour == "reflector" and not shutil.which("gobgpd"):
        pytest.skip("needs GoBGP: use `make test-tools`")
    flags = [f"--evpn-max-routes={MAX_ROUTES}", "--flow-records=policies"]
    options |= {"network": DUAL_STACK, "controller_args": flags}
    async with chart_lab(nodes=nodes, evpn=neighbour, **options) as lab:
        if SLOWDOWN > 1:
            await lab.nbctl("set", "NB_Global", ".", f"options:bfd-mult={_BFD_PROBES}")
        await lab.kubectl("label", "node", *lab.node_names, "ovn.kubernetes.io/external-gw=true")
        await apply(lab, *tenant("red"), *segment(), *(tenant("blue") if leaf.has_vrfs() else ()))
        await lab.wait_pods(timeout=PATIENCE * 3)
        await connected(lab)
        await settle(lab)
        yield lab


async def condition(lab, kind, name):
    """Return the reason and the message of the condition Evpn."""
    found = json.loads(await lab.kubectl("get", kind, name, "-o", "json"))
    conditions = (one for one in found.get("status", {}).get("conditions", ()) if one["type"] == "Evpn")
    return next((f"{one['reason']}: {one['message']}" for one in conditions), "")


async def reports(lab, kind, name, pattern):
    """Wait until the condition matches a pattern, and return the match."""
    seen = []

    async def matches():
        seen.append(await condition(lab, kind, name))
        return re.search(pattern, seen[-1])

    try:
        return await until(matches, timeout=PATIENCE * 2)
    except TimeoutError:
        pytest.fail(f"{kind} {name} has {seen[-1]!r}, not {pattern!r}")


async def connected(lab):
    """Wait until all nodes serve the VPC red and its stretched subnet."""
    standbys = ", ".join([r"node\d"] * (len(lab.node_names) - 1))
    await reports(lab, "vpc", "red", f"^Connected: .* 2 learnt; standby: {standbys}$")
    await reports(lab, "subnet", "stretched", f"^Connected: .*standby: {standbys}$")
    await expect(lab, "red-host", WEB[0], ["red-web", HOST[0]])
    for name, addresses in (("first", FIRST), ("second", SECOND)):
        await expect(lab, "segment-host", addresses[0], [name, SEGMENT_HOST[0]])


async def active_node(lab, kind="vpc", name="red"):
    return (await reports(lab, kind, name, r"^Connected: VNI \d+ on node (\w+)"))[1]


async def vtysh(lab, *commands):
    """Run commands in the leaf's FRR."""
    words = (word for command in commands for word in ("-c", command))
    return (await lab.node_exec("leaf", *leaf.vtysh(lab.remote.paths), *words, timeout=PATIENCE)).stdout


@contextlib.asynccontextmanager
async def announced(lab, *prefixes):
    """Let the leaf announce more routes in the VRF red while the block lasts."""
    own_as = 65000 if lab.options.evpn == "reflector" else 65001
    router = f"router bgp {own_as}" + (" vrf red" if leaf.has_vrfs() else "")

    async def configure(word):
        lines = []
        for prefix in prefixes:
            lines += [f"address-family {'ipv6' if ':' in prefix else 'ipv4'} unicast", f"{word} {prefix}", "exit"]
        await vtysh(lab, "configure", router, *lines)

    await configure("network")
    try:
        yield
    finally:
        await configure("no network")


async def learnt_routes(lab):
    """Return the prefixes of SB's learnt routes for the VPC red."""
    port = await lab.sbctl("--bare", "--columns=_uuid", "find", "Port_Binding", "logical_port=red-evpn_fabric")
    rows = await lab.sbctl("--bare", "--columns=ip_prefix", "find", "Learned_Route", f"logical_port={port.strip()}")
    return set(rows.split())


async def pings(lab, place, host, size):
    """Send one ping of `size` bytes that may not be fragmented, and return ping's output."""
    payload = size - (48 if ":" in host else 28)
    return await output(lab, place, "sh", "-c", f"ping -n -c1 -W{SCALED_PATIENCE // 10} -Mdo -s{payload} {host} 2>&1")
