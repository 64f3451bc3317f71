"""`ovnbridge uninstall`: removes ovnbridge or Kube-OVN from a cluster completely.

The order ensures that no component recreates what was removed: first the controller and the webhook, then the
provider networks, the node agents and daemons, then their state on each node (through a cleanup DaemonSet), then the
custom resources with their finalizers, and the CRDs. Running pods have no network until they are restarted under
another network plug-in.

`--keep-pods` stops only the components that manage the network, so that ovnbridge can replace Kube-OVN or the reverse.
Open vSwitch keeps forwarding with its existing flows. `ovnbridge migrate` takes the same steps, with checks and a
backup.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Final

import msgspec

from ovnbridge.former import former_names
from ovnbridge.kube.connection import Connection
from ovnbridge.kube.retrying import RetryingConnection
from ovnbridge.model import inputs
from ovnbridge.model.names import PLUGIN_NOT_FOUND, RULES_REJECTED
from ovnbridge.model.resource import (
    CUSTOM_RESOURCE_DEFINITION,
    NAMESPACE,
    NETWORK_ATTACHMENT_DEFINITION,
    NODE,
    POD,
    PROVIDER_NETWORK,
    SERVICE,
    SERVICE_ACCOUNT,
    Resource,
)
from ovnbridge.model.tenant_objects import OWNER_UID
from ovnbridge.node.provider.status import SUFFIX
from ovnbridge.node.uninstall import clean_node, clean_rules
from ovnbridge.operations.installation import accounts, databases, guard, owners, parts, switches, taints
from ovnbridge.operations.installation.cleaner import CLEANER, KEEP_PODS, wait_until_ready
from ovnbridge.operations.installation.cluster import FAILURES, Cluster, Json, is_ready, labels_of, name_of
from ovnbridge.operations.installation.hand_over import HandOver
from ovnbridge.operations.installation.parts import Installation
from ovnbridge.operations.sources import api_server
from ovnbridge.output import FAILED, Result, add_option, show
from ovnbridge.summaries import SUMMARIES

_OWN: Final = ((SERVICE_ACCOUNT, CLEANER), (parts.CLUSTER_BINDING, CLEANER))
"""The identity under which manifests/uninstall.yaml runs this command."""
_WRITTEN: Final = {
    (entry.kind, entry.name) for entry in (*inputs.ANNOTATIONS, *inputs.LABELS) if entry.use is not inputs.Use.INPUT
}
"""What ovnbridge writes, by kind. The other names of `ovnbridge.io` are an administrator's settings."""


class Unsupported(Exception):
    """The installed release is one that ovnbridge cannot take over."""


