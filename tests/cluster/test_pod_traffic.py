"""Limits and mirrors of running pods, measured with packets. Limits are low: the machine has other things to do."""

from __future__ import annotations

import asyncio
import re
import subprocess
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import pytest
import pytest_asyncio
from cluster_harness import Cluster, grant, settle

from tests.support.manifests import apply, ovn, pod
from tests.support.shared_labs import TWO_NODES
from tests.support.traffic import SCALED_PATIENCE, background
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")

FLOW = Path(__file__).with_name("flow.py")
UNLIMITED = 20
"""Mbit/s that an idle link passes by far, and no limit of this test."""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster() -> AsyncIterator[Cluster]:
    async with TWO_NODES.borrow() as lab:
        await grant(lab, mirror_targets=lab.options.outside_addresses[0])
        await apply(lab, pod("far", "node2"))
        yield Cluster(lab, counts_requests=False)


@pytest_asyncio.fixture(loop_scope="module")
async def pair(cluster: Cluster, request: pytest.FixtureRequest) -> AsyncIterator[Cluster]:
    """The pod `far` on node2, and a new pod `near` on node1. The parameter holds the annotations of `near`."""
    annotations = ovn(**getattr(request, "param", {}))
    await apply(cluster.lab, pod("near", "node1", annotations, terminationGracePeriodSeconds=0))
    await cluster.lab.wait_pods("default")
    yield cluster
    await cluster.lab.kubectl("delete", "pod", "near")


async def annotate(cluster: Cluster, **values: str | None) -> None:
    """Set annotations of `near`; None removes one."""
    words = [f"ovn.kubernetes.io/{k}" + ("-" if v is None else f"={v}") for k, v in values.items()]
    await cluster.lab.kubectl("annotate", "--overwrite", "pod", "near", *words)


async def address(cluster: Cluster, name: str) -> str:
    return str((await cluster.get("pod", name))["status"]["podIP"])


async def measured(cluster: Cluster, source: str, target: str, protocol: str) -> float:
    """Mbit/s that arrive."""
    python, ip = "/usr/bin/python3", await address(cluster, target)

    async def listens() -> bool:
        sockets = await cluster.lab.exec(target, "ss", "-Hln", f"--{protocol}", "sport", "=", ":9000")
        return bool(sockets.stdout.strip())

    receiver = asyncio.create_task(cluster.lab.exec(target, python, str(FLOW), "receive", protocol, ip, timeout=30))
    await until(listens, what="the receiver listens")
    await cluster.lab.exec(source, python, str(FLOW), "send", protocol, ip, timeout=30)
    return float((await receiver).stdout)


def passes(
    cluster: Cluster, source: str, target: str, protocol: str, limit: int | None
) -> Callable[[], Awaitable[str]]:
    """Whether the limit is kept within 10 %. Asked again when not: a busy machine may stop a sender for a while."""
    seen: list[float] = []

    async def kept() -> str:
        rate = await measured(cluster, source, target, protocol)
        seen.append(rate)
        if limit is not None:
            assert rate < limit * 1.1, f"{protocol} {source}-{target}: {rate:.1f} Mbit/s pass a limit of {limit}"
        good = rate > UNLIMITED if limit is None else rate > limit * 0.9
        print(f"{protocol} {source} to {target}, limit {limit}: {rate:.2f} Mbit/s")
        return f"{rate:.2f}" if good else ""

    return kept


@pytest.mark.packets("qos")
@pytest.mark.parametrize("pair", [{"egress_rate": "4", "ingress_rate": "6"}], indirect=True, ids=["both"])
async def test_a_pod_starts_with_its_limits(pair: Cluster) -> None:
    await until(passes(pair, "near", "far", "tcp", 4), timeout=40, what="4 Mbit/s")
    await until(passes(pair, "far", "near", "tcp", 6), timeout=40, what="6 Mbit/s")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("pair", "edit", "sent", "received"),
    [
        ({"egress_rate": "4"}, {"egress_rate": "8", "ingress_rate": "6"}, 8, 6),
        ({"egress_rate": "8", "ingress_rate": "6"}, {"egress_rate": None, "ingress_rate": "10"}, None, 10),
        ({"ingress_rate": "10"}, {"ingress_rate": "ten"}, None, 10),
        ({"ingress_rate": "10"}, {"ingress_rate": None}, None, None),
    ],
    indirect=["pair"],
    ids=["both edited", "one removed", "not readable", "none"],
)
async def test_limits(pair: Cluster, edit: dict[str, str | None], sent: int | None, received: int | None) -> None:
    """Each direction has its own limit, for TCP and UDP (measured when both are edited), and none without one."""
    before = await events(pair)
    await annotate(pair, **edit)
    await until(lambda: _more_events(pair, before), what="an event says what is in force")
    for source, target, limit in (("near", "far", sent), ("far", "near", received)):
        for protocol in ("tcp", "udp") if edit.keys() & {"egress_rate"} else ("tcp",):
            await until(passes(pair, source, target, protocol, limit), timeout=40, what=f"{protocol} {limit} Mbit/s")


