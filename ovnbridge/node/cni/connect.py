"""Connects a pod interface: creates its link and its OVS port, then waits for `ovn-installed` and the gateway.

`service` calls this for ADD. A worker thread configures the link while Open vSwitch and ovn-controller process the new
port. After a failure, the port and the link are removed, unless they worked before this request.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

from ovnbridge.node.cni import migration, vhost_user
from ovnbridge.node.cni.attachment import Attachment, connected_routes
from ovnbridge.node.cni.request import (
    ADDRESS_CONFLICT,
    FAILED,
    GATEWAY_UNREACHABLE,
    INVALID_POD,
    PORT_NOT_READY,
    TRY_AGAIN_LATER,
    CniError,
    Request,
)
from ovnbridge.node.cni.result import Result
from ovnbridge.node.cni.waiting import Waiting
from ovnbridge.node.dataplane.ports import PodPorts
from ovnbridge.node.linux import netns, packets, reachability, socket_mounts, veth, virtual_function
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.linux.veth import Built, Interface
from ovnbridge.node.names import POD_MAC, POD_SUBNET, VHOST_SOCKETS, localnet_patch_port, nic_names, pod_ids
from ovnbridge.node.ovs import LocalSwitch, SwitchError
from ovnbridge.observe.log import logger

log = logger(__name__)

T = TypeVar("T")


def interface_of(request: Request, attachment: Attachment, *, software_checksum: bool) -> Interface:
    """Return the veth configuration for an attachment."""
    host, alias = nic_names(request.container_id, request.interface)
    return Interface(
        name=request.interface,
        host=host,
        alias=alias,
        mac=attachment.mac,
        mtu=attachment.mtu,
        addresses=tuple(address.with_prefix for address in attachment.addresses),
        gateways=attachment.gateways,
        routes=attachment.routes,
        duplicate_detection=attachment.underlay and not attachment.migrating,
        software_checksum=software_checksum,
    )


def is_vhost_user(request: Request) -> bool:
    return bool(request.vhost_user_socket_volume or request.vhost_user_socket or request.vhost_user_consumption)


def remove_link(host: str) -> None:
    """Remove what a pod's port has in the kernel: a veth pair, a virtual function or a mount. Blocking."""
    if (directory := Path(VHOST_SOCKETS, host)).exists():
        socket_mounts.unmount(directory)
    virtual_function.remove(host)


class Doubted(Exception):
    """The IP object does not confirm the attachment that was being connected."""