class Uninstaller:
    """Removes the installation in one namespace. `say` is called with a description of each step."""

    def __init__(self, connection: Connection, namespace: str, say: Callable[[str], None]) -> None:
        self._cluster = Cluster(connection, namespace)
        self._cluster.report = say
        self._report_step = say

    async def run(self) -> None:
        """Remove everything. A second run completes an interrupted one. Raises ApiError, TimeoutError."""
        cluster = self._cluster
        installation = await parts.find(cluster)
        steps = HandOver(cluster, installation, self._report_step)
        await self._end_migration()
        await steps.stop_pinger()
        await steps.stop_writers()
        if installation.is_ovnbridge:
            await self._release_interfaces()
        await steps.stop(*parts.AGENTS, parts.OVN_CONTROLLER, parts.SWITCH, parts.DPDK_SWITCH)
        await steps.stop(*parts.CENTRAL, *parts.IC_SERVERS)
        if await steps.start_cleaner():
            self._report_step("cleaning the nodes")
            await wait_until_ready(cluster, CLEANER, "every node is clean")
            await steps.stop_cleaner()
        for definition in installation.of_kind(CUSTOM_RESOURCE_DEFINITION):
            await self._delete_custom_resources(owners.resource_defined_by(definition))
        await cluster.delete(*await cluster.items(NETWORK_ATTACHMENT_DEFINITION, "", labelSelector=OWNER_UID))
        await self._remove_annotations()
        await self._remove_conditions()
        await cluster.delete(*installation.objects, *await accounts.kept(cluster))
        await self._delete_own_account()

    async def hand_over(self) -> None:
        """Stop the network's components. Pods, addresses, databases and Open vSwitch remain for the next installation.

        Raises ApiError, CommandFailed, TimeoutError, Unsupported.
        """
        cluster = self._cluster
        installation = await parts.find(cluster)
        steps = HandOver(cluster, installation, self._report_step)
        leaves_ovnbridge = installation.is_ovnbridge
        leaves_kube_ovn = bool(installation.select(*parts.WORKLOADS)) and not leaves_ovnbridge
        if leaves_kube_ovn and (problem := parts.too_old(installation.version)):
            raise Unsupported(problem)
        await self._disown(installation)
        await self._end_migration()
        if leaves_kube_ovn:
            await self._keep_permissions(installation)
            await switches.freeze_flows(cluster)
            await steps.select_by_app()
            await steps.stop_cleaner()  # of an earlier return to Kube-OVN
        await steps.stop_pinger()
        await steps.stop_writers()
        await steps.stop_agents()
        if leaves_ovnbridge:
            await steps.remove_finalizers()
        if await databases.members(cluster):
            await steps.prepare_northbound(for_kube_ovn=leaves_ovnbridge)
            if leaves_ovnbridge:
                await databases.compact(cluster)
        # Kube-OVN's rules need no cleaner: ovnbridge's agents remove them when they have installed their own.
        if leaves_ovnbridge and await steps.start_cleaner(KEEP_PODS):
            self._report_step(f"the DaemonSet {CLEANER} removes each node's rules when Kube-OVN's are there")
        await steps.stop_databases()
        await self._delete_own_account()

    async def _end_migration(self) -> None:
        await guard.lift(self._cluster)
        await taints.remove_all(self._cluster)

    async def _disown(self, installation: Installation) -> None:
        found = await owners.find(self._cluster, installation)
        problems = await owners.missing_revisions(self._cluster, found)
        if problems and not installation.is_ovnbridge:
            raise Unsupported(problems[0])
        await owners.disown(self._cluster, found, await owners.managed_objects(self._cluster, installation))
        for release in found.releases:
            self._report_step(f"the Helm release {release.name} no longer lists the network's objects")
        for owner in found.gitops:
            is_here = owner.manifest is not None
            self._report_step(f"suspended {owner}" if is_here else f"{owner} is in another cluster: keep it suspended")

    async def _keep_permissions(self, installation: Installation) -> None:
        borrowed = await accounts.borrowed(self._cluster, installation)
        for copy in borrowed.copies:
            await self._cluster.put(copy)
        for account, users in borrowed.users.items():
            self._report_step(f"the ServiceAccount {account} keeps its permissions for {', '.join(users)}")

    async def _release_interfaces(self) -> None:
        """Let the agents move the hosts' addresses back, while Open vSwitch still forwards for them."""
        cluster = self._cluster
        labels = {f"{name_of(network)}{SUFFIX}ready" for network in await cluster.items(PROVIDER_NETWORK)}
        await self._delete_custom_resources(PROVIDER_NETWORK)

        async def remaining() -> list[str]:
            served = {pod["spec"]["nodeName"] for pod in await parts.pods_of(cluster, parts.AGENT) if is_ready(pod)}
            holding = (name_of(node) for node in await cluster.items(NODE) if not labels.isdisjoint(labels_of(node)))
            return [f"read the agent's log on {node}" for node in holding if node in served]

        if labels:
            await cluster.wait("the nodes have left their provider networks", remaining)

    async def _delete_custom_resources(self, resource: Resource) -> None:
        """Delete all objects of a CRD, removing their finalizers first."""
        objects = await self._cluster.items(resource, "")
        if objects:
            self._report_step(f"removing {len(objects)} {resource.plural}")
        for manifest in objects:
            if manifest["metadata"].get("finalizers"):
                await self._cluster.patch(manifest, {"metadata": {"finalizers": None}})
            await self._cluster.delete(manifest)

    async def _remove_annotations(self) -> None:
        """Remove the network's annotations and labels from Pods, Namespaces, Nodes and Services."""
        self._report_step("removing annotations")
        for kind in (POD, NAMESPACE, NODE, SERVICE):
            for manifest in await self._cluster.items(kind, ""):
                metadata = manifest["metadata"]
                gone = {
                    part: {
                        key: None for key in metadata.get(part) or () if is_mark(key) or (kind.kind, key) in _WRITTEN
                    }
                    for part in ("annotations", "labels")
                }
                if any(gone.values()):
                    await self._cluster.patch(manifest, {"metadata": gone})

    async def _remove_conditions(self) -> None:
        """Remove the agents' conditions. A true `NetworkUnavailable` would keep the next network's pods off a node."""
        for node in await self._cluster.items(NODE):
            conditions = (node.get("status") or {}).get("conditions") or ()
            gone = [{"type": entry["type"], "$patch": "delete"} for entry in conditions if _is_own_condition(entry)]
            if gone:
                patch = {"status": {"conditions": gone}}
                await self._cluster.connection.patch(
                    NODE, "", name_of(node), patch, kind="strategic", subresource="status"
                )

    async def _delete_own_account(self) -> None:
        own = [await self._cluster.find(kind, name) for kind, name in _OWN]
        await self._cluster.delete(*filter(None, own))


