"""The verdict of `ovnbridge migrate rollback`: whether NB converts, and what ends with ovnbridge."""

from __future__ import annotations

from typing import Final

from ovnbridge.kube.execute import CommandFailed
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.crd.security import SecurityGroup
from ovnbridge.model.resource import PUBLIC_ADDRESS, SECURITY_GROUP, TENANT_NETWORK, TENANT_VPN, VPC_NAT_GATEWAY
from ovnbridge.operations.installation import databases, parts
from ovnbridge.operations.installation.cluster import FAILURES, Cluster, is_ready, key_of
from ovnbridge.operations.migration import nodes, own_marks, rehearsal, values
from ovnbridge.operations.migration.check import Verdict
from ovnbridge.operations.migration.differences import Difference, limits_egress
from ovnbridge.operations.migration.saved import Directory, Journal
from ovnbridge.ovn.databases import NORTHBOUND

_PROTECTIONS: Final = {"tenancy": "strict", "port-security": "true"}


async def verdict_of(cluster: Cluster, directory: Directory, journal: Journal, at_once: int) -> Verdict:
    """Check the cluster, and change nothing."""
    verdict = Verdict(cluster.namespace, journal.version, nodes=len(journal.switch_settings))
    if journal.kube_ovn_stopped:
        await _rehearse(cluster, directory, verdict)
        verdict.differences += await _differences(cluster)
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


async def _differences(cluster: Cluster) -> list[Difference]:
    groups = [group for group in await cluster.items(SECURITY_GROUP) if limits_egress(convert(group, SecurityGroup))]
    networks = await cluster.items(TENANT_NETWORK, "")
    peered = [network for network in networks if network.get("spec", {}).get("peers")]
    gateways = await cluster.items(VPC_NAT_GATEWAY)
    affected = (
        (networks, "it loses its boundary, its DNS and its access to the cluster", "Delete it first"),
        (await cluster.items(PUBLIC_ADDRESS, ""), "it no longer follows its target", "Delete it first"),
        (await cluster.items(TENANT_VPN, ""), "its keys can no longer be removed, and its DNS ends", "Delete it first"),
        (peered, "its peerings stay, and neither side can end them", "Remove its peers first"),
        (groups, "egress rules apply before load balancing", "Allow a Service's cluster IP too"),
        (gateways, "its pods are replaced, which ends their connections", "Roll back at a quiet time"),
    )
    found = [Difference(items[0]["kind"], tuple(map(key_of, items)), *texts) for items, *texts in affected if items]
    advice = "Check what depends on it"
    for (kind, name), keys in (await own_marks.settings_in_use(cluster)).items():
        found.append(Difference(kind, tuple(keys), f"Kube-OVN ignores {name}", advice))
    controller = await cluster.find(*parts.CONTROLLER)
    flags = values.flags_of(controller) if controller else {}
    for name, value in sorted(_PROTECTIONS.items() & flags.items()):
        found.append(Difference(f"flag --{name}={value}", (), "Kube-OVN lacks it", advice))
    return found
