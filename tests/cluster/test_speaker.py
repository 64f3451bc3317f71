"""The speaker and a router of another make: FRR, where the cluster's nodes have their default route."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import re
import shutil
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import pytest
from cluster_harness import ROOT, grant, running
from ovnbridge_lab import Lab
from ovnbridge_lab.options import Network

from tests.support.labs import chart_lab
from tests.support.waiting import until

FAR_AS, OUR_AS = 65001, 65000
BGP = "ovn.kubernetes.io/bgp"
FAR = f"""
router bgp {FAR_AS}
 no bgp ebgp-requires-policy
 bgp graceful-restart
 bgp graceful-restart stalepath-time 60
 neighbor nodes peer-group
 neighbor nodes remote-as {OUR_AS}
 neighbor nodes password secret
 neighbor nodes timers 3 90
 neighbor nodes timers connect 1
 neighbor nodes ebgp-multihop 2
 neighbor nodes bfd 3 100 100
 neighbor nodes capability extended-nexthop
 neighbor 172.30.0.102 remote-as {OUR_AS}
 neighbor 172.30.0.102 password secret
 neighbor 172.30.0.102 timers 3 90
 neighbor 172.30.0.102 timers connect 1
 neighbor 172.30.0.102 ebgp-multihop 2
 neighbor 172.30.0.102 capability extended-nexthop
 bgp listen range 172.30.0.0/24 peer-group nodes
 bgp listen range fd00:172:30::/64 peer-group nodes
 address-family ipv4 unicast
  neighbor nodes activate
 exit-address-family
 address-family ipv6 unicast
  neighbor nodes activate
  neighbor 172.30.0.102 activate
 exit-address-family
"""
"""node2 has no BFD: FRR 10 keeps a configured neighbour idle while its BFD session is down."""
RESTARTS = ("--graceful-restart", "--holdtime=9s")
DUAL = Network(
    pods="10.16.0.0/16,fd00:10:16::/112",
    join="100.64.0.0/16,fd00:100:64::/112",
    services="10.96.0.0/12,fd00:10:96::/112",
)


def speaker(lab: Lab, node: str, *flags: str, neighbours: str = "172.30.0.1") -> tuple[str, ...]:
    address = lab.options.node_addresses(lab.node_names.index(node) + 1)[0]
    return (
        *("env", f"POD_IP={address}", f"POD_IPS={address}", f"NODE_NAME={node}"),
        *(sys.executable, "-m", "ovnbridge", "--role=speaker", f"--kubeconfig={lab.remote.paths.nodes_kubeconfig}"),
        *(f"--neighbor-address={neighbours}", f"--neighbor-as={FAR_AS}", f"--cluster-as={OUR_AS}"),
        *([f"--frr-dir={directory}"] if (directory := os.environ.get("OVNBRIDGE_TEST_FRR_DIR")) else []),
        *("--auth-password=secret", "--communities=64512:7", "--ebgp-multihop=2", *flags),
    )


@pytest.fixture
async def lab() -> AsyncIterator[Lab]:
    """Two nodes and an application, FRR on their router and on a host behind it.

    Each test has its own lab: a router keeps the routes of a speaker with graceful restart.
    """
    async with chart_lab(nodes=2, network=DUAL) as found, router(found, "fabric"), router(found, "outside"):
        await found.apply(ROOT / "examples" / "first-light.yaml")
        await found.wait_pods("first-light")
        yield found


@contextlib.asynccontextmanager
async def router(lab: Lab, machine: str) -> AsyncIterator[None]:
    """FRR's daemons on a machine; its sockets are in the lab's directory."""
    directory = lab.directory / f"frr-{machine}"
    directory.mkdir()
    shutil.chown(directory, "frr")
    (directory / "frr.conf").write_text(FAR)
    async with contextlib.AsyncExitStack() as stack:
        for daemon in ("zebra", "bfdd", "bgpd"):
            files = ("-f", str(directory / "frr.conf"), "-i", str(directory / f"{daemon}.pid"), "-P", "0")
            sockets = ("--vty_socket", str(directory), "-z", str(directory / "zserv.api"))
            await stack.enter_async_context(running(lab, machine, f"/usr/lib/frr/{daemon}", *files, *sockets))
        yield


async def learned(lab: Lab, machine: str, question: str) -> dict[str, Any]:
    """Return a router's view of its BGP table."""
    command = ("vtysh", "--vty_socket", str(lab.directory / f"frr-{machine}"), "-c", f"show bgp {question} json")
    answer = await lab.node_exec(machine, *command, check=False)
    found: dict[str, Any] = json.loads(answer.stdout) if answer.stdout.startswith("{") else {}
    return found


