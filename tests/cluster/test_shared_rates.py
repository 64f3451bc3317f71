"""One rate for all pods of a Namespace or Subnet together, on two nodes, measured with packets."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
from cluster_harness import Cluster

from tests.support.manifests import pod
from tests.support.shared_labs import THREE_NODES
from tests.support.waiting import until

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.slow]

FLOW = Path(__file__).with_name("flow.py")
TEAM = {"near-1": "node1", "near-2": "node1", "far-1": "node2", "far-2": "node2"}
PEERS = ("peer-1", "peer-2", "peer-3", "peer-4")
EGRESS, INGRESS = 8, 6
"""Mbit/s."""
UNLIMITED = 20
"""Mbit/s that an idle link passes by far."""
WARM = 5.0
"""Seconds that the nodes need to agree."""

Flow = tuple[str, str]
"""Who sends, who receives."""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster() -> AsyncIterator[Cluster]:
    """The pods of namespace `team` have a subnet of their own; their peers are elsewhere."""
    team = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "team"}}
    net = {"cidrBlock": "10.60.0.0/24", "namespaces": ["team"]}
    subnet = {"apiVersion": "kubeovn.io/v1", "kind": "Subnet", "metadata": {"name": "team-net"}, "spec": net}
    pods = [pod(name, node, namespace="team") for name, node in TEAM.items()] + [pod(name, "node3") for name in PEERS]
    async with THREE_NODES.borrow() as lab:
        await lab.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": [team, subnet]}))
        found = Cluster(lab, counts_requests=False)

        async def bound() -> bool:
            notes = (await found.get("namespace", "team"))["metadata"].get("annotations", {})
            return "team-net" in notes.get("ovn.kubernetes.io/logical_switch", "")

        await until(bound, what="the namespace has its subnet")
        await lab.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": pods}))
        await lab.wait_pods("default")
        await lab.wait_pods("team")
        yield found


async def measured(cluster: Cluster, flows: list[Flow], warm: float = WARM) -> float:
    """Mbit/s that arrive when all send at once."""

    def run(name: str, *command: str) -> Awaitable[Any]:
        namespace = "team" if name in TEAM else "default"
        return cluster.lab.exec(name, *command, namespace=namespace, timeout=40)

    async def address(name: str) -> str:
        found = await cluster.get("pod", "-n", "team" if name in TEAM else "default", name)
        return str(found["status"]["podIP"])

    async def listens(name: str) -> bool:
        return bool((await run(name, "ss", "-Hlnt", "sport", "=", ":9000")).stdout.strip())

    program = ("/usr/bin/python3", str(FLOW))
    addresses = [await address(target) for _, target in flows]
    arriving = [
        asyncio.ensure_future(run(target, *program, "receive", "tcp", ip, str(warm)))
        for (_, target), ip in zip(flows, addresses, strict=True)
    ]
    for _, target in flows:
        await until(lambda target=target: listens(target), what=f"{target} listens")
    sending = [run(source, *program, "send", "tcp", ip, str(warm)) for (source, _), ip in zip(flows, addresses)]
    await asyncio.gather(*sending)
    rates = [float((await receiver).stdout) for receiver in arriving]
    print(f"{len(flows)} flows of {flows[0][0]} …: {sum(rates):.2f} Mbit/s:", *(f"{rate:.2f}" for rate in rates))
    return sum(rates)


def passes(cluster: Cluster, flows: list[Flow], limit: int) -> Callable[[], Awaitable[bool]]:
    """Whether the limit is kept within 10 %. Asked again when less arrives: a busy machine may stop a sender."""

    async def kept() -> bool:
        rate = await measured(cluster, flows)
        assert rate < limit * 1.1, f"{rate:.1f} Mbit/s pass a limit of {limit}"
        return rate > limit * 0.9

    return kept


async def limited_now(cluster: Cluster) -> bool:
    """Whether all pods of the team have queues; what a connection sent before fills others for seconds."""
    shown = [(await cluster.lab.exec(name, "tc", "qdisc", namespace="team")).stdout for name in TEAM]
    return all("tbf" in text for text in shown)


@pytest.mark.parametrize(
    "limited",
    [("namespace", "team"), pytest.param(("subnet", "team-net"), marks=pytest.mark.slow)],
    ids=lambda of: of[0],
)
async def test_pods_share_a_rate(cluster: Cluster, limited: tuple[str, str]) -> None:
    """All together get the annotated rate in each direction, one alone gets all of it; no limit without it."""
    rates = {"egress": EGRESS, "ingress": INGRESS}
    await cluster.lab.kubectl(
        "annotate", *limited, *(f"ovnbridge.io/total-{way}-rate={to}" for way, to in rates.items())
    )
    await until(lambda: limited_now(cluster), what="limits are in force")
    out = list(zip(TEAM, PEERS, strict=True))
    for flows, limit in ((out, EGRESS), ([(peer, own) for own, peer in out], INGRESS), (out[:1], EGRESS)):
        await until(passes(cluster, flows, limit), timeout=60, what=f"{limit} Mbit/s")
    await cluster.lab.kubectl("annotate", *limited, *(f"ovnbridge.io/total-{way}-rate-" for way in rates))

    async def free() -> bool:
        return await measured(cluster, out[:1], warm=1.0) > UNLIMITED

    await until(free, timeout=40, what="no limit")
