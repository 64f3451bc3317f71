"""`ovnbridge migrate check`: reads a cluster that runs Kube-OVN, and says whether ovnbridge can take it over."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import Final

import msgspec

from ovnbridge.model.crd.kinds import ALL_KINDS
from ovnbridge.model.grants import DATABASE_HOSTS
from ovnbridge.model.names import DEFAULT_ROUTE, abridged, annotation
from ovnbridge.model.resource import CUSTOM_RESOURCE_DEFINITION, NODE
from ovnbridge.operations import obstacles
from ovnbridge.operations.installation import (
    accounts,
    database_clients,
    databases,
    guard,
    owners,
    parts,
    preview,
    rows,
    switches,
    tunnel_change,
)
from ovnbridge.operations.installation.cluster import Cluster, Json, annotations_of, is_ready, name_of
from ovnbridge.operations.installation.owners import Owners
from ovnbridge.operations.installation.parts import Installation
from ovnbridge.operations.installation.running import Running
from ovnbridge.operations.installation.wire_rows import ids_of
from ovnbridge.operations.migration import (
    agreement,
    differences,
    installers,
    leftovers,
    own_marks,
    pod_settings,
    stricter_crds,
    unknown_fields,
    values,
)
from ovnbridge.operations.migration.differences import Difference, Traffic
from ovnbridge.operations.migration.nodes import estimate
from ovnbridge.operations.migration.traffic_report import Announcement
from ovnbridge.operations.plans.report import PlanReport
from ovnbridge.ovsdb.log import read_log
from ovnbridge.roles.requirements import MINIMUM_KUBERNETES

_OLDEST_KUBERNETES: Final = MINIMUM_KUBERNETES[1]
_MAX_DIFFERENCES: Final = 10
"""With more, the verdict would not fit a screen. The plan's file has all."""
_BY_HAND: Final = "Follow docs/install/migrate-by-hand.md."
_GRANT: Final = "ovnbridge.io/allow-databases"


class Verdict(msgspec.Struct):
    """The result of a check. `blockers` and `notes` are sentences, and a blocker says what to do."""

    namespace: str
    version: str = ""
    installed_by: str = ""
    nodes: int = 0
    blockers: list[str] = []
    differences: list[Difference] = []
    notes: list[str] = []
    to_accept: list[str] = []
    """The values of `--accept` with which a rollback would go on."""

    def _entries(self, traffic: Traffic) -> list[str]:
        return [str(one) for one in self.differences if one.traffic == traffic]

    def lines(self) -> Iterator[str]:
        """Format the verdict for a terminal."""
        if self.installed_by:
            release = f"Kube-OVN {self.version}".rstrip()
            yield f"{release} runs in {self.namespace} on {self.nodes} nodes, installed by {self.installed_by}."
        others = self._entries("")
        has_plan = bool(self.installed_by)
        shown = others[:_MAX_DIFFERENCES] if has_plan else others
        if hidden := len(others) - len(shown):
            shown.append(f"{hidden} more, at the top of the plan")
        sections = {
            "Blocks the migration" if has_plan or not self.to_accept else "Blocks the rollback": self.blockers,
            "Cuts traffic": self._entries("cuts"),
            "Opens traffic": self._entries("opens"),
            "Will behave differently": shown,
            "Notes": self.notes,
        }
        for heading, entries in sections.items():
            if entries:
                yield ""
                yield f"{heading}:"
                yield from (f"  - {entry}" for entry in entries)


class Survey(msgspec.Struct):
    """All that a check has read. `values` is empty if a blocker has ended it early."""

    verdict: Verdict
    installation: Installation
    owners: Owners
    values: Json = {}
    plan: str = ""
    objects: list[Json] = []
    """The objects that the controller reads."""
    backups: dict[str, bytes] = {}
    """The databases by kind."""
    switch_settings: dict[str, dict[str, str]] = {}
    kept_permissions: list[Json] = []
    announcements: list[Announcement] = []


