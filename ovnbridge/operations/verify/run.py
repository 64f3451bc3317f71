"""The order of the tests of `verify`, and their report."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

from ovnbridge import __version__
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.crd.tenant import NODE_EGRESS, NetworkClass
from ovnbridge.model.kube import Node
from ovnbridge.model.tunnel import record_of
from ovnbridge.operations.installation.cluster import Cluster, Json, name_of
from ovnbridge.operations.verify import checks, connections, site
from ovnbridge.operations.verify.causes import Evidence
from ovnbridge.operations.verify.checks import Peer, Plan
from ovnbridge.operations.verify.manifests import Image
from ovnbridge.operations.verify.report import Host, Report
from ovnbridge.operations.verify.runner import Run
from ovnbridge.probe.attempts import Attempt


@dataclass(frozen=True)
class Scope:
    """What a run tests. `outside` has the address and port of TCP servers."""

    nodes: Sequence[Json]
    all_nodes: int
    image: Image
    outside: Sequence[tuple[str, int]] = ()
    network_class: NetworkClass | None = None


async def verify(cluster: Cluster, scope: Scope, examine: Callable[[], Awaitable[Evidence]]) -> Report:
    """Test the network. `examine` is called after a failure, while the pods exist. Raises what `Cluster` raises."""
    began = time.monotonic()
    run = Run(cluster)
    async with site.opened(cluster, scope.nodes, scope.image) as place:
        cluster.report(f"starting pods on {', '.join(map(name_of, scope.nodes))}, in namespace {place.namespace}")
        await place.add_default_network()
        tenants = await _add_tenants(place, scope)
        peers = await place.started([place.namespace, *tenants])
        for peer in peers:
            is_waiting = peer.namespace in tenants and not peer.runs
            run.record_start(peer, await place.network_problem(peer.namespace) if is_waiting else "")
        plan = Plan(peers, place.namespace)
        await _check_default_network(run, plan, scope)
        await _check_tenants(run, plan, tenants, scope)
        await _explain(run, examine)  # A peering or the policy would be the cause of each later trace.
        if scope.network_class is not None:
            await connections.check(run, plan, (tenants[0], tenants[1]), scope.network_class)
            await _explain(run, examine)
        await _check_policy(run, plan, place)
        await _explain(run, examine)
        hosts = await asyncio.gather(*(_host(run, node, peers) for node in scope.nodes))
    passed = all(test.result != "failed" for test in run.tests)
    seconds = round(time.monotonic() - began, 1)
    return Report(passed, __version__, scope.image.name, seconds, scope.all_nodes, hosts, run.tests)


def _has_egress(scope: Scope) -> bool:
    return bool(scope.outside and scope.network_class and NODE_EGRESS in scope.network_class.spec.egress_modes)


async def _add_tenants(place: site.Site, scope: Scope) -> list[str]:
    if scope.network_class is None:
        return []
    return [
        await place.add_tenant("a", scope.network_class, has_egress=_has_egress(scope)),
        await place.add_tenant("b", scope.network_class, has_egress=False),
    ]


async def _check_default_network(run: Run, plan: Plan, scope: Scope) -> None:
    await run.check("pods", plan.pods())
    await run.check("large packets", plan.large_packets())
    await run.check("bulk streams", plan.streams())
    if not plan.large_packets():
        for group in (checks.LARGE, checks.STREAM, checks.POLICY):
            run.skip(group, "it needs pods on two nodes")
    await run.check("Services, DNS and node ports", plan.services())
    await run.check("egress", plan.egress(scope.outside))
    if not scope.outside:
        run.skip(checks.EGRESS, "give a TCP server with --outside ADDRESS:PORT")


async def _check_tenants(run: Run, plan: Plan, tenants: Sequence[str], scope: Scope) -> None:
    if not tenants:
        run.skip(checks.TENANTS, "give a NetworkClass with --class NAME")
        return
    first, second = tenants
    own = [*plan.tenant(first, scope.outside if _has_egress(scope) else ()), *plan.tenant(second, ())]
    await run.check("tenant networks", [*own, *plan.kubelets()])
    await run.check("the tenants' boundary", plan.boundary(run.tried, second), once=True)


async def _check_policy(run: Run, plan: Plan, place: site.Site) -> None:
    await run.check("a port without a policy", plan.before_policy())
    await place.add_policy()
    closed, still_open = plan.with_policy()
    await run.check("the port that a policy closes", closed)
    await run.check("the port that it leaves open", still_open)


async def _explain(run: Run, examine: Callable[[], Awaitable[Evidence]]) -> None:
    if not run.failures:
        return
    run.cluster.report("looking for the causes")
    evidence = await examine()
    for test, explain in run.failures:
        test.cause, test.remedy = await asyncio.to_thread(explain, evidence)  # The heartbeat must go on.
    run.failures.clear()


async def _host(run: Run, node: Json, peers: Sequence[Peer]) -> Host:
    on_host = [peer for peer in peers if peer.node is node and peer.is_host and peer.runs]
    drivers = (await run.ask(on_host[0], [Attempt("nics")]))[0].answer if on_host else ""
    system = node.get("status", {}).get("nodeInfo", {})
    fields = ("kernelVersion", "osImage", "architecture", "containerRuntimeVersion", "kubeletVersion")
    kernel, image, architecture, runtime, kubelet = (system.get(name, "") for name in fields)
    tunnel = record_of(convert(node, Node)).on
    return Host(name_of(node), kernel, image, architecture, runtime, kubelet, drivers, tunnel)