def _is_own_condition(condition: Json) -> bool:
    is_of_gateway = str(condition.get("reason")).startswith("JoinSubnetGateway")
    return is_of_gateway or condition["type"] in (RULES_REJECTED, PLUGIN_NOT_FOUND)


def is_mark(key: str) -> bool:
    """Return whether an annotation or label key belongs to the network, as `ovn.kubernetes.io/…` does."""
    domain = key.partition("/")[0]
    return domain.endswith(("ovn.kubernetes.io", "ovn.ovnbridge.io", "provider-network.kubernetes.io", "kube-ovn.io"))


def add_command(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Add `uninstall`."""
    parser = subparsers.add_parser(
        "uninstall",
        help=SUMMARIES["uninstall"],
        description="Removes workloads, subnets and addresses, and everything that the network has left on the nodes.",
    )
    parser.add_argument("--yes", action="store_true", help="confirm the removal; required")
    parser.add_argument(
        "--keep-pods",
        action="store_true",
        help="remove only the network's components; pods keep their addresses for the next installation",
    )
    parser.add_argument(
        "-n",
        "--namespace",
        default=os.environ.get("KUBE_OVN_NS", ""),
        help="namespace of the installation (default: $KUBE_OVN_NS, $POD_NAMESPACE or kube-system)",
    )
    api_server.add_options(parser)
    parser.add_argument("--node", action="store_true", help="clean only the host that this command runs on")
    parser.add_argument("--cni-conf-dir", type=Path, default=Path("/etc/cni/net.d"))
    parser.add_argument("--cni-bin-dir", type=Path, default=Path("/opt/cni/bin"))
    add_option(parser)
    parser.set_defaults(run=_run)


class Outcome(msgspec.Struct, frozen=True):
    """The result of `uninstall`: whether it completed, the steps taken, and a final message."""

    done: bool
    steps: list[str]
    message: str = ""


def _run(values: argparse.Namespace) -> int:
    """Clean this node with `--node`. Otherwise uninstall from the cluster, which needs `--yes`."""
    steps: list[str] = []

    def report_step(step: str) -> None:
        """Print a step immediately, because each can take minutes."""
        steps.append(step)
        print(step, file=sys.stderr if values.output != "text" else sys.stdout)

    if values.node and values.context:
        done = False
        message = "--node cleans this host, and not a cluster: remove it, or --context."
    elif values.node:
        cleanup = clean_rules() if values.keep_pods else clean_node(values.cni_conf_dir, values.cni_bin_dir)
        for step in cleanup:
            report_step(step)
        done = True
        message = ""
    elif not values.yes:
        effect = "and no pod can start until one is installed" if values.keep_pods else "with all subnets and addresses"
        done = False
        message = f"This removes the network from the cluster, {effect}. Add --yes to proceed."
    else:
        done, message = asyncio.run(_uninstall(values, report_step))
    exit_status = 0 if done else FAILED
    ending = Outcome(done, steps, message)
    result = Result(ending, lambda outcome: outcome.message.splitlines(), exit_status)
    return show(result, values.output)


async def _other_namespace(connection: Connection, namespace: str) -> str | None:
    """Return a namespace that has the node agents, if this one has none. Raises ApiError."""
    namespaces = await parts.namespaces(connection)
    return None if namespace in namespaces else min(namespaces, default=None)


async def _uninstall(values: argparse.Namespace, report_step: Callable[[str], None]) -> tuple[bool, str]:
    """Return whether the uninstallation finished, and the message for the user."""
    try:
        connection = await RetryingConnection.open(kubeconfig=values.kubeconfig or None, context=values.context or None)
        try:
            print(api_server.cluster_line(connection), file=sys.stderr, flush=True)
            namespace = values.namespace or os.environ.get("POD_NAMESPACE") or "kube-system"
            # In a wrong namespace, the command would delete all subnets and addresses under the running components.
            other = None if values.namespace else await _other_namespace(connection, namespace)
            if other:
                return False, f"ovnbridge uninstall: the agents run in {other}, not in {namespace}. Give --namespace."
            uninstaller = Uninstaller(connection, namespace, report_step)
            if values.keep_pods:
                await uninstaller.hand_over()
            else:
                await uninstaller.run()
        finally:
            await connection.close()
    except Unsupported as error:
        return False, f"ovnbridge uninstall: {error}. Nothing has changed."
    except FAILURES as error:
        return False, f"ovnbridge uninstall: {error}\nFix the cause and run the command again to continue."
    if values.keep_pods:
        return True, "ready for ovnbridge or Kube-OVN to be installed; until then no pod can start"
    return True, "the network is removed; install another network plug-in, then restart the pods"


former_names(
    __name__,
    CLEANER="ovnbridge.operations.installation.cleaner:CLEANER",
    cleaner="ovnbridge.operations.installation.cleaner:cleaner",
    GROUP="ovnbridge.operations.installation.parts:GROUP",
)