class Connector:
    """Creates pod interfaces and waits until they carry traffic."""

    def __init__(
        self,
        *,
        switch: LocalSwitch,
        ports: PodPorts,
        kernel: Kernel,
        port_seconds: float,
        gateway_tries: int,
        detect_conflicts: bool,
        waited: Callable[[str, float], None],
        kubelet_directory: Path = Path("/var/lib/kubelet"),
    ) -> None:
        self._kubelet_directory = kubelet_directory
        self._switch = switch
        self._ports = ports
        self._kernel = kernel
        self._port_seconds = port_seconds
        self._gateway_tries = gateway_tries
        self._detect_conflicts = detect_conflicts
        self._waited = waited

    async def connect(
        self,
        request: Request,
        attachment: Attachment,
        ended: asyncio.Event,
        waiting: Waiting,
        doubt: asyncio.Task[str] | None = None,
    ) -> Result:
        """Create the interface and wait until it works.

        `ended` is set when the pod is deleted. `doubt` is a concurrent check of the IP object; a non-empty result
        raises Doubted. Other failures raise CniError.
        """
        wanted = interface_of(request, attachment, software_checksum=self._switch.userspace)
        self._reject_name_collision(request, attachment, wanted.host)
        keep = self._switch.installed(wanted.host)
        shared = attachment.migrating and attachment.owner != request.pod  # The guest still runs on another node.
        try:
            if (shared or attachment.of_machine) and not keep:
                await self._prevent_resets(request, is_target=shared)
            with self._timed("interface"):
                build = self._build_vhost_user if is_vhost_user(request) else self._build
                built = await build(request, attachment, wanted, doubt)
            keep = keep and not built.created
            waiting.what = f"ovn-controller has not installed the flows of interface {request.interface}"
            with self._timed("flows"):
                await self._wait_for_flows(attachment, wanted)
            is_in_sandbox = built.index != 0
            if is_in_sandbox and built.created and not shared:
                await self._verify_unused(request, attachment, wanted, built)
                self._kernel.later(packets.announce, request.netns, wanted.name, built.mac, attachment.ips)
            if is_in_sandbox:
                await self._check_gateways(request, attachment, wanted, built, ended, waiting)
        except BaseException:
            if not keep:
                await self._undo(wanted.host)
            raise
        return Result(
            interface=wanted.name,
            mac=built.mac,
            mtu=built.mtu,
            sandbox=request.netns,
            addresses=attachment.addresses,
            routes=connected_routes(attachment),
            dns=request.dns,
        )

    @contextmanager
    def _timed(self, phase: str) -> Iterator[None]:
        """Report the seconds that a phase takes, also if it fails."""
        started = time.monotonic()
        try:
            yield
        finally:
            self._waited(phase, time.monotonic() - started)

    async def _prevent_resets(self, request: Request, *, is_target: bool) -> None:
        """Prepare a machine's pod for migrations. A failure only risks some connections, so the ADD continues."""
        try:
            if is_target:
                await self._kernel.run(migration.drop_resets, request.netns, request.interface)
            await self._kernel.run(migration.translate_any_segment, request.netns)
        except (netns.NamespaceGone, OSError) as error:
            log.warning("the migration may reset connections of the guest", pod=request.pod_key, error=error)

    def _reject_name_collision(self, request: Request, attachment: Attachment, host: str) -> None:
        """Reject the request if another live sandbox uses this host interface name.

        Names can collide, because they contain only a prefix of the container ID.
        """
        row = self._switch.interface(host)
        if row is None:
            return
        ids = row["external_ids"]
        existing = (ids.get("pod_namespace"), ids.get("pod_name"), ids.get("pod_netns"))
        if existing != (attachment.namespace, attachment.owner, request.netns) and netns.exists(
            ids.get("pod_netns", "")
        ):
            owner = f"{existing[0]}/{existing[1]}"
            raise CniError(TRY_AGAIN_LATER, f"interface {host} belongs to pod {owner}", stage="configure-nic")

    async def _build(
        self, request: Request, attachment: Attachment, wanted: Interface, doubt: asyncio.Task[str] | None
    ) -> Built:
        """Configure the link and add the OVS port concurrently.

        The port is added as soon as the host end exists and the IP object has confirmed the attachment.
        """
        loop = asyncio.get_running_loop()
        paired = asyncio.Event()

        def on_pair() -> None:
            loop.call_soon_threadsafe(paired.set)

        build = partial(virtual_function.build, request.device_id) if request.device_id else veth.build
        building = asyncio.create_task(self._kernel.run(build, wanted, request.netns, on_pair))
        waiting = asyncio.create_task(paired.wait())
        try:
            await asyncio.wait((building, waiting), return_when=asyncio.FIRST_COMPLETED)
            if doubt is not None and await doubt:
                raise Doubted
            if paired.is_set():
                await self._ports.add(wanted.host, _external_ids(request, attachment))
            return await building
        except (netns.NamespaceGone, veth.LinkTaken, OSError) as error:
            raise CniError(
                FAILED, "failed to configure the pod's interface", str(error), stage="configure-nic"
            ) from None
        except SwitchError as error:
            message = "failed to add the pod's port to Open vSwitch"
            raise CniError(TRY_AGAIN_LATER, message, str(error), stage="configure-nic") from None
        finally:
            waiting.cancel()
            if not building.done():
                building.cancel()
                await asyncio.wait((building,))
            elif not building.cancelled():
                building.exception()

    async def _build_vhost_user(
        self, request: Request, attachment: Attachment, wanted: Interface, doubt: asyncio.Task[str] | None
    ) -> Built:
        """Mount the volume of the socket, and add the OVS port. The sandbox gets no link."""
        ids = _external_ids(request, attachment) | vhost_user.port_ids(request, attachment, wanted.host, self._switch)
        if doubt is not None and await doubt:
            raise Doubted
        is_new = self._switch.interface(wanted.host) is None
        await self._kernel.run(vhost_user.share_volume, request, attachment, wanted.host, self._kubelet_directory)
        try:
            await self._ports.add(wanted.host, ids)
        except SwitchError as error:
            message = "failed to add the pod's port to Open vSwitch"
            raise CniError(TRY_AGAIN_LATER, message, str(error), stage="configure-nic") from None
        return Built(index=0, mac=attachment.mac, mtu=attachment.mtu, created=is_new)

    async def _wait_for_flows(self, attachment: Attachment, wanted: Interface) -> None:
        """Wait until ovn-controller has installed the port's flows and, for an underlay, the patch port."""

        def installed_or_broken() -> bool:
            row = self._switch.interface(wanted.host)
            return self._switch.installed(wanted.host) or (row is not None and bool(row.get("error")))

        settled = await self._switch.until(installed_or_broken, timeout=self._port_seconds)
        if not settled or not self._switch.installed(wanted.host):
            row = self._switch.interface(wanted.host)
            details = str(row["error"]) if row and row.get("error") else "ovn-controller has not installed its flows"
            message = f"ovs interface {wanted.host} is not ready after {self._port_seconds:g}s"
            raise CniError(PORT_NOT_READY, message, details, stage="configure-nic")
        if attachment.localnet:
            patch = localnet_patch_port(attachment.localnet)
            has_patch = await self._switch.until(
                lambda: self._switch.interface(patch) is not None, timeout=self._port_seconds
            )
            if not has_patch:
                message = f"patch port {patch} is not ready after {self._port_seconds:g}s"
                raise CniError(PORT_NOT_READY, message, stage="configure-nic")

    async def _verify_unused(self, request: Request, attachment: Attachment, wanted: Interface, built: Built) -> None:
        """Check for address conflicts on an underlay network. In an overlay, IPAM guarantees unique addresses."""
        if not (self._detect_conflicts and attachment.underlay) or attachment.migrating:
            return
        try:
            for ip in attachment.ips:
                if ":" not in ip:
                    mac = await reachability.address_conflict(self._kernel, request.netns, wanted.name, built.mac, ip)
                    if mac is not None:
                        message = f"IP address {ip} has already been used by host with MAC {mac}"
                        raise CniError(ADDRESS_CONFLICT, message, stage="configure-nic")
            duplicates = await reachability.duplicate_addresses(self._kernel, request.netns, built.index)
        except (netns.NamespaceGone, OSError) as error:
            raise CniError(FAILED, "address conflict check failed", str(error), stage="configure-nic") from None
        if duplicates:
            message = f"ip address(es) {','.join(duplicates)} on interface {wanted.name} are not in preferred state"
            raise CniError(ADDRESS_CONFLICT, message, stage="configure-nic")

    async def _check_gateways(
        self,
        request: Request,
        attachment: Attachment,
        wanted: Interface,
        built: Built,
        ended: asyncio.Event,
        waiting: Waiting,
    ) -> None:
        """Probe the gateways from the pod. No answer raises CniError only if the attachment requires one."""
        if not attachment.probes:
            return
        waiting.what = f"no answer from gateway {' or '.join(attachment.probes)} to {','.join(attachment.ips)}"
        # Each attempt takes a second, and the last one must end before the ADD's deadline.
        tries = 1
        if attachment.probe_required:
            tries = max(1, min(self._gateway_tries, int(waiting.left) - 1))
        try:
            with self._timed("connectivity"):
                check = reachability.gateways_answer(
                    self._kernel, request.netns, built.index, attachment.probes, tries=tries
                )
                unreachable = await _unless(ended, check)
        except (netns.NamespaceGone, OSError) as error:
            raise CniError(FAILED, "gateway check failed", str(error), stage="configure-nic") from None
        if unreachable is None:
            raise CniError(INVALID_POD, f"gateway check canceled: pod {request.pod_key} ended", stage="configure-nic")
        if unreachable and attachment.probe_required:
            gateway, count = next(iter(unreachable.items()))
            network = ",".join(attachment.ips)
            message = f"network {network} with gateway {gateway} is not ready for interface {wanted.name}"
            raise CniError(GATEWAY_UNREACHABLE, f"{message} after {count} checks", stage="configure-nic")

    async def _undo(self, host: str) -> None:
        """Remove the port and the link. The removal completes even if the caller is cancelled again."""
        task = asyncio.create_task(self._remove(host), name=f"undo {host}")
        while not task.done():
            try:
                await asyncio.shield(task)
            except asyncio.CancelledError:
                continue

    async def _remove(self, host: str) -> None:
        """Remove the OVS port and the link. Failures are only logged, and the first does not stop the second."""
        try:
            await self._ports.remove(host)
        except SwitchError as error:
            log.warning("port not removed", interface=host, error=error)
        try:
            await self._kernel.run(remove_link, host)
        except OSError as error:
            log.warning("link not removed", interface=host, error=error)


def _external_ids(request: Request, attachment: Attachment) -> dict[str, str]:
    confirmed = {POD_SUBNET: attachment.subnet, POD_MAC: attachment.mac}
    return confirmed | pod_ids(
        port=attachment.port,
        owner=attachment.owner,
        namespace=attachment.namespace,
        netns=request.netns,
        ips=attachment.ips,
        encap_ip=attachment.encap_ip,
    )


async def _unless(ended: asyncio.Event, work: Coroutine[Any, Any, T]) -> T | None:
    """Return the result of `work`, or None if the pod is deleted first."""
    task = asyncio.create_task(work)
    end = asyncio.create_task(ended.wait())
    try:
        await asyncio.wait((task, end), return_when=asyncio.FIRST_COMPLETED)
        return task.result() if task.done() else None
    finally:
        end.cancel()
        if not task.done():
            task.cancel()
            await asyncio.wait((task,))
