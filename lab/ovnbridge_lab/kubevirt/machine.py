"""Starts, migrates and stops one VirtualMachine, with the API writes of virt-controller and virt-handler."""

from __future__ import annotations

import asyncio
import contextlib
import copy
from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Final

from ovnbridge.compile.workloads.networks import NETWORKS
from ovnbridge.kube.connection import PATCH_TYPES
from ovnbridge.model.resource import POD, VIRTUAL_MACHINE, VIRTUAL_MACHINE_INSTANCE
from ovnbridge_lab.client import ApiError, Object
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.kubevirt import objects
from ovnbridge_lab.kubevirt.guest import Guest, NamespaceGuest
from ovnbridge_lab.kubevirt.launcher import PRIVATE_GUEST, Launcher, started, wait_for_phase
from ovnbridge_lab.kubevirt.networks import Interface, interfaces, multus_annotations
from ovnbridge_lab.lab import Lab
from ovnbridge_lab.moments import now
from ovnbridge_lab.processes import run

PHASES: Final = (
    "Pending",
    "Scheduling",
    "Scheduled",
    "PreparingTarget",
    "TargetReady",
    "Running",
    "Resumed",
    "Succeeded",
)
"""The phases of a migration. In `Resumed`, the guest runs in the target, and KubeVirt's phase is still `Running`."""
_HANDLER_SECONDS: Final = 1.0
"""The time that virt-handler takes to build the target's bridge. Until then, the pod's kernel has the addresses."""
_ABORT_SECONDS: Final = 1.0
"""The time that libvirt takes to abort a running migration. Until then, the migration has not failed."""
_UNREADY_SECONDS: Final = 0.3
"""The shortest recorded time in which neither launcher is ready."""
_CONFIGURED: Final = "configured: "
_NO_STATE: Final = dict.fromkeys(
    (
        "startTimestamp",
        "endTimestamp",
        "targetNodeDomainReadyTimestamp",
        "completed",
        "failed",
        "abortRequested",
        "abortStatus",
    )
)
"""The patch that removes the result of the previous migration."""


class Cancelled(Exception):
    """Raised by an observer of a migration to cancel it, up to the phase `Running`."""


class Failed(Exception):
    """Raised by an observer of a migration to end its target pod, from the phase `Scheduled` up to `Running`."""


