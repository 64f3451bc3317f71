"""`ovnbridge migrate start`: hands a cluster over from Kube-OVN to ovnbridge.

Running pods keep their network because each node keeps its flows until its turn: its old ovn-controller ignores the
newer ovn-northd. The turn comes only when ovnbridge has rewritten NB, so no node installs a half-converted network.

`prepare` checks all that can be checked and writes the backup. It changes nothing that Kube-OVN needs. The steps after
it are recorded in the journal, and a second run continues with the first one that is missing.
"""

from __future__ import annotations

import functools
import json
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from ovnbridge.kube.execute import CommandFailed
from ovnbridge.model.names import abridged
from ovnbridge.model.resource import NAMESPACE, SERVICE_ACCOUNT, VPC
from ovnbridge.operations.installation import databases, guard, owners, parts, switches, taints
from ovnbridge.operations.installation.cluster import Cluster, Json, identity, is_ready, name_of
from ovnbridge.operations.installation.hand_over import HandOver
from ovnbridge.operations.installation.parts import Installation
from ovnbridge.operations.migration import (
    agreement,
    chart,
    firewalls,
    leftovers,
    nodes,
    own_marks,
    proof,
    rehearsal,
    saved,
    traffic,
)
from ovnbridge.operations.migration.check import Survey
from ovnbridge.operations.migration.saved import Directory, Journal, Step
from ovnbridge.operations.sources.files import parse_manifests
from ovnbridge.ovn.databases import DATABASES

_INSTALL: Final = "install ovnbridge"


class Blocked(Exception):
    """The migration cannot begin. The arguments are the reasons."""


@dataclass(frozen=True)
class Request:
    """What the user has asked for. Without `source`, a second run uses that of the first."""

    helm: chart.Helm
    source: chart.Source | None
    stop_after: str
    outside: list[traffic.Target]
    at_once: int = 1
    verifies: bool = True


