"""The verdict of `ovnbridge migrate rollback`: whether NB converts, and what ends with ovnbridge."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final

from ovnbridge.kube.execute import CommandFailed
from ovnbridge.model.crd.security import SecurityGroup
from ovnbridge.model.resource import CUSTOM_RESOURCE_DEFINITION
from ovnbridge.operations.installation import databases, parts, preview
from ovnbridge.operations.installation.cluster import FAILURES, Cluster, is_ready, key_of
from ovnbridge.operations.installation.parts import Installation
from ovnbridge.operations.installation.running import Running
from ovnbridge.operations.migration import announced, closing, leftovers, losses, nodes, rehearsal, saved, values
from ovnbridge.operations.migration.check import Verdict
from ovnbridge.operations.migration.differences import Difference, Traffic, limits_egress
from ovnbridge.operations.migration.losses import Loss
from ovnbridge.operations.migration.saved import Directory, Journal
from ovnbridge.operations.migration.traffic_report import Announcement
from ovnbridge.ovn.databases import NORTHBOUND

_PROTECTIONS: Final = {"tenancy": "strict", "port-security": "true"}
_OUTCOMES: Final = {
    losses.TENANTS: "the network's pods reach only each other, without DNS, egress, peers or public addresses",
    losses.UNKNOWN_KINDS: "it stays, and has no effect",
    losses.FIELDS: "it loses that",
    losses.ANNOTATIONS: "that has no effect",
    losses.UNTRIED: "Kube-OVN gets it as it is",
    losses.ADMIN_POLICIES: "what it denies opens",
}
"""What follows from accepting each consequence, unless the object is closed."""
_TRAFFIC: Final[dict[str, Traffic]] = {
    losses.TENANTS: "cuts",
    losses.UNKNOWN_KINDS: "cuts",
    losses.ADMIN_POLICIES: "opens",
}
_NO_PODS: Final = "no pod starts there"


async def plan_of(cluster: Cluster, directory: Directory, journal: Journal) -> closing.Plan:
    """Read the saved Kube-OVN, and the present objects."""
    kube_ovn = leftovers.without_kept(Installation(directory.objects(saved.INSTALLATION), []))
    release = losses.Release(
        journal.version,
        kube_ovn.of_kind(CUSTOM_RESOURCE_DEFINITION),
        directory.objects(saved.OBJECTS),
        values.flags_of(kube_ovn.select(parts.CONTROLLER)[0]),
    )
    return closing.Plan(release, await preview.read_objects(cluster))


async def verdict_of(
    cluster: Cluster, directory: Directory, journal: Journal, at_once: int, accepted: Collection[str] = ()
) -> Verdict:
    """Check the cluster, and change nothing. `accepted` has some of `losses.CONSEQUENCES`."""
    verdict = Verdict(cluster.namespace, journal.version, nodes=len(journal.switch_settings))
    if not journal.kube_ovn_stopped:
        return verdict
    await _rehearse(cluster, directory, verdict)
    plan = await plan_of(cluster, directory, journal)
    controller = await cluster.find(*parts.CONTROLLER)
    flags = values.flags_of(controller) if controller else {}
    for consequence, difference in of_losses(plan, flags):
        if consequence in accepted:
            verdict.differences.append(difference)
        else:
            verdict.blockers.append(str(difference))
            verdict.to_accept += {consequence}.difference(verdict.to_accept)
    verdict.differences += _differences(plan, flags)
    verdict.notes.append(nodes.estimate(verdict.nodes, at_once))
    return verdict


async def _rehearse(cluster: Cluster, directory: Directory, verdict: Verdict) -> None:
    """Databases that do not run are a reason for a rollback, and so must not block it."""
    cluster.report("converting a copy of NB to Kube-OVN's schema")
    try:
        northbound = await databases.backup(cluster, NORTHBOUND)
    except FAILURES as error:
        verdict.notes.append(f"The conversion of NB was not tried: {error}.")
        return
    member = max(await databases.members(cluster), key=is_ready)
    try:
        await rehearsal.Copies(cluster, member, rehearsal.IN_MEMBER).back(northbound, directory.northbound())
    except CommandFailed as error:
        verdict.blockers.append(f"NB does not fit Kube-OVN's schema: {error}. Correct that row with kubectl ko nbctl.")


def of_losses(plan: closing.Plan, flags: dict[str, str]) -> Iterator[tuple[str, Difference]]:
    """Yield an entry for the objects with the same loss, and its consequence. `flags` are ovnbridge's."""
    objects = [manifest for items in plan.objects.values() for manifest in items]
    closed = {(one["kind"], key_of(one)): [found.effect for found in plan.closings(one)] for one in objects}
    closed |= {("Namespace", quota["metadata"]["namespace"]): [_NO_PODS] for quota in plan.quotas()}
    keys: dict[tuple[Loss, str], list[str]] = {}
    for loss in losses.find(plan.release, objects):
        if loss.consequence == losses.ADMIN_POLICIES and flags.get("enable-anp", "").lower() != "true":
            continue  # ovnbridge does not enforce it either.
        outcome = ", and ".join(closed.get((loss.kind, loss.key), ()))
        keys.setdefault((loss._replace(key=""), outcome), []).append(loss.key)
    for (loss, outcome), names in keys.items():
        advice = f"With --accept={loss.consequence}, {outcome or _OUTCOMES[loss.consequence]}"
        traffic = "cuts" if outcome else _TRAFFIC.get(loss.consequence, "")
        yield loss.consequence, Difference(loss.kind, tuple(names), loss.effect, advice, traffic)


def announcements(plan: closing.Plan) -> Iterator[Announcement]:
    """Yield the connections that end with the closed objects."""
    running = Running(plan.objects)
    for manifest in (one for kind in ("Vpc", "Subnet", "SecurityGroup") for one in plan.objects.get(kind, ())):
        kind, name = manifest["kind"], key_of(manifest)
        if effects := [found.effect for found in plan.closings(manifest)]:
            reason = f"{kind} {name}: {', and '.join(effects)}"
            for effect, target, source in announced.of_closed(running, kind, name):
                yield Announcement(effect, target, reason, source)


def _differences(plan: closing.Plan, flags: dict[str, str]) -> Iterator[Difference]:
    """Yield what behaves differently although Kube-OVN knows it."""
    if groups := [one.metadata.name for one in Running(plan.objects).all(SecurityGroup) if limits_egress(one)]:
        effect = "egress rules apply before load balancing"
        yield Difference("SecurityGroup", tuple(groups), effect, "Allow a Service's cluster IP too", "cuts")
    if gateways := tuple(map(key_of, plan.objects.get("VpcNatGateway", ()))):
        effect = "its pods are replaced, which ends their connections"
        yield Difference("VpcNatGateway", gateways, effect, "Roll back at a quiet time", "cuts")
    for name, value in sorted(_PROTECTIONS.items() & flags.items()):
        effect = "Kube-OVN lacks it, so pods may do again what they could before the migration"
        yield Difference(f"flag --{name}={value}", (), effect, "Check what depends on it", "opens")
