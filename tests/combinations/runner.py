"""Runs scenarios in one lab: applies each step, waits for it, and makes all checks."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import random
import resource
import time
from dataclasses import dataclass

from ovnbridge_lab.errors import LabError
from ovnbridge_lab.processes import SLOWDOWN

from ovnbridge.compile.options import LARGE
from tests.combinations import capture, convergence, faults, truth
from tests.combinations.commands import Commands
from tests.combinations.comparisons import Comparisons
from tests.combinations.deployment import Deployment
from tests.combinations.expectations import endpoints_of, expectations_of
from tests.combinations.model import Cluster, LostUplink
from tests.combinations.prober import Prober
from tests.combinations.testbed import Testbed
from tests.combinations.traffic import StepTraffic
from tests.combinations.violations import CannotContinue, Symptom, Violation

RECOVERY_SECONDS = 40 * SLOWDOWN
"""The bound within which allowed traffic must flow, after the cluster has converged."""
_REPEAT_SECONDS = 2
"""The bound for a failure that is already reported, or expected."""

log = logging.getLogger(__name__)


@dataclass(frozen=True)
class Failure:
    """The first violation with its signature in a scenario. `step` counts from 0, and `cluster` is that after it."""

    violation: Violation
    step: int
    cluster: Cluster


class Runner:
    """An async context manager. It starts a lab when it needs one, and replaces a lab in an unknown state."""

    def __init__(self, hold_at=None, nb_layout=LARGE):
        """At the first violation whose signature contains `hold_at`, the runner waits for ever, with the lab up."""
        self._hold_at = hold_at
        self._nb_layout = nb_layout
        self._lab_stack = None
        # Each probe of a step has a socket.
        _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))

    async def __aenter__(self):
        return self

    async def __aexit__(self, *_):
        await self._stop_lab()

    async def run(self, steps, is_expected=lambda violation, cluster: False, seconds=RECOVERY_SECONDS):
        """Return the failures of a scenario. `is_expected` names the violations that are not worth a long wait."""
        if self._lab_stack is None:
            await self._start_lab()
        failures = {}

        def identity(violation):
            # An expected violation must not hide an unexpected one with the same signature.
            return violation.signature, bool(is_expected(violation, self._deployment.cluster))

        def patience(violation):
            repeated = identity(violation) in failures or is_expected(violation, self._deployment.cluster)
            return _REPEAT_SECONDS if repeated else seconds

        async def record(violation, number):
            failure = Failure(violation, number, self._deployment.cluster)
            if failures.setdefault(identity(violation), failure) is failure:
                log.info("step %d: %s: %s", number + 1, violation.signature, violation.detail)
            await self._hold_if_asked(violation)

        try:
            async for number, violation in self._violations_of(steps, patience):
                await record(violation, number)
        except BaseException:
            await self._stop_lab()
            raise
        return list(failures.values())

    async def _hold_if_asked(self, violation):
        if self._hold_at and self._hold_at in violation.signature:
            log.warning("lab %s stays up until you interrupt: %s", self._lab.name, violation.detail)
            await asyncio.Event().wait()

    async def _start_lab(self):
        self._lab_stack = stack = contextlib.AsyncExitStack()
        self._testbed = await stack.enter_async_context(Testbed.started(self._nb_layout))
        self._lab = self._testbed.lab
        self._commands = await stack.enter_async_context(Commands.started(self._lab))
        self._deployment = Deployment(self._testbed)
        self._prober = Prober(self._testbed)
        self._connections = []
        self._complaints_seen = 0
        stack.push_async_callback(self._deployment.close)
        stack.callback(self._close_sockets)

    async def _stop_lab(self):
        stack, self._lab_stack = self._lab_stack, None
        if stack is not None:
            await stack.aclose()

    async def _violations_of(self, steps, patience):
        """Yield each violation with the number of its step, while the cluster still has it."""
        number = 0
        try:
            for number, step in enumerate(steps):
                for violation in await self._run_step(step, patience, random.Random(number)):
                    yield number, violation
                if step.trials:
                    async for violation in self._run_trials(step.trials, patience):
                        yield number, violation
            await self._empty_cluster()
        except CannotContinue as error:
            for violation in (error.violation, *self._complaints()):
                yield number, violation
            await self._stop_lab()

    async def _run_step(self, step, patience, draw):
        began = time.monotonic()
        before = self._deployment.cluster
        await self._change(step.apply(before), step.fault)
        cluster = self._deployment.cluster
        converged = time.monotonic()

        expected = expectations_of(cluster)
        traffic = StepTraffic(self._prober, cluster, expected, patience)
        after_fault = bool(step.fault or before.all(LostUplink) or cluster.all(LostUplink))
        private_packets = await self._send(traffic, step.fault, after_fault)

        violations = await truth.check_losing_rules(self._lab, cluster)
        violations += await truth.check_traces(self._commands, cluster, expected, traffic.answered, draw)
        if step.tenant_pod and step.tenant_pod.applies_to(cluster):
            violations += await truth.check_tenant_pod(self._lab, step.tenant_pod)
        checked = time.monotonic()
        log.info(
            "%d probes: %.1f s to converge, %.1f s to check", len(expected), converged - began, checked - converged
        )
        return [*traffic.violations(private_packets), *violations, *self._complaints()]

    async def _run_trials(self, trials, patience):
        # A trial may deny an open connection for a while, which ends it.
        self._close_connections()
        cluster, namespaces = self._deployment.cluster, await self._deployment.namespaces()
        comparisons = Comparisons(self._testbed, self._commands, self._prober, cluster, namespaces, patience)
        try:
            async for violation in comparisons.run(trials):
                yield violation
        except (LabError, TimeoutError) as error:
            raise CannotContinue(Violation(Symptom.NOT_CONVERGED, "trial", str(error))) from error
        for complaint in self._complaints():
            yield complaint

    async def _change(self, wanted, fault=None):
        try:
            async with faults.injected(self._testbed, self._deployment.cluster, fault):
                deleted = await self._deployment.write(wanted)
            await self._deployment.run_machines()
        except (LabError, TimeoutError) as error:
            raise CannotContinue(Violation(Symptom.NOT_CONVERGED, "step", str(error))) from error
        await convergence.converge(self._lab, self._commands, self._deployment.cluster, deleted)

    async def _send(self, traffic, fault, after_fault):
        """Send a step's packets. Returns those that reached the physical gateway with a private address."""
        endpoints = endpoints_of(self._deployment.cluster)
        namespaces = await self._deployment.namespaces()
        self._prober.serve(endpoints, namespaces)
        await self._testbed.flush_caches(namespaces[name] for name in endpoints)
        earlier_connections, self._connections = self._connections, traffic.connections
        with contextlib.ExitStack() as stack:
            for connection in earlier_connections:
                stack.enter_context(connection.client)
            with capture.private_packets(self._testbed) as private_packets:
                await traffic.send_allowed(after_fault=after_fault)
                await traffic.send_others()
            await traffic.use_connections(earlier_connections, fault)
        return private_packets

    async def _empty_cluster(self):
        self._close_sockets()
        await self._change(Cluster())
        await self._testbed.forget_connections()
        self._prober.forget_ports()

    def _close_sockets(self):
        self._close_connections()
        self._prober.serve({}, {})

    def _close_connections(self):
        for connection in self._connections:
            connection.client.close()
        self._connections = []

    def _complaints(self):
        lines = self._lab.complaints()
        new_lines, self._complaints_seen = lines[self._complaints_seen :], len(lines)
        return [Violation(Symptom.OVN_COMPLAINS, "log", line) for line in new_lines]
