"""Runs the trials of a step: the checks that compare two states of a cluster, and need no model.

Each comparison observes one state, then the other, and then the first one again. A difference counts only if the third
observation agrees with the first. So a path that works only sometimes is no failure of the trial.
"""

from __future__ import annotations

import asyncio
import logging
import time

from ovnbridge.compile.options import LARGE, STANDARD
from tests.combinations import convergence, neighbours, snapshots
from tests.combinations.expectations import PROBING_NODES, Probe, endpoints_of, expectations_of
from tests.combinations.installation import Installation
from tests.combinations.manifests import manifests_of
from tests.combinations.model import Pod
from tests.combinations.observation import Delivery, Observer
from tests.combinations.trials import Rule
from tests.combinations.violations import CannotContinue, Symptom, Violation

_LOOK_SECONDS = 2
"""How long a delivery that may be absent gets."""
_CONFIRMATION_SECONDS = 5
_SHOWN = 4

log = logging.getLogger(__name__)


class Comparisons:
    """`patience` returns the seconds for which to wait before reporting a violation."""

    def __init__(self, testbed, commands, prober, cluster, namespaces, patience):
        self._testbed = testbed
        self._lab = testbed.lab
        self._commands = commands
        self._prober = prober
        self._cluster = cluster
        self._namespace_paths = [namespaces[name] for name in endpoints_of(cluster)]
        self._patience = patience

    async def run(self, trials):
        """Yield the violations of the trials. Raises CannotContinue if one leaves the cluster changed."""
        expected = expectations_of(self._cluster)
        probes = [probe for probe in expected if not probe.claimed_source]
        self._observer = observer = Observer(self._prober, self._cluster, [*probes, *self._further_probes(trials)])
        required = {
            Delivery(probe, observer.namespace_of(expectation.routes[0].receiver), True)
            for probe, expectation in expected.items()
            if expectation.required
        }
        self._usual = await observer.observe(required, _LOOK_SECONDS)
        paths = [*self._namespace_paths, self._testbed.namespaces["fabric"]]
        self._mac_addresses = await neighbours.known_mac_addresses(paths)
        for trial in trials:
            began = time.monotonic()
            async for violation in self._run(trial):
                yield violation
            log.info("trial with %s: %.1f s", trial.subject, time.monotonic() - began)

    def _further_probes(self, trials):
        endpoints = endpoints_of(self._cluster)
        senders = ("outside", *PROBING_NODES, *(pod.name for pod in self._cluster.all(Pod)))
        for address, protocol, port in (target for trial in trials for part in trial.parts for target in part.targets):
            for sender in senders:
                if any(own.version == address.version for own in endpoints[sender]):
                    yield Probe(sender, address, protocol, port)

    async def _run(self, trial):
        rows, statuses = await snapshots.northbound_rows(self._lab), await self._statuses(trial)
        installation = Installation(self._lab, await self._lab.client(), self._mac_addresses)
        violations = await installation.add(trial.parts, self._patience)
        stored = "; ".join(part.label for part in installation.admitted)
        log.info("%d of %d parts are admitted: %s", len(installation.admitted), len(trial.parts), stored)
        violations += await self._settle(trial)
        violations += await neighbours.check_answers(self._testbed, self._cluster)
        if trial.rule is Rule.LAYOUTS_AGREE:
            violations += await self._compare_layouts(trial)
            lost = gained = set()
        else:
            lost, gained = await self._changes_of_packets(trial)
            violations += await self._changes_of_statuses(trial, statuses)
        for violation in violations:
            yield _with_parts(violation, stored)

        await installation.remove()
        remains = await self._changes_of_rows(trial, rows)
        await convergence.reach_nodes(self._lab)
        if lost or gained:
            lost, gained = await self._confirmed(lost, gained, Violation(Symptom.TRAFFIC_GAINED, trial.subject))
            for symptom, deliveries in ((Symptom.TRAFFIC_LOST, lost), (Symptom.TRAFFIC_GAINED, gained)):
                if deliveries:
                    yield _with_parts(_about(symptom, trial.subject, deliveries), stored)
        if remains and trial.rule is Rule.LAYOUTS_AGREE:
            raise CannotContinue(remains)
        if remains:
            yield _with_parts(remains, stored)

    async def _settle(self, trial):
        """Wait until the controller has nothing left to write, and the nodes have followed."""

        async def pending_writes():
            report = await self._commands.run("doctor")
            drift = [finding for finding in report.get("findings", ()) if finding["check"] == "drift"]
            return [f"{', '.join(finding['objects'])}: {finding['message']}" for finding in drift] or report.get(
                "error"
            )

        violation = await self._until_none(Symptom.NOT_CONVERGED, f"writes with {trial.subject}", pending_writes)
        await convergence.reach_nodes(self._lab)
        await self._testbed.flush_caches(self._namespace_paths)
        return [violation] if violation else []

    async def _changes_of_packets(self, trial):
        """Return the deliveries that the trial's objects seem to stop, and those that they seem to add."""

        def of_others(deliveries):
            namespace_of = self._observer.namespace_of
            return {one for one in deliveries if trial.tenant not in (one.receiver, namespace_of(one.probe.sender))}

        usual = of_others(self._usual)
        seen = await self._observer.observe(usual, self._patience(Violation(Symptom.TRAFFIC_LOST, trial.subject)))
        return usual - seen, await self._within_recirculations(of_others(seen) - usual)

    async def _within_recirculations(self, deliveries):
        """Leave out the deliveries that have just occurred, and that the datapath now drops at its limit.

        That is a known fault. While a router resolves its next hop, ovn-controller keeps the packet, and then injects
        it with a new count of recirculations. So such a path delivers only the first packet after a flush.
        """
        missing = deliveries - await self._observer.look_for(deliveries, _LOOK_SECONDS)
        for probe in {delivery.probe for delivery in missing}:
            before = await self._testbed.recirculation_drops()
            await self._observer.send([probe])
            if await self._testbed.recirculation_drops() > before:
                log.info("the datapath drops %s at its limit of recirculations", probe)
                deliveries = deliveries - {delivery for delivery in missing if delivery.probe == probe}
        return deliveries

    async def _confirmed(self, lost, gained, if_gained):
        """Back in the first state, return the lost deliveries that occur again, and the gained ones that do not."""
        await self._testbed.flush_caches(self._namespace_paths)
        seen = await self._observer.look_for(lost | gained, _CONFIRMATION_SECONDS)
        # The first observation sent these only once, so they get the whole wait here.
        seen |= await self._observer.look_for(gained - seen, self._patience(if_gained))
        log.info("lost: %d, of which %d return", len(lost), len(lost & seen))
        log.info("gained: %d, of which %d stay", len(gained), len(gained & seen))
        return await self._within_recirculations(lost & seen), gained - seen

    async def _compare_layouts(self, trial):
        first = self._testbed.nb_layout
        second = STANDARD if first == LARGE else LARGE
        in_first = await self._observer.observe(self._usual, _LOOK_SECONDS)
        log.info(
            "of %d deliveries, %d end and %d are new",
            *map(len, (self._usual, self._usual - in_first, in_first - self._usual)),
        )
        await self._testbed.change_layout(second)
        violations = await self._settle(trial)
        seconds = self._patience(Violation(Symptom.LAYOUTS_DIFFER, f"{trial.subject}, {first}"))
        in_second = await self._observer.observe(in_first, seconds)
        only_in_second = await self._within_recirculations(in_second - in_first)
        await self._testbed.change_layout(first)
        violations += await self._settle(trial)
        if in_first != in_second:
            if_gained = Violation(Symptom.LAYOUTS_DIFFER, f"{trial.subject}, {second}")
            differences = await self._confirmed(in_first - in_second, only_in_second, if_gained)
            for layout, only in zip((first, second), differences):
                if only:
                    violations.append(_about(Symptom.LAYOUTS_DIFFER, f"{trial.subject}, {layout}", only))
        return violations

    async def _statuses(self, trial):
        keys = [key for key in manifests_of(self._cluster) if trial.tenant not in (key.namespace or None, key.name)]
        return await snapshots.statuses(self._lab, keys)

    async def _changes_of_statuses(self, trial, before):
        async def changes():
            now = await self._statuses(trial)
            return [
                f"{key}: {field} was {old.get(field)}, and is {now.get(key, {}).get(field)}"
                for key, old in before.items()
                for field in sorted(old.keys() | now.get(key, {}).keys())
                if old.get(field) != now.get(key, {}).get(field)
            ]

        found = await changes()
        return [Violation(Symptom.STATUS_CHANGED, trial.subject, "; ".join(found[:_SHOWN]))] if found else []

    async def _changes_of_rows(self, trial, before):
        async def changes():
            now = await snapshots.northbound_rows(self._lab)
            return [*(f"new: {row}" for row in now - before), *(f"gone: {row}" for row in before - now)]

        return await self._until_none(Symptom.ROWS_DIFFER, trial.subject, changes)

    async def _until_none(self, symptom, subject, problems_of):
        """Poll until there is no problem. Returns a violation if some remain."""
        deadline = time.monotonic() + max(self._patience(Violation(symptom, subject)), _CONFIRMATION_SECONDS)
        while problems := await problems_of():
            if time.monotonic() > deadline:
                return Violation(
                    symptom, subject, problems if isinstance(problems, str) else "; ".join(problems[:_SHOWN])
                )
            await asyncio.sleep(0.2)
        return None


def _about(symptom, subject, deliveries):
    shown = sorted(deliveries, key=str)
    examples = "; ".join(map(str, shown[:: -(-len(shown) // _SHOWN)]))
    return Violation(symptom, subject, f"{len(shown)} deliveries, such as {examples}", shown[0].probe)


def _with_parts(violation, stored):
    return Violation(violation.symptom, violation.subject, f"{violation.detail}\n  with: {stored}", violation.probe)