async def routes(lab: Lab) -> dict[str, set[str]]:
    """What the far router has learned: prefix → next hops in its kernel."""
    found = json.loads((await lab.node_exec("fabric", "ip", "-j", "route", "show", "proto", "bgp")).stdout or "[]")
    return {
        (route["dst"] if "/" in route["dst"] else f"{route['dst']}/32"): {
            hop.get("gateway", "") for hop in route.get("nexthops", [route])
        }
        for route in found
    }


def become(lab: Lab, wanted: dict[str, set[str]]) -> Callable[[], Awaitable[bool]]:
    async def equal() -> bool:
        return await routes(lab) == wanted

    return equal


def known(lab: Lab, machine: str, family: str, wanted: set[str], hop: str) -> Callable[[], Awaitable[bool]]:
    """Whether a router's table of BGP has these prefixes and no others, all by one next hop."""

    async def equal() -> bool:
        found = (await learned(lab, machine, f"{family} unicast")).get("routes", {})
        hops = {
            h["ip"]
            for paths in found.values()
            for path in paths
            for h in path["nexthops"]
            if h.get("scope", "global") == "global"
        }
        return set(found) == wanted and hops == ({hop} if wanted else set())

    return equal


SERVICE = """
apiVersion: v1
kind: Service
metadata: {name: far, namespace: first-light, annotations: {ovn.kubernetes.io/bgp: "true"}}
spec:
  type: LoadBalancer
  loadBalancerClass: example.org/somebody
  ipFamilyPolicy: RequireDualStack
  selector: {app: web}
  ports: [{port: 80}]
"""


@pytest.mark.slow
async def test_every_kind_of_session(lab: Lab) -> None:
    """IPv6, a neighbour behind a router, BFD; one that waits to be connected to and takes both families."""
    await grant(lab, "first-light", allow_bgp="true")
    await lab.apply(SERVICE)
    status = {"status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.80"}]}}}
    await lab.kubectl(
        "patch", "service", "far", "-n", "first-light", "--subresource=status", "--type=merge", "-p", json.dumps(status)
    )
    four, six = json.loads(await lab.kubectl("get", "service", "far", "-n", "first-light", "-o", "json"))["spec"][
        "clusterIPs"
    ]

    own = (
        "--neighbor-ipv6-address=fd00:172:30::1",
        "--announce-cluster-ip",
        "--enable-bfd",
        "--bfd-min-tx=100",
        "--bfd-min-rx=100",
    )
    virtual = {f"{four}/32", "192.0.2.80/32"}
    async with running(lab, "node1", *speaker(lab, "node1", *own, neighbours="172.30.0.1,203.0.113.10")):
        await until(known(lab, "fabric", "ipv4", virtual, "172.30.0.101"), timeout=30)
        await until(known(lab, "outside", "ipv4", virtual, "172.30.0.101"), timeout=30)
        await until(known(lab, "fabric", "ipv6", {f"{six}/128"}, "fd00:172:30::101"), timeout=30)
        (path,) = (await learned(lab, "outside", "ipv4 unicast 192.0.2.80/32"))["paths"]
        assert path["community"]["string"] == "64512:7"

        async def counts() -> dict[str, list[float]]:
            """Return the speaker's BFD metrics, by neighbour."""
            page = await lab.node_exec("node1", "curl", "-sS", "http://172.30.0.101:10667/metrics")
            found: dict[str, list[float]] = {}
            for name, value in re.findall(r"^kube_ovn_speaker_bfd_(\w+)\{.*\} (\S+)$", page.stdout, re.M):
                found.setdefault(name, []).append(float(value))
            return found

        async def watched() -> bool:
            return (await counts()).get("peer_up") == [1, 1, 1]

        await until(watched, timeout=30)
        reported = await counts()
        assert reported["server_received_packets"] == [sum(reported["peer_received_packets"])]
        # Without BFD the router would believe in the node for 90 s.
        await lab.node_exec("node1", "ip", "link", "set", "eth0", "down")
        await until(known(lab, "fabric", "ipv4", set(), ""), timeout=20)
        await lab.node_exec("node1", "ip", "link", "set", "eth0", "up")
    waits = ("--passivemode", "--extended-nexthop", "--announce-cluster-ip", "--node-ips=172.30.0.102,fd00:172:30::102")
    async with running(lab, "node2", *speaker(lab, "node2", *waits)):
        await until(known(lab, "fabric", "ipv4", virtual, "172.30.0.102"), timeout=30)
        await until(known(lab, "fabric", "ipv6", {f"{six}/128"}, "fd00:172:30::102"), timeout=30)
        await lab.kubectl("delete", "service", "far", "-n", "first-light")
        await until(known(lab, "fabric", "ipv4", set(), ""), timeout=30)