async def survey(cluster: Cluster, *, gitops_suspended: bool, assumed_version: str, at_once: int = 1) -> Survey:
    """Check the cluster, and change nothing."""
    cluster.report("reading Kube-OVN's installation")
    installation = leftovers.without_kept(await parts.find(cluster))
    verdict = Verdict(cluster.namespace, installation.version or assumed_version)
    found = Survey(verdict, installation, await owners.find(cluster, installation))
    verdict.blockers += _missing_parts(installation, cluster.namespace)
    if verdict.blockers:
        return found
    nodes = await cluster.items(NODE)
    switch_pods = await switches.by_node(cluster)
    verdict.installed_by = str(found.owners)
    verdict.nodes = len(switch_pods)
    if problem := parts.too_old(verdict.version):
        verdict.blockers.append(f"{problem}.")
    elif not verdict.version:
        verdict.blockers.append(
            "The image's tag does not name Kube-OVN's release. Give it, as in --from-version=1.14.5."
        )
    if not await databases.members(cluster):
        verdict.blockers.append("No pod of ovn-central is running. Repair Kube-OVN first.")
    if verdict.blockers:
        return found
    minor = await cluster.minor_version()
    verdict.blockers += await _unhealthy(cluster, nodes, minor)
    verdict.blockers += [
        text async for text in installers.blockers(cluster, found.owners, gitops_suspended=gitops_suspended)
    ]
    verdict.notes += _notes_on_releases(verdict.version, minor)
    verdict.notes += [*await installers.notes(cluster, found.owners), estimate(verdict.nodes, at_once)]
    cluster.report(f"reading Open vSwitch on {verdict.nodes} nodes")
    found.switch_settings = await switches.on_each(switch_pods.values(), lambda pod: switches.settings(cluster, pod))
    datapaths = {settings.get("ovn-bridge-datapath-type") for settings in found.switch_settings.values()}
    derived = values.derive(
        installation,
        nodes,
        has_neighbours=await _other_programs(cluster, found),
        datapath="netdev" if datapaths == {"netdev"} else "system",
        version=verdict.version,
    )
    found.values = derived.values
    verdict.blockers += derived.problems
    verdict.differences += [
        Difference(f"flag {flag}", (), "ovnbridge does not know it", "The values leave it out")
        for flag in derived.unknown_flags
    ]
    verdict.differences += _lost_settings(installation)
    await _plan(cluster, found, derived.controller_flags)
    verdict.blockers += stricter_crds.blockers(found.objects, minor)
    return found


def _missing_parts(installation: Installation, namespace: str) -> Iterator[str]:
    if installation.is_ovnbridge:
        yield "ovnbridge runs here already. To continue a migration, give the --directory with which it began."
    elif not all(map(installation.first, (parts.CONTROLLER, parts.AGENT, parts.SWITCH))):
        yield f"Kube-OVN does not run in the namespace {namespace}. Give --namespace, or a migration's --directory."
    elif installation.first(parts.CENTRAL[0]) is None:
        yield f"The databases run outside this cluster. {_BY_HAND}"
    elif any("persistentVolumeClaim" in volume for volume in _volumes(installation.select(parts.CENTRAL[0])[0])):
        yield f"The databases are on a PersistentVolume. {_BY_HAND}"
    elif installation.first(parts.DPDK_SWITCH):
        yield f"The cluster has DPDK nodes, whose settings this command does not carry over. {_BY_HAND}"


def _volumes(workload: Json) -> list[Json]:
    return list(parts.pod_spec(workload).get("volumes") or ())


async def _unhealthy(cluster: Cluster, nodes: list[Json], minor: int) -> list[str]:
    """A node that misses its turn would keep an ovn-controller that processes no change."""
    blockers = []
    if minor < _OLDEST_KUBERNETES:
        blockers.append(f"ovnbridge needs Kubernetes 1.{_OLDEST_KUBERNETES}, and this is 1.{minor}. Upgrade it.")
    if down := [name_of(node) for node in nodes if not is_ready(node)]:
        blockers.append(f"Node {abridged(down)} is not Ready. Repair or delete it.")
    elif unready := await parts.unready(cluster, parts.SWITCH, *parts.CENTRAL):
        blockers.append(f"Kube-OVN is not healthy: {unready[0]}. Repair that first.")
    return blockers


def _notes_on_releases(version: str, kubernetes_minor: int) -> Iterator[str]:
    if parts.minor_of(version) > parts.NEWEST_MINOR:
        yield f"Warning: ovnbridge knows Kube-OVN only up to 1.{parts.NEWEST_MINOR}. Read the plan."
    if kubernetes_minor < guard.SINCE_MINOR:
        yield "This Kubernetes has no admission policies, so nothing will stop an old installer that runs again."


def _lost_settings(installation: Installation) -> Iterator[Difference]:
    workloads: dict[str, list[str]] = {}
    for workload in installation.select(*parts.WORKLOADS):
        if lost := ", ".join(pod_settings.lost(workload, pod_settings.network_nodes(installation))):
            workloads.setdefault(lost, []).append(name_of(workload))
    advice = "If you need that, add it to the rendered chart, and give --manifests"
    for lost, names in workloads.items():
        yield Difference("workload", tuple(names), f"its successor lacks your {lost}", advice)


async def _other_programs(cluster: Cluster, found: Survey) -> bool:
    """Note the programs that depend on Kube-OVN's objects, and return whether there are any."""
    notes = found.verdict.notes
    borrowed = await accounts.borrowed(cluster, found.installation)
    found.kept_permissions = borrowed.copies
    for account, users in borrowed.users.items():
        notes.append(f"{abridged(users)} runs as the ServiceAccount {account}, which will keep Kube-OVN's permissions.")
    others = await accounts.other_workloads(cluster, found.installation)
    neighbours = [name_of(workload) for workload in others if "ovn" in name_of(workload)]
    if neighbours:
        notes.append(f"{abridged(neighbours)} is not part of Kube-OVN, and will stay.")
    notes += [
        f"{owner} will be suspended." for owner in found.owners.gitops if owner.manifest and not owner.is_suspended
    ]
    return bool(neighbours or borrowed.users.keys() - {"vpc-nat-gw"})