async def events(cluster: Cluster) -> int:
    found = (await cluster.get("events"))["items"]
    return sum(event["reason"].startswith("PodQoSUpdate") for event in found)


async def _more_events(cluster: Cluster, before: int) -> bool:
    return await events(cluster) > before


async def mirror_ends(cluster: Cluster) -> None:
    """Open vSwitch revalidates no cached flow when a mirror goes. Such a flow ends when it has been idle for 10 s."""

    async def no_flow_copies() -> bool:
        flows = await cluster.lab.appctl("node1", "ovs-vswitchd", "dpctl/dump-flows", "--names")
        return not re.search(r"actions:.*mirror0", flows)

    await settle(cluster.lab)
    await until(no_flow_copies, "the cached flows have expired")


@pytest.mark.packets("mirroring")
async def test_mirror_of_a_running_connection(pair: Cluster) -> None:
    """Copies of a connection from before the annotation, and none without the annotation."""
    target = await address(pair, "far")
    capture = ("timeout", "20", "tcpdump", "-lnni", "mirror0", "icmp", "and", "host", target)
    async with background(pair.lab, "near", "ping", "-i0.1", target) as pings:
        await asyncio.wait_for(pings.stdout.readuntil(b"bytes from"), SCALED_PATIENCE)
        await annotate(pair, mirror="true")
        await until(lambda: _mirror_is_up(pair), what="mirror0 is up")
        seen = await pair.lab.node_exec("node1", *capture, "-c", "10", timeout=25)
    assert {"request", "reply"} <= set(re.findall(r"request|reply", seen.stdout)), seen.stdout

    await annotate(pair, mirror=None)

    async def nothing_copied() -> bool:
        before = await copies(pair)
        await pair.lab.exec("near", "ping", "-i0.05", "-c10", target, timeout=20)
        return await copies(pair) == before

    await mirror_ends(pair)
    assert await nothing_copied()


@pytest.mark.oldest_ovn
@pytest.mark.xfail(
    "(Open vSwitch) 3.1." not in subprocess.getoutput("ovs-vsctl --version"),
    reason="a later Open vSwitch copies a packet from the pod before connection tracking, and again after it",
    raises=AssertionError,
    strict=True,
)
@pytest.mark.parametrize("pair", [{"mirror": "true"}], indirect=True, ids=["mirrored"])
async def test_each_packet_is_copied_once(pair: Cluster) -> None:
    target = await address(pair, "far")
    await until(lambda: _mirror_is_up(pair), what="mirror0 is up")
    await settle(pair.lab)
    before = await copies(pair)
    await pair.lab.exec("near", "ping", "-i0.05", "-c50", target, timeout=20)
    assert 100 <= await copies(pair) - before < 115, "50 requests and 50 replies; a few ARP packets"


@pytest.mark.features
async def test_copies_for_a_machine_elsewhere(pair: Cluster) -> None:
    """Both directions arrive in a GRE tunnel with the annotation's key, for as long as the annotation is set."""
    target, outside = await address(pair, "far"), pair.lab.options.outside_addresses[0]
    await annotate(pair, mirror=f"gre://{outside}/99")

    async def seen() -> str:
        capture = ("timeout", "3", "tcpdump", "-lnni", "eth0", "-c", "20", "proto", "gre")
        copied = asyncio.create_task(pair.lab.outside_exec(*capture, timeout=20, check=False))
        await pair.lab.exec("near", "ping", "-i0.05", "-c40", target, timeout=20)
        return str((await copied).stdout).strip()

    async def both() -> bool:
        found = await seen()
        return "key=0x63" in found and f"> {target}: ICMP echo request" in found and "ICMP echo reply" in found

    await until(both, what="copies of both directions")
    await annotate(pair, mirror=None)
    await settle(pair.lab)
    assert not await seen()
    ports = await pair.lab.node_exec("node1", "ovs-vsctl", "list-ports", "br-int")
    assert "copy-" not in ports.stdout


async def copies(cluster: Cluster) -> int:
    """Packets that mirror0 has got."""
    shown = await cluster.lab.node_exec("node1", "cat", "/proc/net/dev")
    return int(next(line for line in shown.stdout.splitlines() if "mirror0:" in line).split(":")[1].split()[1])


async def _mirror_is_up(cluster: Cluster) -> bool:
    # For a link that is down, `ip` prints nothing and succeeds.
    links = await cluster.lab.node_exec("node1", "ip", "link", "show", "up", "mirror0", check=False)
    return "mirror0" in links.stdout


@pytest.mark.userspace
async def test_the_switch_reads_each_port_from_a_large_buffer(pair: Cluster) -> None:
    await settle(pair.lab)
    sockets = (await pair.lab.node_exec("node1", "ss", "--packet", "--memory", "--processes")).stdout
    sizes = re.findall(r"\*:\S+ .*ovs-vswitchd.*\s+skmem:\(r\d+,rb(\d+)", sockets)
    assert len(sizes) > 1, sockets
    assert set(sizes) == {str(8 << 20)}
