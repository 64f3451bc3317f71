"""Stops an installation so that the other project can continue with its pods, addresses and databases.

Open vSwitch keeps running with its flows, so running pods keep their network. The controller stops before the
databases, because NB is prepared for the successor in between. Each step finds out what is left to do, so all can be
repeated.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from ovnbridge.model.names import FINALIZER
from ovnbridge.model.resource import DAEMON_SET, LEASE, PROVIDER_NETWORK, SERVICE, TENANT_NETWORK, VLAN, Resource
from ovnbridge.operations.installation import cleaner, databases, parts, rows, switches
from ovnbridge.operations.installation.cluster import FAILURES, Cluster, Json
from ovnbridge.operations.installation.parts import Installation, Part
from ovnbridge.ovn.databases import NORTHBOUND
from ovnbridge.ovsdb.log import WireTables, read_log

_V2_SELECTOR: Final = ("app.kubernetes.io/name", "app.kubernetes.io/part-of")


async def northbound(cluster: Cluster) -> WireTables:
    """Return the rows of NB."""
    return read_log(await databases.backup(cluster, NORTHBOUND))[1]


class HandOver:
    """The steps for one installation. `report` is called with a description of each."""

    def __init__(self, cluster: Cluster, installation: Installation, report: Callable[[str], None]) -> None:
        self._cluster = cluster
        self._installation = installation
        self._report = report

    async def stop(self, *workloads: Part) -> None:
        """Delete workloads, and wait until their pods are gone."""
        existing = self._installation.select(*workloads)
        if existing:
            self._report(f"stopping {', '.join(sorted(one['metadata']['name'] for one in existing))}")
        await self._cluster.delete(*existing)

        async def remaining() -> list[str]:
            return list(map(parts.state_of, await parts.pods_of(self._cluster, *workloads)))

        await self._cluster.wait("their pods are gone", remaining)

    async def stop_pinger(self) -> None:
        """Stop the pinger. Its pods use the pod network, so they can end only while the agents run."""
        await self.stop(parts.PINGER)

    async def stop_writers(self) -> None:
        """Stop all that writes to NB. From now on, new pods wait."""
        await self._cluster.delete(*self._installation.select(*parts.ADMISSION))
        await self.stop(*parts.WRITERS)
        await self._cluster.delete(*self._installation.of_kind(LEASE))  # or the next leader would wait until it expires

    async def stop_agents(self) -> None:
        """Stop the agents, and ovn-controller if it has pods of its own."""
        await self.stop(*parts.AGENTS, parts.OVN_CONTROLLER)
        pods = (await switches.by_node(self._cluster)).values()
        await switches.on_each(filter(parts.runs_ovnbridge, pods), self._end_wait)

    async def _end_wait(self, pod: Json) -> None:
        """A broken pod must not stop the return to Kube-OVN."""
        try:
            await switches.end_wait(self._cluster, pod)
        except FAILURES as error:
            remedy = f"ovs-vsctl {' '.join(switches.END_WAIT)}"
            self._report(f"{error}. If {pod['spec']['nodeName']} forwards nothing afterwards, run there: {remedy}")

    async def prepare_northbound(self, *, for_kube_ovn: bool) -> None:
        """Make NB's rows recognisable for the successor."""
        tables = await northbound(self._cluster)
        changes = rows.for_kube_ovn(tables) if for_kube_ovn else rows.for_ovnbridge(tables)
        await databases.transact(self._cluster, changes)

    async def remove_finalizers(self, *resources: Resource) -> None:
        """Remove the controller's finalizer from the kinds from which Kube-OVN would never remove it."""
        for resource in dict.fromkeys((VLAN, PROVIDER_NETWORK, TENANT_NETWORK, *resources)):
            for manifest in await self._cluster.items(resource, ""):
                finalizers = manifest["metadata"].get("finalizers") or ()
                if FINALIZER in finalizers:
                    others = [finalizer for finalizer in finalizers if finalizer != FINALIZER]
                    await self._cluster.patch(manifest, {"metadata": {"finalizers": others}})

    async def stop_databases(self) -> None:
        """Stop `ovn-central`, and leave the pods of Open vSwitch to the next DaemonSet of their name."""
        await self.stop(*parts.CENTRAL, *parts.IC_SERVERS)
        await self._cluster.delete(*self._installation.select(parts.SWITCH), propagation="Orphan")
        await self.release_switch_pods()

    async def release_switch_pods(self) -> None:
        """Wait until the deleted DaemonSet `ovs-ovn` has left its pods, and prepare them for the next one."""

        async def remaining() -> list[str]:
            return ["it has a finalizer"] if await self._cluster.find(*parts.SWITCH) else []

        await self._cluster.wait("the DaemonSet ovs-ovn is gone", remaining)
        # The next DaemonSet also starts at generation 1, and would treat pods with an equal label as up to date.
        for pod in await parts.pods_of(self._cluster, parts.SWITCH):
            await self._cluster.patch(pod, {"metadata": {"labels": {"pod-template-generation": None}}})

    async def start_cleaner(self, *options: str) -> bool:
        """Create the DaemonSet that cleans the nodes. Returns False if no workload is left that names the image."""
        previous = await self._cluster.find(DAEMON_SET, cleaner.CLEANER)
        workloads = [*self._installation.select(*parts.AGENTS, parts.SWITCH, *parts.CENTRAL), *filter(None, [previous])]
        if not workloads:
            return False
        image = parts.image_of(workloads[0])
        manifest = cleaner.cleaner(image, *options, directories=cleaner.host_directories(workloads))
        if secrets := cleaner.placement(workloads[0]).get("imagePullSecrets"):
            manifest["spec"]["template"]["spec"]["imagePullSecrets"] = secrets
        if selector := parts.node_selector([*self._installation.select(parts.AGENT), *filter(None, [previous])]):
            manifest["spec"]["template"]["spec"]["nodeSelector"] = selector
        await self._cluster.delete(manifest)
        await self._cluster.put(manifest)
        return True

    async def stop_cleaner(self) -> None:
        """Delete the cleaner, and wait until its pods are gone."""
        await self._cluster.delete(*filter(None, [await self._cluster.find(DAEMON_SET, cleaner.CLEANER)]))
        await self.stop((DAEMON_SET, cleaner.CLEANER))

    async def select_by_app(self) -> None:
        """Make the Services of the chart `kube-ovn-v2` select by `app`, which the pods of all charts have.

        Helm merges a selector into the existing one, and the result would select no pod of ovnbridge.
        """
        for service in self._installation.of_kind(SERVICE):
            selector: Json = service["spec"].get("selector") or {}
            if selector.get(_V2_SELECTOR[1]) == "kube-ovn":
                changes = {**dict.fromkeys(_V2_SELECTOR), "app": selector[_V2_SELECTOR[0]]}
                await self._cluster.patch(service, {"spec": {"selector": changes}})
