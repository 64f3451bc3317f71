"""Tries checks in their pods, and collects the tests."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Final

import msgspec

from ovnbridge.kube.connection import ApiError
from ovnbridge.kube.execute import CommandFailed
from ovnbridge.operations.installation import parts
from ovnbridge.operations.installation.cluster import Cluster
from ovnbridge.operations.verify import causes, checks
from ovnbridge.operations.verify.causes import Cause, Evidence
from ovnbridge.operations.verify.checks import Check, Peer
from ovnbridge.operations.verify.report import Test
from ovnbridge.probe.attempts import OPEN, Attempt, Outcome

_SETTLE_SECONDS: Final = 15.0
"""A new pod, Service or policy has this long to take effect."""
_PAUSE_SECONDS: Final = 0.5
_NOT_RUN: Final = "not run"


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
