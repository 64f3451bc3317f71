"""Runs the checks of `verify` in a site's pods, and collects their results."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import Final

import msgspec

from ovnbridge import __version__
from ovnbridge.kube.connection import ApiError
from ovnbridge.kube.execute import CommandFailed
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.crd.tenant import NODE_EGRESS, NetworkClass
from ovnbridge.model.kube import Node
from ovnbridge.model.tunnel import record_of
from ovnbridge.operations.installation import parts
from ovnbridge.operations.installation.cluster import Cluster, Json, name_of
from ovnbridge.operations.verify import causes, checks, site
from ovnbridge.operations.verify.causes import Cause, Evidence
from ovnbridge.operations.verify.checks import Check, Peer, Plan
from ovnbridge.operations.verify.manifests import Image
from ovnbridge.operations.verify.report import Host, Report, Test
from ovnbridge.probe.attempts import OPEN, Attempt, Outcome

_SETTLE_SECONDS: Final = 15.0
"""A new pod, Service or policy has this long to take effect."""
_PAUSE_SECONDS: Final = 0.5
_NOT_RUN: Final = "not run"


@dataclass(frozen=True)
class Scope:
    """What a run tests. `outside` has the address and port of TCP servers."""

    nodes: Sequence[Json]
    all_nodes: int
    image: Image
    outside: Sequence[tuple[str, int]] = ()
    network_class: NetworkClass | None = None


@dataclass
class Run:
    """Tries checks, and collects their tests."""

    cluster: Cluster
    tests: list[Test] = field(default_factory=list)
    failures: list[tuple[Test, Callable[[Evidence], Cause]]] = field(default_factory=list)
    passed: set[Check] = field(default_factory=set)
    tried: list[Check] = field(default_factory=list)

    def skip(self, group: str, reason: str) -> None:
        self.tests.append(Test(group, group, "skipped", reason))

    def fail(self, test: Test, explain: Callable[[Evidence], Cause]) -> None:
        self.tests.append(test)
        self.failures.append((test, explain))

    async def ask(self, peer: Peer, attempts: Sequence[Attempt]) -> list[Outcome]:
        """Raises ApiError without the permission, because no other attempt would work either."""
        line = msgspec.json.encode(attempts) + b"\n"
        try:
            printed = await self.cluster.run(peer.pod, "python3", "-m", "ovnbridge.probe.attempts", stdin=line)
            return msgspec.json.decode(printed, type=list[Outcome])
        except (ApiError, CommandFailed, msgspec.DecodeError) as error:
            if isinstance(error, ApiError) and error.status in (401, 403):
                raise
            return [Outcome(_NOT_RUN, detail=str(error))] * len(attempts)

    async def _try(self, batch: Sequence[Check]) -> dict[Check, Outcome]:
        async def of_client(client: Peer) -> list[tuple[Check, Outcome]]:
            own = [check for check in batch if check.client is client]
            return list(zip(own, await self.ask(client, [check.attempt for check in own]), strict=True))

        by_client = await asyncio.gather(*map(of_client, dict.fromkeys(check.client for check in batch)))
        return dict(pair for pairs in by_client for pair in pairs)

    async def check(self, title: str, batch: Sequence[Check], *, once: bool = False) -> None:
        """Try checks until they pass, or for a while. With `once`, only one that could not be run gets another try."""
        pending = [check for check in batch if self.passed.issuperset(check.needs)]
        if pending:
            self.cluster.report(f"testing {title}")
        outcomes: dict[Check, Outcome] = {}
        deadline = time.monotonic() + _SETTLE_SECONDS
        while pending:
            is_last = time.monotonic() > deadline
            outcomes |= await self._try(pending)
            pending = [
                check
                for check in pending
                if not is_last and (outcomes[check].state == _NOT_RUN or not (once or check.passes(outcomes[check])))
            ]
            await asyncio.sleep(_PAUSE_SECONDS if pending else 0)
        for check in batch:
            self._record(check, outcomes.get(check))

    def _record(self, check: Check, outcome: Outcome | None) -> None:
        self.tried.append(check)
        if outcome is None:
            self.tests.append(Test(check.group, check.name, "skipped", "it depends on a test that has failed"))
        elif outcome.state == _NOT_RUN:
            cause = Cause("no command runs in the pod", "check that the API server reaches that node's kubelet")
            self.fail(Test(check.group, check.name, "failed", outcome.detail), lambda _: cause)
        elif check.passes(outcome):
            self.passed.add(check)
            self.tests.append(Test(check.group, check.name, "passed", outcome.detail))
        else:
            is_another = outcome.state == OPEN and not check.is_closed
            detail = f"the answer is {outcome.answer!r}" if is_another else outcome.detail or outcome.state
            test = Test(check.group, check.name, "failed", detail)
            self.fail(test, lambda evidence: causes.of_check(check, outcome, evidence))

    def record_start(self, peer: Peer, network_problem: str) -> None:
        name = f"{'a pod in the network of ' if peer.is_host else ''}{peer} starts"
        if peer.runs:
            self.tests.append(Test(checks.START, name, "passed"))
        else:
            test = Test(checks.START, name, "failed", parts.state_of(peer.pod))
            self.fail(test, lambda evidence: causes.of_start(peer, network_problem, evidence))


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
        await _explain(run, examine)  # The policy would be the cause of each later trace.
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
