"""`ovnbridge migrate rollback`: restores Kube-OVN from what `start` has saved, after all of its steps or only some.

The installation comes from the backup, but the databases do not: pods may have started since, and they need their
ports. NB is converted in place instead. The order mirrors `start`. No ovn-controller of ovnbridge runs from the first
step on, and those of Kube-OVN are paused. So each node keeps its flows until Kube-OVN's controller has written all
policies and the node's turn comes. Each node also keeps ovnbridge's rules for egress until Kube-OVN's agent has
installed its own.
"""

from __future__ import annotations

import copy
import functools
from collections.abc import Callable
from typing import Final

from ovnbridge.model.names import FINALIZER
from ovnbridge.model.resource import (
    CONFIG_MAP,
    CUSTOM_RESOURCE_DEFINITION,
    LEASE,
    NAMESPACE,
    NODE_MESSAGE,
    POD,
    VPC,
    Resource,
)
from ovnbridge.operations.installation import accounts, cleaner, databases, guard, owners, parts, rows, switches, taints
from ovnbridge.operations.installation.cluster import (
    FAILURES,
    Cluster,
    Json,
    annotations_of,
    identity,
    labels_of,
    name_of,
)
from ovnbridge.operations.installation.hand_over import HandOver, northbound
from ovnbridge.operations.installation.parts import Installation
from ovnbridge.operations.migration import (
    chart,
    enforcement,
    leftovers,
    nodes,
    own_marks,
    proof,
    rehearsal,
    rollback_check,
    saved,
    traffic,
    values,
)
from ovnbridge.operations.migration.saved import Directory, Journal, Step
from ovnbridge.ovn.databases import DATABASES

_SET_BY_SERVER: Final = ("uid", "resourceVersion", "creationTimestamp", "generation", "managedFields")
_NAT_GATEWAY_PODS: Final = "ovn.kubernetes.io/vpc-nat-gw=true"
_SAMPLE_SECONDS: Final = 60