class Start:
    """One run of the command. `report` is called with each line of progress."""

    def __init__(self, cluster: Cluster, directory: Directory, request: Request, report: Callable[[str], None]) -> None:
        self._cluster = cluster
        self._directory = directory
        self._request = request
        self._report = report
        self._stopped_at: float | None = None
        """When this run stopped Kube-OVN's controller."""

    async def prepare(self, found: Survey) -> Journal:
        """Check the new objects, the image and the databases, test the traffic, and write the backup."""
        cluster = self._cluster
        if self._request.stop_after not in ("", *found.switch_settings):
            raise Blocked(f"--stop-after names {self._request.stop_after}, which is not a node with Open vSwitch.")
        self._report("checking ovnbridge's objects against the API server")
        source = self._request.source or chart.Source()
        objects = await self._render(source, found.installation, found.owners)
        namespace = await cluster.connection.get(NAMESPACE, "", cluster.namespace)
        try:
            self._report("starting ovnbridge's image on each node")
            await traffic.start_probes(cluster, _agent(objects), str(self._directory.path))
            self._report("trying the ports that ovnbridge needs")
            if closed := await firewalls.closed_ports(cluster, firewalls.needed_ports(objects)):
                raise Blocked(*closed)
            for warning in await firewalls.rules_of_kube_ovn(cluster):
                self._report(warning)
            self._report("converting copies of the databases there and back")
            await self._try_conversion(found.backups)
            self._report("trying a sample of connections")
            baseline = await traffic.baseline(cluster, self._request.outside, self._request.stop_after)
            failed_before = await proof.baseline(cluster, _agent(objects)) if self._request.verifies else []
        except Exception:
            await traffic.stop_probes(cluster)
            raise
        self._report(f"tried {baseline.size} connections")
        revisions = [secret for release in found.owners.releases for secret in await owners.revisions(cluster, release)]
        managed = await owners.managed_objects(cluster, found.installation)
        self._directory.write_objects(saved.INSTALLATION, [*managed, *revisions])
        self._directory.write_objects(saved.OBJECTS, found.objects)
        self._directory.write_objects(saved.MANIFESTS, objects)
        for kind, content in found.backups.items():
            self._directory.write(f"{kind}.backup", content)
        journal = Journal(
            cluster=namespace["metadata"]["uid"],
            namespace=cluster.namespace,
            version=found.verdict.version,
            owners=found.owners,
            switch_settings=found.switch_settings,
            kept_permissions=found.kept_permissions,
            traffic=baseline,
            source=source,
            announcements=found.announcements,
            failed_before=failed_before,
            subnets_before=await proof.subnets_now(cluster),
        )
        self._directory.record(journal)
        self._report(f"saved Kube-OVN and its databases in {self._directory.path}")
        return journal

    async def _render(self, source: chart.Source, kube_ovn: Installation, found: owners.Owners) -> list[Json]:
        """Return ovnbridge's objects. Raises Blocked."""
        cluster = self._cluster
        if source.manifests:
            rendered = parse_manifests(Path(source.manifests).read_bytes(), source.manifests)
        else:
            rendered = await self._request.helm.render(self._helm_arguments(source), await cluster.version())
        objects = chart.to_install(rendered, kube_ovn, cluster.namespace, for_helm=source.gets_release(found))
        problems = list(chart.contradictions(objects, kube_ovn, cluster.namespace))
        if problems := problems or await chart.rejections(cluster, objects):
            raise Blocked(*problems)
        return objects

    def _helm_arguments(self, source: chart.Source) -> list[str]:
        return source.helm_arguments(self._directory.path / saved.VALUES)

    async def _try_conversion(self, backups: dict[str, bytes]) -> None:
        """Convert copies of the databases with ovnbridge's image, as the migration and a rollback will."""
        pod = next(filter(is_ready, await traffic.probe_pods(self._cluster)))
        for kind, content in backups.items():
            try:
                await rehearsal.Copies(self._cluster, pod, rehearsal.IN_PROBE).there_and_back(kind, content)
            except CommandFailed as error:
                raise Blocked(f"ovnbridge's image cannot convert {DATABASES[kind].name} and back: {error}") from error

    async def resume(self, journal: Journal) -> None:
        """Render the chart again for a migration that has begun, so that the user can correct the image or a value."""
        if self._request.source is not None:
            journal.source = self._request.source
        kube_ovn = Installation(self._directory.objects(saved.INSTALLATION), (await parts.find(self._cluster)).foreign)
        objects = await self._render(journal.source, kube_ovn, journal.owners)
        if objects != self._directory.objects(saved.MANIFESTS) and _INSTALL in journal.done:
            del journal.done[journal.done.index(_INSTALL) :]
        self._directory.record(journal)
        self._directory.write_objects(saved.MANIFESTS, objects)

    async def run(self, journal: Journal) -> list[str]:
        """Take the remaining steps, and return the connections that have changed."""
        objects = self._directory.objects(saved.MANIFESTS)
        stop_after = self._request.stop_after
        node_names = await nodes.names(self._cluster, list(journal.switch_settings), stop_after)
        if stop_after not in ("", *node_names):
            raise Blocked(f"--stop-after names {stop_after}, which is not a node with Open vSwitch.")
        steps: list[Step] = [
            ("take the objects away from their installer", functools.partial(self._disown, journal)),
            ("hold the flows of each node", functools.partial(switches.freeze_flows, self._cluster)),
            ("stop Kube-OVN, except Open vSwitch", self._stop_kube_ovn),
            (_INSTALL, functools.partial(self._install, journal, objects)),
            ("wait until the controller has taken NB over", self._wait_for_controller),
            ("keep new pods off the waiting nodes", functools.partial(self._taint, journal, node_names)),
        ]
        for node in node_names[:1] if stop_after else node_names:
            steps.append((saved.NODE_STEP + node, functools.partial(self._change_node, node, _agent(objects))))
        if not stop_after:
            steps.append(("remove what is left of Kube-OVN", functools.partial(self._finish, journal, objects)))
        await traffic.start_probes(self._cluster, _agent(objects), str(self._directory.path))
        await self._directory.perform(journal, steps, self._report, self._request.at_once)
        self._report("testing the connections again")
        changes = await traffic.changes(self._cluster, journal.traffic)
        if not stop_after:
            await proof.conclude(self._cluster, journal, _agent(objects), verifies=self._request.verifies)
            self._directory.record(journal)
        return changes

    async def _disown(self, journal: Journal) -> None:
        installation = await parts.find(self._cluster)
        await owners.disown(self._cluster, journal.owners, await owners.managed_objects(self._cluster, installation))
        for copy in journal.kept_permissions:
            await self._cluster.put(copy)

    async def _stop_kube_ovn(self) -> None:
        cluster = self._cluster
        steps = HandOver(cluster, await parts.find(cluster), lambda line: self._report(f"  {line}"))
        await steps.stop_cleaner()
        await steps.stop_pinger()
        self._stopped_at = time.monotonic()
        await steps.stop_writers()
        await steps.stop_agents()
        for vpc in own_marks.vpcs_without_default_route(await cluster.items(VPC)):
            await cluster.patch(vpc, {"metadata": {"annotations": own_marks.NO_DEFAULT_ROUTE}})
        if await databases.members(cluster):
            for database in DATABASES.values():  # the controller may have written since the first backup
                self._directory.write(f"{database.kind}.backup", await databases.backup(cluster, database))
            await steps.prepare_northbound(for_kube_ovn=False)
            await agreement.begin_wait(cluster)
        await steps.stop_databases()

    async def _install(self, journal: Journal, objects: list[Json]) -> None:
        journal.kube_ovn_stopped = True
        self._directory.record(journal)
        kube_ovn = Installation(self._directory.objects(saved.INSTALLATION), [])
        await guard.install(self._cluster, kube_ovn, parts.image_of(_agent(objects)))
        first_workload = next(filter(chart.is_workload, objects))
        for manifest in objects:
            if manifest is first_workload:
                await leftovers.reopen(self._cluster)
            is_switch = (manifest["kind"], name_of(manifest)) == (parts.SWITCH[0].kind, parts.SWITCH[1])
            await chart.apply(
                self._cluster, nodes.updated_on_delete(manifest) if is_switch else manifest, _manager(journal)
            )

    async def _wait_for_controller(self) -> None:
        cluster = self._cluster

        async def pending_rows() -> list[str]:
            pods = list(filter(is_ready, await parts.pods_of(cluster, parts.CONTROLLER)))
            if not pods:
                return await parts.unready_control_plane(cluster)
            try:
                plan = await cluster.run(pods[0], "ovnbridge", "plan", "--output=json")
            except CommandFailed as error:  # the status is 2 while anything is pending, also outside NB
                if not error.output:
                    raise
                plan = error.output
            owners = {row["owner"] for row in json.loads(plan)["operations"] if row["target"] == "northbound"}
            advice = "The controller's log names each object that it cannot write"
            return [f"`kubectl ko plan` has rows of {abridged(sorted(owners))}. {advice}"] if owners else []

        await cluster.wait("the databases and the controller run", lambda: parts.unready_control_plane(cluster))
        await cluster.wait("NB has ovnbridge's rows", pending_rows)
        await databases.wait_for_northd(cluster)

    async def _taint(self, journal: Journal, node_names: list[str]) -> None:
        await taints.add(self._cluster, (node for node in node_names if saved.NODE_STEP + node not in journal.done))

    async def _change_node(self, node: str, agent: Json) -> None:
        await nodes.replace_switch(self._cluster, node, with_ovnbridge=True)
        await nodes.wait_for(self._cluster, node, parts.OVN_CONTROLLER, parts.AGENT)
        await nodes.start_a_pod(self._cluster, node, agent)
        await taints.remove(self._cluster, node)
        waited = f", {time.monotonic() - self._stopped_at:.0f} s after Kube-OVN stopped" if self._stopped_at else ""
        self._report(f"  new pods start on {node}{waited}")

    async def _finish(self, journal: Journal, objects: list[Json]) -> None:
        """Let `ovs-ovn` roll again, delete the permissions that nothing uses, and create the Helm release."""
        cluster = self._cluster
        await taints.remove_all(cluster)
        await agreement.end_wait(cluster)
        await leftovers.remove_quotas(cluster)
        await chart.apply(cluster, Installation(objects, []).select(parts.SWITCH)[0], _manager(journal))
        in_use = set(map(identity, objects))
        subjects = [subject for copy in journal.kept_permissions for subject in copy.get("subjects", ())]
        in_use |= {(SERVICE_ACCOUNT.kind, cluster.namespace, subject["name"]) for subject in subjects}
        kube_ovn = Installation(self._directory.objects(saved.INSTALLATION), [])
        await cluster.delete(*(one for one in kube_ovn.select(*parts.PERMISSIONS) if identity(one) not in in_use))
        if journal.has_release:
            # A Helm that was killed leaves its revision pending, and would refuse to continue.
            await cluster.delete(*await owners.revisions(cluster, owners.Release(cluster.namespace, chart.RELEASE)))
            await self._request.helm.record(self._helm_arguments(journal.source), cluster.connection)


def _agent(objects: list[Json]) -> Json:
    return Installation(objects, []).select(parts.AGENT)[0]


def _manager(journal: Journal) -> str:
    """Return the field manager of the tool that will upgrade ovnbridge."""
    return "helm" if journal.has_release else "kubectl"