async def _plan(cluster: Cluster, found: Survey, flags: list[str]) -> None:
    """Run the controller in memory on a copy of the databases, and add what it would change to the verdict."""
    verdict = found.verdict
    stored = await preview.read_objects(cluster)
    found.objects = [manifest for items in stored.values() for manifest in items]
    objects, restored = leftovers.reopened(stored)
    verdict.notes += restored
    found.backups = await preview.read_databases(cluster)
    if closed := own_marks.vpcs_without_default_route(objects["Vpc"]):
        names = abridged(list(map(name_of, closed)))
        verdict.notes.append(f"Vpc {names} will keep only its own routes, by the annotation {DEFAULT_ROUTE}=false.")
    for vpc in closed:
        vpc["metadata"]["annotations"] = annotations_of(vpc) | own_marks.NO_DEFAULT_ROUTE
    marked = {**found.backups, "nb": await asyncio.to_thread(rows.with_marked_routes, found.backups["nb"])}
    settings, state, notes, run = await preview.reconciled(
        cluster, objects, marked, [*flags, "--vpc-source-routes=false"]
    )
    verdict.notes += preview.shared_addresses(objects["IP"])[:_MAX_DIFFERENCES]
    unsupported_flags = list(obstacles.of_flags(settings))
    report = PlanReport(state, run, notes, unsupported_flags)
    verdict.blockers += [f"ovnbridge cannot read {problem}. Correct or delete it." for problem in notes.problems]
    if pods := differences.disconnected_pods(run, objects["Pod"]):
        verdict.blockers.append(f"Pod {abridged(pods)} would lose its address. The plan says why.")
    running = Running(
        objects, {"cluster-router": settings.cluster_router}, state, switch_settings=found.switch_settings
    )
    chassis = {annotations_of(node).get(annotation("chassis"), ""): name_of(node) for node in objects["Node"]}
    verdict.blockers += agreement.blockers(read_log(found.backups["nb"])[1], state.engine.desired, chassis)
    exempt = _kinds_that_may_be_invalid(found.installation)
    verdict.blockers += map(str, differences.invalid_objects(state, exempt))
    unsupported = [*unsupported_flags, *obstacles.of_objects(state)]
    verdict.differences += differences.of_dry_run(state, run, exempt)
    verdict.differences += differences.of_obstacles(one for one in unsupported if one.kind != "ConfigMap")
    verdict.differences += differences.of_objects(running, parts.minor_of(verdict.version))
    verdict.blockers += differences.blockers(running, parts.minor_of(verdict.version))
    verdict.blockers += await unknown_fields.blockers(cluster, found.installation, objects)
    found.announcements += differences.announcements(running, parts.minor_of(verdict.version))
    hosts, grant = await database_clients.without_grant(cluster, objects, found.values["networking"]["NODE_SUBNET"])
    if hosts:
        verdict.blockers.append(f"Host {abridged(hosts)} uses OVN's ports, which will close to it. Run {grant}")
    verdict.blockers += _database_clients(found.backups["nb"], objects["Namespace"])
    verdict.notes += tunnel_change.notes(objects["Node"], found.switch_settings)
    verdict.notes.append(f"Hosts other than nodes will need annotation {DATABASE_HOSTS} to reach OVN.")
    if foreign := [f"{row['table']} {row['key']}" for row in report.summary["foreign_rows"]]:
        verdict.notes.append(f"These rows of NB belong to other programs, and will stay: {abridged(foreign)}.")
    found.plan = "".join(f"{difference}\n" for difference in verdict.differences) + report.text()


def _kinds_that_may_be_invalid(kube_ovn: Installation) -> set[str]:
    """An object of a kind that Kube-OVN lacks has no effect to lose. `disconnected_pods` decides about pods."""
    served = {definition["spec"]["names"]["kind"] for definition in kube_ovn.of_kind(CUSTOM_RESOURCE_DEFINITION)}
    return {"Pod", *(ALL_KINDS.keys() - served)}


def _database_clients(northbound: bytes, namespaces: list[Json]) -> Iterator[str]:
    """ovnbridge's nodes drop the connections of pods to the databases, so Neutron needs a grant beforehand."""
    switch_rows = read_log(northbound)[1].get("Logical_Switch", {}).values()
    has_neutron = any(key.startswith("neutron:") for switch in switch_rows for key in ids_of(switch))
    if has_neutron and not any(_GRANT in annotations_of(namespace) for namespace in namespaces):
        yield f"Neutron uses NB, and its pods need a grant. Run kubectl annotate namespace ITS-NAMESPACE {_GRANT}=true."