class Rollback:
    """One run of the command. `report` is called with each line of progress."""

    def __init__(self, cluster: Cluster, directory: Directory, journal: Journal, report: Callable[[str], None]) -> None:
        self._cluster = cluster
        self._directory = directory
        self._journal = journal
        self._report = report
        self._kube_ovn = leftovers.without_kept(Installation(directory.objects(saved.INSTALLATION), []))
        self._ovnbridge = Installation(directory.objects(saved.MANIFESTS), [])

    async def run(self, at_once: int = 1, *, verifies: bool = True) -> list[str]:
        """Take the remaining steps, and return the connections that have changed."""
        cluster = self._cluster
        journal = self._journal
        if journal.direction == "start":
            await self._turn_around()
        await guard.lift(cluster)
        steps: list[Step] = [
            ("stop ovnbridge, except Open vSwitch", self._stop_ovnbridge)
            if journal.kube_ovn_stopped
            else ("wait for the pods that were deleted", self._wait_for_deletions),
            ("restore Kube-OVN's objects and databases", self._restore_databases),
            ("start Kube-OVN's controller", self._restore_controller),
        ]
        for node in await nodes.names(cluster, list(journal.switch_settings)):
            steps.append((saved.NODE_STEP + node, functools.partial(self._change_node, node)))
        steps.append(("remove what is left of ovnbridge", self._remove_leftovers))
        steps.append(("give the objects back to their installer", self._restore_owners))
        await self._directory.perform(journal, steps, self._report, at_once)
        self._report("testing the connections again")
        (agent,) = self._ovnbridge.select(parts.AGENT)
        await traffic.start_probes(cluster, agent, str(self._directory.path))
        changes = await traffic.changes(cluster, journal.traffic)
        await proof.conclude(cluster, journal, agent, verifies=verifies)
        self._directory.record(journal)
        return changes

    async def _turn_around(self) -> None:
        """Decide which GitOps objects to resume. One that the user has resumed may describe ovnbridge by now."""
        journal = self._journal
        for owner in journal.owners.gitops:
            current = await self._cluster.current(owner.manifest) if owner.manifest else None
            if current is not None and owners.GitOps(owner.kind, owner.name, current).is_suspended:
                journal.to_resume.append(owner)
        announcements, journal.announcements = journal.announcements, []
        if journal.finished and await self._sample_again():
            journal.announcements = [announcement.undone() for announcement in announcements]
            plan = await rollback_check.plan_of(self._cluster, self._directory, journal)
            journal.announcements += rollback_check.announcements(plan)
        journal.subnets_before = await proof.subnets_now(self._cluster)
        journal.direction = "rollback"
        journal.done = []
        journal.failures = []
        journal.finished = False
        self._directory.record(journal)

    async def _sample_again(self) -> bool:
        """Replace the sample, because users have changed the cluster since. A broken node must not delay a rollback."""
        self._report("trying a sample of connections")
        cluster = copy.copy(self._cluster)
        cluster.patience = min(cluster.patience, _SAMPLE_SECONDS)
        outside = [target for target in self._journal.traffic.targets if not target.owner]
        try:
            await traffic.start_probes(cluster, self._ovnbridge.select(parts.AGENT)[0], str(self._directory.path))
            self._journal.traffic = await traffic.baseline(cluster, outside)
        except FAILURES as error:
            self._report(f"  the traffic test will compare with the time before the migration: {error}")
            return False
        return True

    async def _stop_ovnbridge(self) -> None:
        cluster = self._cluster
        installed = await parts.find(cluster)
        found = await owners.find(cluster, installed)
        await owners.disown(cluster, found, await owners.managed_objects(cluster, installed))
        for owner in found.gitops:
            self._report(f"  {owner} stays suspended until you have made it describe Kube-OVN again")
        steps = HandOver(cluster, installed, lambda line: self._report(f"  {line}"))
        await nodes.delete_new_pods(cluster)
        # The pinger's pods end only while an agent and the controller work, and a rollback must not depend on those.
        await cluster.delete(*installed.select(parts.PINGER))
        await steps.stop_writers()
        await steps.stop_agents()
        await leftovers.close(cluster, await rollback_check.plan_of(cluster, self._directory, self._journal))
        await steps.remove_finalizers(*await self._kinds_without_finalizer())
        try:
            await databases.compact(cluster)
        except FAILURES as error:
            self._report(f"  the databases were not compacted, which only Kube-OVN 1.12 needs: {error}")
        await HandOver(cluster, self._ovnbridge, self._report).start_cleaner(cleaner.KEEP_PODS)
        await steps.stop_databases()

    async def _kinds_without_finalizer(self) -> list[Resource]:
        """Return the kinds of which no object had the finalizer under Kube-OVN. It adds one again where it needs it."""
        objects = self._directory.objects(saved.OBJECTS)
        protected = {item["kind"] for item in objects if FINALIZER in (item["metadata"].get("finalizers") or ())}
        resources = map(owners.resource_defined_by, self._ovnbridge.of_kind(CUSTOM_RESOURCE_DEFINITION))
        return [resource for resource in resources if resource.kind not in protected]

    async def _wait_for_deletions(self) -> None:
        """Kube-OVN may be partly stopped. No old pod must run beside its successor, and the rest keeps running."""
        installed = await parts.find(self._cluster)
        gone = [part for part in parts.WORKLOADS if not installed.first(part)]
        steps = HandOver(self._cluster, installed, self._report)
        await steps.stop(*(part for part in gone if part not in (parts.SWITCH, parts.PINGER)))
        switch = installed.first(parts.SWITCH)
        if switch is None or switch["metadata"].get("deletionTimestamp"):
            await steps.release_switch_pods()

    async def _restore(self, manifest: Json) -> None:
        """Write a saved object back, with the record of who has set its fields."""
        cluster = self._cluster
        metadata = {key: value for key, value in manifest["metadata"].items() if key not in _SET_BY_SERVER}
        restored = {**{key: value for key, value in manifest.items() if key != "status"}, "metadata": metadata}
        if manifest["kind"] in (CONFIG_MAP.kind, NAMESPACE.kind) and await cluster.current(manifest):
            # `start` has only removed the installer's marks from these, and the user may have edited them since.
            marks = {"labels": labels_of(manifest), "annotations": annotations_of(manifest)}
            await cluster.patch(manifest, {"metadata": marks})
            return
        await cluster.put(restored)
        if fields := manifest["metadata"].get("managedFields"):
            await cluster.patch(manifest, {"metadata": {"managedFields": fields}})

    async def _restore_databases(self) -> None:
        cluster = self._cluster
        await switches.pause_controllers(cluster)
        await taints.remove_all(cluster)  # Kube-OVN's control plane may not tolerate them.
        late = {LEASE.kind, *(kind.kind for kind, _ in parts.ADMISSION)}
        for manifest in chart.in_order(self._kube_ovn.objects):
            if not chart.is_workload(manifest) and manifest["kind"] not in late and not _is_revision(manifest):
                await self._restore(manifest)
        for central in self._kube_ovn.select(*parts.CENTRAL):
            await self._restore(central)

        async def remaining() -> list[str]:
            tables = await northbound(cluster)
            await databases.transact(cluster, leftovers.border_policies(tables, await cluster.items(VPC)))
            await databases.transact(cluster, rehearsal.rollback_changes(tables, self._directory.northbound()))
            for database in DATABASES.values():
                await databases.convert(cluster, database)
            return []

        await cluster.wait("the databases have Kube-OVN's rows and schemas", remaining)

    async def _restore_controller(self) -> None:
        cluster = self._cluster
        (switch,) = self._kube_ovn.select(parts.SWITCH)
        for pod in await parts.pods_of(cluster, parts.SWITCH):  # so that the DaemonSet adopts it, and starts no second
            await cluster.patch(pod, {"metadata": {"labels": switch["spec"]["selector"]["matchLabels"]}})
        for workload in filter(chart.is_workload, self._kube_ovn.objects):
            await self._restore(nodes.updated_on_delete(workload) if workload is switch else workload)

        await cluster.wait("Kube-OVN's databases and controller run", lambda: parts.unready_control_plane(cluster))
        await taints.add(cluster, await nodes.names(cluster, []))
        flags = values.flags_of(self._kube_ovn.select(parts.CONTROLLER)[0])
        await cluster.wait("Kube-OVN enforces every policy", lambda: enforcement.unenforced(cluster, flags))
        await databases.transact(cluster, rows.disguised_leftovers(await northbound(cluster)))
        await databases.wait_for_northd(cluster)

    async def _change_node(self, node: str) -> None:
        cluster = self._cluster
        await taints.remove(cluster, node)  # Kube-OVN's DaemonSets may not tolerate it.
        switch = await nodes.replace_switch(cluster, node, with_ovnbridge=False)
        if node in self._journal.switch_settings:
            await switches.restore(cluster, switch, self._journal.switch_settings[node])
        await switches.resume_controller(cluster, switch)
        if self._journal.kube_ovn_stopped:  # The agent has failed until now, and the kubelet delays its next start.
            await cluster.delete(*await parts.pods_of(cluster, parts.AGENT, node=node))
        await nodes.wait_for(cluster, node, parts.AGENT)

    async def _remove_leftovers(self) -> None:
        cluster = self._cluster
        installed = await parts.find(cluster)
        if await cluster.find(parts.SWITCH[0], cleaner.CLEANER):
            await cleaner.wait_until_ready(cluster, cleaner.CLEANER, "each node has only Kube-OVN's rules")
            # ovnbridge's agents have replaced the rules in these pods, and Kube-OVN sets up only a new pod.
            for pod in await cluster.items(POD, "", labelSelector=_NAT_GATEWAY_PODS):
                self._report(f"  replacing the NAT gateway's pod {name_of(pod)}, which ends its connections")
                await cluster.delete(pod)
            await HandOver(cluster, installed, self._report).stop_cleaner()
        await taints.remove_all(cluster)
        await own_marks.remove(cluster)
        await cluster.delete(*await cluster.items(NODE_MESSAGE))
        original = set(map(identity, self._kube_ovn.objects))
        added = {identity(one): one for one in (*self._ovnbridge.objects, *installed.objects)}
        for manifest in (manifest for key, manifest in added.items() if key not in original):
            is_definition = manifest["kind"] == CUSTOM_RESOURCE_DEFINITION.kind
            if is_definition and await cluster.items(owners.resource_defined_by(manifest), ""):
                self._report(f"  the CRD {name_of(manifest)} stays, because it has objects")
                await leftovers.keep_definition(cluster, manifest)
            elif manifest["kind"] != LEASE.kind:
                await cluster.delete(manifest)
        await cluster.delete(*await accounts.kept(cluster))

    async def _restore_owners(self) -> None:
        cluster = self._cluster
        await cluster.delete(*await owners.revisions(cluster, owners.Release(cluster.namespace, chart.RELEASE)))
        for manifest in (
            *self._kube_ovn.select(parts.SWITCH, *parts.ADMISSION),
            *filter(_is_revision, self._kube_ovn.objects),
        ):
            await self._restore(manifest)
        for owner in self._journal.to_resume:
            await owners.resume(cluster, owner)


def _is_revision(manifest: Json) -> bool:
    return manifest["kind"] == parts.SECRET.kind and labels_of(manifest).get("owner") == "helm"