class Machine:
    """A running VirtualMachine. `network` describes how the guest configured its first interface."""

    launcher: Launcher
    target: Launcher
    """The target of the latest migration, from the phase `Scheduled`."""
    network: str
    migrates_on_update = False
    """Whether a change of interfaces starts a migration, as with KubeVirt's `workloadUpdateMethods: [LiveMigrate]`."""
    release = (1, 9)
    """In 1.9, unlike in 1.7, a cancelled or failed migration is also `completed`, and a cancelled target succeeds."""

    def __init__(self, lab: Lab, machine: Object, guest: Guest) -> None:
        objects.interface_of(machine)
        self._lab = lab
        self._machine = machine
        self._instance: Object = {}
        self._pods: list[str] = []
        self.guest = guest
        self.namespace: str = machine["metadata"]["namespace"]
        self.name: str = machine["metadata"]["name"]

    @property
    def address(self) -> str:
        """The address of the machine's first interface. With two families, it is the IPv4 address."""
        return _address(self.launcher)

    @property
    def other_node(self) -> str:
        """A node to which the machine can migrate."""
        return next(node for node in self._lab.node_names if node != self.launcher.node)

    def address_of(self, name: str) -> str:
        """Return the address of the interface with this name in the spec."""
        return _address(_with(self.launcher, self._named(name)))

    @property
    def _interfaces(self) -> list[Interface]:
        return interfaces(self._instance["spec"], self.namespace)

    def _named(self, name: str) -> Interface:
        for interface in self._interfaces:
            if interface.spec["name"] == name:
                return interface
        raise LabError(f"{self.name} has no interface {name}")

    async def start(self, node: str) -> None:
        """Create the instance and its launcher, and boot the guest. Call `stop` afterwards, also after an error."""
        client = await self._lab.client()
        self._machine |= await client.get(VIRTUAL_MACHINE, self.namespace, self.name)
        objects.interface_of(self._machine)
        try:
            self._instance = await client.create(VIRTUAL_MACHINE_INSTANCE, objects.instance(self._machine))
        except ApiError as error:
            raise LabError(f"cannot start {self.name}: {error}. If it has an instance, delete that") from None
        if provisioning := objects.provisioning_pod(self._instance, node):
            ended = await wait_for_phase(self._lab, await self._create_pod(provisioning), "Succeeded")
            await client.delete(POD, self.namespace, ended["metadata"]["name"])
        pod = await self._create_pod(objects.launcher(self._instance, node))
        await self._write_gate(pod["metadata"]["name"], is_open=True)
        await self._status(phase="Scheduling", conditions=_ready(False))
        self.launcher = await self._started(pod)
        await self._lab.kubectl("wait", "-n", self.namespace, f"pod/{self.launcher.name}", "--for=condition=Ready")
        await self._status(phase="Scheduled", nodeName=node)
        first, *further = self._interfaces
        mtu = await self.launcher.build_bridge(masquerade=first.masquerade)
        mac = first.mac or self.launcher.annotation("mac_address")
        output = await self.guest.boot(self.launcher, mac, self._settings(first, mtu))
        if _CONFIGURED not in output:
            raise LabError(f"the guest of {self.name} got no address: see `kubectl describe vmi {self.name}`")
        self.network = output.partition(_CONFIGURED)[2].splitlines()[0]
        for interface in further:
            await self._connect(interface, await _with(self.launcher, interface).build_bridge())
        await self._status(phase="Running", interfaces=self._interface_statuses())
        await self._status(conditions=_ready(True))

    def _interface_statuses(self) -> list[Object]:
        cards = self.guest.cards if isinstance(self.guest, NamespaceGuest) else {}
        return [
            {"name": one.spec["name"], "ipAddress": self.address_of(one.spec["name"])}
            | ({"mac": cards[one.link].mac} if one.link in cards else {})
            for one in self._interfaces
        ]

    async def _set_gate(self, launcher: Launcher, *, is_open: bool) -> None:
        """Set a launcher's readiness gate, and wait until the kubelet has followed."""
        await self._write_gate(launcher.name, is_open=is_open)
        await self._lab.kubectl(
            "wait", "-n", self.namespace, f"pod/{launcher.name}", f"--for=condition=Ready={is_open}"
        )

    async def _write_gate(self, pod: str, *, is_open: bool) -> None:
        patch = {"status": {"conditions": [{"type": objects.GATE, "status": str(is_open)}]}}
        path = POD.path(self.namespace, pod, "status")
        await (await self._lab.client()).request("PATCH", path, patch, content_type=PATCH_TYPES["strategic"])

    def _settings(self, first: Interface, mtu: int) -> dict[str, str]:
        """Return the static settings of the guest's first interface. Without any, the guest asks OVN's DHCP server."""
        if first.masquerade:
            return {**PRIVATE_GUEST, "mtu": str(mtu)}
        # With `bridge`, KubeVirt's own DHCP server hands the pod's values to the guest. The guests lack DHCPv6.
        if "bridge" in first.spec or ":" in self.address:
            router = self.launcher.annotation("gateway").partition(",")[0]
            return {"address": _with_prefix(self.launcher), "router": router, "mtu": str(mtu)}
        return {}

    async def _connect(self, interface: Interface, mtu: int) -> None:
        """Give the guest a further interface, whose bridge exists."""
        if interface.masquerade:
            raise LabError(f"the lab supports `masquerade` only for the first interface of {self.name}")
        launcher = _with(self.launcher, interface)
        mac = interface.mac or launcher.annotation("mac_address")
        is_static = "bridge" in interface.spec or ":" in _address(launcher)
        await self._namespace_guest().plug(launcher, mac, _with_prefix(launcher) if is_static else "", mtu)

    def _namespace_guest(self) -> NamespaceGuest:
        if not isinstance(self.guest, NamespaceGuest):
            raise LabError(f"a guest in qemu has one interface: run {self.name} with `--guest namespace`")
        return self.guest

    async def plug(self, interface: Object, network: Object) -> None:
        """Add an entry to each of the spec's `interfaces` and `networks`. The guest gets it with the next migration."""
        spec = copy.deepcopy(self._instance["spec"])
        spec["domain"]["devices"]["interfaces"].append(interface)
        spec["networks"].append(network)
        await self._edit(spec)
        await self._update()

    async def unplug(self, name: str) -> None:
        """Mark an interface as absent, and remove it from the guest. The launcher keeps its link until it ends."""
        link, spec = self._named(name).link, copy.deepcopy(self._instance["spec"])
        for entry in spec["domain"]["devices"]["interfaces"]:
            if entry["name"] == name:
                entry["state"] = "absent"
        await self._edit(spec)
        await self._namespace_guest().unplug(link)
        await self._update()

    async def attach(self, name: str, attachment: str) -> None:
        """Give an interface another attachment, as KubeVirt 1.8 and later do: the launcher keeps the old one."""
        spec = copy.deepcopy(self._instance["spec"])
        for network in spec["networks"]:
            if network["name"] == name:
                network["multus"]["networkName"] = attachment
        await self._write_spec(spec)
        await self._update()

    async def _update(self) -> None:
        if self.migrates_on_update:
            await self.migrate(self.other_node)

    async def _edit(self, spec: Object) -> None:
        """Change the interfaces. virt-controller edits the running launcher's annotation at once."""
        await self._write_spec(spec)
        patch = {"metadata": {"annotations": {NETWORKS: multus_annotations(self._instance).get(NETWORKS)}}}
        await (await self._lab.client()).patch(POD, self.namespace, self.launcher.name, patch)

    async def _write_spec(self, spec: Object) -> None:
        interfaces(spec, self.namespace)
        client = await self._lab.client()
        await client.patch(VIRTUAL_MACHINE, self.namespace, self.name, {"spec": {"template": {"spec": spec}}})
        self._instance = await client.patch(VIRTUAL_MACHINE_INSTANCE, self.namespace, self.name, {"spec": spec})

    async def migrate(self, node: str, observer: Callable[[str], Awaitable[None]] | None = None) -> float | None:
        """Migrate the guest. Returns the seconds for which it was paused, or None if the observer ended the migration.

        The observer is called at the start of each of the `PHASES`.
        """
        client = await self._lab.client()
        job = await client.create(objects.MIGRATION, objects.migration(self._instance))
        name, pod, reached = job["metadata"]["name"], None, []

        async def enter(phase: str) -> None:
            reached.append(phase)
            if phase != "Resumed":
                await client.patch(objects.MIGRATION, self.namespace, name, {"status": {"phase": phase}})
            if observer is not None:
                await observer(phase)

        try:
            await enter("Pending")
            pod = await self._create_pod(objects.launcher(self._instance, node, job))
            await enter("Scheduling")
            self.target = await self._started(pod)
            state = {
                "migrationUid": job["metadata"]["uid"],
                "sourceNode": self.launcher.node,
                "sourcePod": self.launcher.name,
                "targetNode": node,
                "targetPod": self.target.name,
            }
            await self._status(migrationState={**_NO_STATE, **state})
            await enter("Scheduled")
            await enter("PreparingTarget")
            mtus = await self._prepare_target()
            await enter("TargetReady")
            await self._status(migrationState={"startTimestamp": now()})
            await enter("Running")
            return await self._switch_over(mtus, enter)
        except Cancelled:
            await client.delete(objects.MIGRATION, self.namespace, name)
            await self._cancel(pod, reached)
            await client.patch(objects.MIGRATION, self.namespace, name, {"status": {"phase": "Failed"}})
        except Failed:
            await self.guest.abandon()
            await self._end(self.target)
            await self._status(migrationState=self._failure())
            await client.patch(objects.MIGRATION, self.namespace, name, {"status": {"phase": "Failed"}})
        finally:
            await client.patch(objects.MIGRATION, self.namespace, name, {"metadata": {"finalizers": None}})
        return None

    async def _prepare_target(self) -> dict[str, int]:
        """Build the target's bridges. Returns the MTU of each link."""
        await asyncio.sleep(_HANDLER_SECONDS)
        mtus = {
            interface.link: await _with(self.target, interface).build_bridge(masquerade=interface.masquerade)
            for interface in self._interfaces
        }
        await self.guest.prepare(self.target)
        return mtus

    async def _switch_over(self, mtus: dict[str, int], enter: Callable[[str], Awaitable[None]]) -> float:
        """Resume the guest in the target, and end the source. Returns the seconds for which the guest was paused."""
        pause = await self.guest.move()
        source, self.launcher = self.launcher, self.target
        await enter("Resumed")
        resumed = {"targetNodeDomainReadyTimestamp": now(), "endTimestamp": now()}
        await self._status(nodeName=self.target.node, migrationState=resumed)
        ready = {"metadata": {"annotations": {"kubevirt.io/migration-target-ready-timestamp": now()}}}
        await (await self._lab.client()).patch(POD, self.namespace, self.target.name, ready)
        # A real source becomes unready because one of its containers exits.
        await self._set_gate(source, is_open=False)
        await self._status(migrationState={"completed": True})
        await self._status(conditions=_ready(False))
        await self.readiness_gap()
        await self._set_gate(self.target, is_open=True)
        await self._status(conditions=_ready(True), interfaces=self._interface_statuses())
        for interface in self._interfaces[1:]:
            if interface.link not in self._namespace_guest().cards:
                await self._connect(interface, mtus[interface.link])
        await enter("Succeeded")
        await self._end(source)
        return pause

    async def readiness_gap(self) -> None:
        """Wait while neither launcher is ready. A test can replace this method, to look at that state."""
        await asyncio.sleep(_UNREADY_SECONDS)

    def _failure(self) -> Object:
        return {"failed": True, "endTimestamp": now()} | ({"completed": True} if self.release >= (1, 9) else {})

    async def _cancel(self, pod: Object | None, reached: list[str]) -> None:
        """Undo a migration whose object was deleted. A running one fails only when virt-handler has aborted it."""
        if "Running" in reached:
            await self._status(migrationState={"abortRequested": True})
            await self._status(migrationState={"abortStatus": "Aborting"})
            await asyncio.sleep(_ABORT_SECONDS)
        await self.guest.abandon()
        if "Scheduled" in reached:
            aborted = "Succeeded" if "Running" in reached else None
            await self._status(migrationState={"abortStatus": aborted, **self._failure()})
        if "Running" in reached:
            await self._end(self.target, "Succeeded" if self.release >= (1, 9) else "Failed")
        elif pod is not None:
            await (await self._lab.client()).delete(POD, self.namespace, pod["metadata"]["name"])

    async def _end(self, launcher: Launcher, phase: str = "Succeeded") -> None:
        """Make a launcher's container exit. KubeVirt leaves the finished pod, and deletes its volume pod."""
        send = f"ip link set lo up; echo {phase.lower()} | busybox nc 127.0.0.1 {objects.EXIT_PORT}"
        await run(*launcher.enter, "sh", "-ec", send)
        await wait_for_phase(self._lab, launcher.pod, phase)
        for pod in await self._lab.items(POD, self.namespace):
            if any(owner["name"] == launcher.name for owner in pod["metadata"].get("ownerReferences") or ()):
                await (await self._lab.client()).delete(POD, self.namespace, pod["metadata"]["name"])

    async def stop(self) -> None:
        """End the guest, and delete its pods and then its instance. The VirtualMachine stays, and can `start` again."""
        await self.guest.stop()
        if self._instance:
            with contextlib.suppress(ApiError):
                await self._status(conditions=_ready(False))
                await self._status(phase="Failed")
        if self._pods:
            await self._lab.kubectl("-n", self.namespace, "delete", "pod", "--ignore-not-found", *self._pods)
        if self._instance:
            with contextlib.suppress(ApiError):
                await (await self._lab.client()).delete(VIRTUAL_MACHINE_INSTANCE, self.namespace, self.name)
        self._instance, self._pods = {}, []

    async def _create_pod(self, pod: Object) -> Object:
        try:
            pod = await (await self._lab.client()).create(POD, pod)
        except ApiError as error:
            raise LabError(f"cannot create a pod for {self.name}: {error}") from None
        self._pods.append(pod["metadata"]["name"])
        return pod

    async def _started(self, pod: Object) -> Launcher:
        """Wait until a launcher and its volume pod run."""
        launcher = await started(self._lab, pod)
        if volume_pod := objects.hotplug_pod(self._instance, pod):
            await wait_for_phase(self._lab, await self._create_pod(volume_pod), "Running")
        return _with(launcher, self._interfaces[0])

    async def _status(self, **fields: object) -> None:
        await (await self._lab.client()).patch(VIRTUAL_MACHINE_INSTANCE, self.namespace, self.name, {"status": fields})


def _ready(is_ready: bool) -> list[Object]:
    return [{"type": "Ready", "status": str(is_ready)}]


def _with(launcher: Launcher, interface: Interface) -> Launcher:
    return replace(launcher, link=interface.link, attachment=interface.attachment)


def _address(launcher: Launcher) -> str:
    return launcher.annotation("ip_address").partition(",")[0]


def _with_prefix(launcher: Launcher) -> str:
    length = launcher.annotation("cidr").partition(",")[0].partition("/")[2]
    return f"{_address(launcher)}/{length}"