@pytest.mark.slow
async def test_a_session_returns_when_the_router_waits_for_bfd(lab: Lab) -> None:
    """After an outage FRR 10 accepts a configured neighbour only when BFD is up again."""

    async def configure(line: str) -> None:
        commands = ("-c", "configure", "-c", f"router bgp {FAR_AS}", "-c", line)
        await lab.node_exec("fabric", "vtysh", "--vty_socket", str(lab.directory / "frr-fabric"), *commands)

    async def bfd_up() -> bool:
        peer = (await learned(lab, "fabric", "neighbors 172.30.0.102"))["172.30.0.102"]
        return peer["peerBfdInfo"]["status"] == "Up"

    await configure("neighbor 172.30.0.102 bfd 3 300 300")
    await lab.kubectl("annotate", "subnet", "join", f"{BGP}=true")
    async with running(lab, "node2", *speaker(lab, "node2", "--enable-bfd", "--bfd-min-tx=300", "--bfd-min-rx=300")):
        await until(known(lab, "fabric", "ipv4", {"100.64.0.0/16"}, "172.30.0.102"), timeout=60)
        await until(bfd_up, timeout=30)
        await lab.node_exec("node2", "ip", "link", "set", "eth0", "down")
        await until(known(lab, "fabric", "ipv4", set(), ""), timeout=20)
        await asyncio.sleep(15)  # the speaker has tried to connect without BFD by now
        await lab.node_exec("node2", "ip", "link", "set", "eth0", "up")
        await until(known(lab, "fabric", "ipv4", {"100.64.0.0/16"}, "172.30.0.102"), timeout=60)
        await until(bfd_up, timeout=30)
        await lab.kubectl("annotate", "subnet", "join", f"{BGP}-")
        await until(known(lab, "fabric", "ipv4", set(), ""), timeout=30)
        await configure("no neighbor 172.30.0.102 bfd")


EIPS = """
apiVersion: kubeovn.io/v1
kind: IptablesEIP
metadata:
  {name: ours, labels: {ovn.kubernetes.io/vpc-nat-gw-name: gw}, annotations: {ovn.kubernetes.io/bgp: "true"}}
spec: {natGwDp: gw, v4ip: 192.0.2.7, v6ip: "2001:db8::7"}
---
apiVersion: kubeovn.io/v1
kind: IptablesEIP
metadata:
  {name: theirs, labels: {ovn.kubernetes.io/vpc-nat-gw-name: other}, annotations: {ovn.kubernetes.io/bgp: "true"}}
spec: {natGwDp: other, v4ip: 192.0.2.8, v6ip: "2001:db8::8"}
"""


