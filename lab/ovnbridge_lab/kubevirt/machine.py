"""Starts, migrates and stops one VirtualMachine, with the API writes of virt-controller and virt-handler."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import Final

from ovnbridge.model.resource import POD, VIRTUAL_MACHINE_INSTANCE
from ovnbridge_lab.client import ApiError, Object
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.kubevirt import objects
from ovnbridge_lab.kubevirt.guest import Guest
from ovnbridge_lab.kubevirt.launcher import PRIVATE_GUEST, Launcher, started, wait_for_phase
from ovnbridge_lab.lab import Lab
from ovnbridge_lab.moments import now
from ovnbridge_lab.processes import run

PHASES: Final = ("Pending", "Scheduling", "Scheduled", "TargetReady", "Running", "Resumed", "Succeeded")
"""The phases of a migration. In `Resumed`, the guest runs in the target, and KubeVirt's phase is still `Running`."""
_HANDLER_SECONDS: Final = 1.0
"""The time that virt-handler takes to build the target's bridge. Until then, the pod's kernel has the addresses."""
_CONFIGURED: Final = "configured: "


class Cancelled(Exception):
    """Raised by an observer of a migration to cancel it, up to the phase `Running`."""


class Machine:
    """A running VirtualMachine. `network` describes how the guest configured its interface."""

    launcher: Launcher
    target: Launcher
    """The target of the latest migration, from the phase `Scheduled`."""
    network: str

    def __init__(self, lab: Lab, machine: Object, guest: Guest) -> None:
        self._lab = lab
        self._machine = machine
        self._interface = objects.interface_of(machine)
        self._masquerade = "masquerade" in self._interface
        self._instance: Object = {}
        self._pods: list[str] = []
        self.guest = guest
        self.namespace: str = machine["metadata"]["namespace"]
        self.name: str = machine["metadata"]["name"]

    @property
    def address(self) -> str:
        """The machine's IPv4 address."""
        return self.launcher.annotation("ip_address").partition(",")[0]

    async def start(self, node: str) -> None:
        """Create the instance and its launcher, and boot the guest. Call `stop` afterwards, also after an error."""
        client = await self._lab.client()
        try:
            self._instance = await client.create(VIRTUAL_MACHINE_INSTANCE, objects.instance(self._machine))
        except ApiError as error:
            raise LabError(f"cannot start {self.name}: {error}. If it has an instance, delete that") from None
        self.launcher = launcher = await started(self._lab, await self._create_pod(node))
        await self._status(phase="Scheduled", nodeName=node)
        if ":" in self.address:
            raise LabError(f"the lab's guests need IPv4: give {self.name} a subnet with an IPv4 CIDR")
        mtu, settings = await launcher.build_bridge(masquerade=self._masquerade), {}
        if self._masquerade:
            settings = {**PRIVATE_GUEST, "mtu": str(mtu)}
        if "bridge" in self._interface:  # KubeVirt's own DHCP server would hand the pod's values to the guest.
            length = launcher.annotation("cidr").partition(",")[0].partition("/")[2]
            router = launcher.annotation("gateway").partition(",")[0]
            settings = {"address": f"{self.address}/{length}", "router": router, "mtu": str(mtu)}
        mac = self._interface.get("macAddress", "").replace("-", ":") or launcher.annotation("mac_address")
        output = await self.guest.boot(launcher, mac, settings)
        if _CONFIGURED not in output:
            raise LabError(f"the guest of {self.name} got no address: see `kubectl describe vmi {self.name}`")
        self.network = output.partition(_CONFIGURED)[2].splitlines()[0]
        await self._status(phase="Running")

    async def migrate(self, node: str, observer: Callable[[str], Awaitable[None]] | None = None) -> float | None:
        """Migrate the guest. Returns the seconds for which it was paused, or None if the observer cancelled.

        The observer is called at the start of each of the `PHASES`.
        """
        client, source = await self._lab.client(), self.launcher
        job = await client.create(objects.MIGRATION, objects.migration(self._instance))
        name, pod, published = job["metadata"]["name"], None, False

        async def enter(phase: str) -> None:
            if phase != "Resumed":
                await client.patch(objects.MIGRATION, self.namespace, name, {"status": {"phase": phase}})
            if observer is not None:
                await observer(phase)

        try:
            await enter("Pending")
            pod = await self._create_pod(node, job)
            await enter("Scheduling")
            self.target = target = await started(self._lab, pod)
            state = {"migrationUid": job["metadata"]["uid"], "sourceNode": source.node, "sourcePod": source.name}
            previous = dict.fromkeys(("targetNodeDomainReadyTimestamp", "completed", "failed"))
            await self._status(migrationState={**previous, **state, "targetNode": node, "targetPod": target.name})
            published = True
            await enter("Scheduled")
            await asyncio.sleep(_HANDLER_SECONDS)
            await target.build_bridge(masquerade=self._masquerade)
            await self.guest.prepare(target)
            await enter("TargetReady")
            await enter("Running")
        except Cancelled:
            await self.guest.abandon()
            await client.delete(objects.MIGRATION, self.namespace, name)
            if published:
                await self._status(migrationState={"failed": True, "completed": True})
            if pod is not None:
                await client.delete(POD, self.namespace, pod["metadata"]["name"])
            return None
        pause = await self.guest.move()
        self.launcher = target
        await enter("Resumed")
        await self._status(migrationState={"targetNodeDomainReadyTimestamp": now()})
        ready = {"kubevirt.io/migration-target-ready-timestamp": now()}
        await client.patch(POD, self.namespace, target.name, {"metadata": {"annotations": ready}})
        await self._status(nodeName=node, migrationState={"completed": True})
        await enter("Succeeded")
        await run(*source.enter, "sh", "-ec", f"ip link set lo up; busybox nc 127.0.0.1 {objects.EXIT_PORT}")
        await wait_for_phase(self._lab, source.pod, "Succeeded")
        return pause

    async def stop(self) -> None:
        """End the guest, and delete the instance and its pods. The VirtualMachine stays."""
        await self.guest.stop()
        if self._instance:
            with contextlib.suppress(ApiError):
                await (await self._lab.client()).delete(VIRTUAL_MACHINE_INSTANCE, self.namespace, self.name)
        if self._pods:
            await self._lab.kubectl("-n", self.namespace, "delete", "pod", "--ignore-not-found", *self._pods)
        self._instance, self._pods = {}, []

    async def _create_pod(self, node: str, job: Object | None = None) -> Object:
        pod = await (await self._lab.client()).create(POD, objects.launcher(self._instance, node, job))
        self._pods.append(pod["metadata"]["name"])
        return pod

    async def _status(self, **fields: object) -> None:
        await (await self._lab.client()).patch(VIRTUAL_MACHINE_INSTANCE, self.namespace, self.name, {"status": fields})