@pytest.mark.features
async def test_addresses_of_a_nat_gateway(lab: Lab) -> None:
    """The speaker beside a NAT gateway announces that gateway's EIPs, and nothing of the cluster's subnets."""
    await lab.component("controller").stop()  # it would find no gateway, and correct the statuses
    await lab.apply(EIPS)
    for name in ("ours", "theirs"):
        ready = ("--subresource=status", "--type=merge", "-p", '{"status": {"ready": true}}')
        await lab.kubectl("patch", "iptables-eip", name, *ready)
    await lab.kubectl("annotate", "--overwrite", "subnet", "ovn-default", f"{BGP}=true")
    own = ("--nat-gw-mode", "--gateway-name=gw", "--neighbor-ipv6-address=fd00:172:30::1")
    async with running(lab, "node2", *speaker(lab, "node2", *own)):
        await until(known(lab, "fabric", "ipv4", {"192.0.2.7/32"}, "172.30.0.102"), timeout=30)
        await until(known(lab, "fabric", "ipv6", {"2001:db8::7/128"}, "fd00:172:30::102"), timeout=30)
        await lab.kubectl("annotate", "iptables-eip", "ours", f"{BGP}-")
        await until(known(lab, "fabric", "ipv4", set(), ""), timeout=30)
        await until(known(lab, "fabric", "ipv6", set(), ""), timeout=30)


@pytest.mark.packets("bgp")
async def test_a_router_learns_what_is_announced(lab: Lab) -> None:
    await grant(lab, "first-light", allow_bgp="true")
    pods = json.loads(await lab.kubectl("get", "pod", "-n", "first-light", "-o", "json"))["items"]
    here = {p["status"]["podIP"]: p for p in pods if p["spec"]["nodeName"] == "node1"}
    address, pod = next(iter(here.items()))
    name = pod["metadata"]["name"]
    one, two = "172.30.0.101", "172.30.0.102"
    annotate = ("annotate", "--overwrite", "-n", "first-light", "pod", name)
    async with running(lab, "node2", *speaker(lab, "node2", *RESTARTS)):
        async with running(lab, "node1", *speaker(lab, "node1", *RESTARTS)):
            # A pod by the speaker of its node alone; by all of them; its whole subnet; nothing any more.
            await lab.kubectl(*annotate, f"{BGP}=local")
            await until(become(lab, {f"{address}/32": {one}}), timeout=60)
            # From beyond the router the pod answers, by this route alone.
            await lab.outside_exec("ip", "route", "add", "10.16.0.0/16", "via", "203.0.113.1")
            ping = await lab.outside_exec("ping", "-c1", "-W2", address)
            assert "1 received" in ping.stdout
            await lab.kubectl(*annotate, f"{BGP}=cluster")
            await until(become(lab, {f"{address}/32": {one, two}}), timeout=30)
            # The way of node1 to the router changes, and its next hop with it (kube-ovn#7111).
            await lab.node_exec("node1", "ip", "address", "add", "172.30.0.201/24", "dev", lab.options.node_link)
            await lab.node_exec(
                "node1", "ip", "route", "add", "172.30.0.1/32", "dev", lab.options.node_link, "src", "172.30.0.201"
            )
            await until(become(lab, {f"{address}/32": {"172.30.0.201", two}}), timeout=30)
            await lab.kubectl(*annotate, f"{BGP}-")
            await until(become(lab, {}), timeout=30)
            # All pods of a subnet, each by the speaker of its node.
            await lab.kubectl("annotate", "subnet", "ovn-default", f"{BGP}=local")
            hops = {"node1": "172.30.0.201", "node2": two}
            local = {f"{p['status']['podIP']}/32": {hops[p["spec"]["nodeName"]]} for p in pods}
            assert len(set(map(str, local.values()))) == 2, "pods on both nodes"
            await until(become(lab, local), timeout=30)
            await lab.kubectl("annotate", "subnet", "ovn-default", f"{BGP}-")
            await until(become(lab, {}), timeout=30)
            await lab.kubectl("annotate", "subnet", "ovn-default", f"{BGP}=true")
            wanted = {"10.16.0.0/16", *(f"{p['status']['podIP']}/32" for p in pods)}
            await until(become(lab, {prefix: {"172.30.0.201", two} for prefix in wanted}), timeout=30)
        # The speaker of node1 is away for a moment: the router keeps what it had from it.
        kept = await routes(lab)
        assert kept == {prefix: {"172.30.0.201", two} for prefix in wanted}
        async with running(lab, "node1", *speaker(lab, "node1", *RESTARTS)):
            for _ in range(20):
                assert await routes(lab) == kept
                await asyncio.sleep(0.2)
