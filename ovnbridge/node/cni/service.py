"""Carries CNI requests out: waits for the decision, makes the interface, waits until OVN serves it, answers.

Fed by `server`. Everything that takes time is an event: the pod's annotations arrive in `cluster`, `ovn-installed`
appears in `ovs`, the gateway's reply wakes `probe`. One request at a time for a sandbox's interface; a DEL
interrupts the ADD before it. An ADD that fails leaves nothing behind.
"""

from __future__ import annotations

import asyncio
import socket
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import Final, TypeVar

import msgspec

from ovnbridge.model.kube import Pod
from ovnbridge.node.cluster import ClusterView
from ovnbridge.node.cni import connect
from ovnbridge.node.cni.attachment import Attachment, Pending, connected_routes
from ovnbridge.node.cni.connect import interface_of
from ovnbridge.node.cni.decision import Decider
from ovnbridge.node.cni.request import (
    CHECK_FAILED,
    FAILED,
    INTERRUPTED,
    PLUGIN_NOT_AVAILABLE,
    TRY_AGAIN_LATER,
    CniError,
    Request,
)
from ovnbridge.node.cni.result import Result
from ovnbridge.node.cni.verify import Ledger
from ovnbridge.node.cni.waiting import Waiting
from ovnbridge.node.dataplane.ports import PodPorts
from ovnbridge.node.linux import netns
from ovnbridge.node.linux import veth as pod_link
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.names import nic_names, pod_ids
from ovnbridge.node.ovs import LocalSwitch, SwitchError
from ovnbridge.node.reporter import Reporter
from ovnbridge.observe.log import logger

log = logger(__name__)

T = TypeVar("T")
REDACTED: Final = "<redacted>"


class _Sandbox:
    """Requests about one interface of one sandbox."""

    def __init__(self) -> None:
        self.lock = asyncio.Lock()
        self.adding: asyncio.Task[Result] | None = None
        self.users = 0


class Limits(msgspec.Struct, frozen=True, kw_only=True):
    """How long an ADD waits, in seconds. A kubelet gives up after 4 minutes, or 2 with some runtimes, and what the ADD
    had to say is lost then; it tries again by itself."""

    pod: float = 5.0
    address: float = 60.0
    port: float = 30.0
    gateway_tries: int = 200
    """One each second, as long as there is time."""
    add: float = 110.0
    tell: float = 10.0
    """After so long an event on the pod says what is waited for."""


class CniService:
    """See the module's docstring."""

    def __init__(
        self,
        *,
        cluster: ClusterView,
        switch: LocalSwitch,
        ports: PodPorts,
        kernel: Kernel,
        reporter: Reporter,
        ledger: Ledger,
        mtu: Callable[[], int],
        limits: Limits | None = None,
        detect_conflicts: bool = True,
        waited: Callable[[str, float], None] = lambda _kind, _seconds: None,
        collect: Callable[[], None] = lambda: None,
        connected: Callable[[str], Awaitable[None]] | None = None,
    ) -> None:
        """`mtu` tells the node's pod MTU, 0 while it is unknown; `waited` hears seconds by what they were spent on
        (address, route; and of each ADD decision, interface, flows, connectivity); `collect` is asked to look for
        interfaces without a pod; `connected` is told the key of a pod that has a new interface, before the ADD is
        answered."""
        self._cluster = cluster
        self._switch = switch
        self._ports = ports
        self._kernel = kernel
        self._reporter = reporter
        self._limits = limits = limits or Limits()
        self._collect = collect
        self._connected = connected
        self._waited = waited
        self._decider = Decider(cluster, reporter, ledger, mtu=mtu, limits=(limits.pod, limits.address), waited=waited)
        self._connector = connect.Connector(
            switch=switch,
            ports=ports,
            kernel=kernel,
            port_seconds=limits.port,
            gateway_tries=limits.gateway_tries,
            detect_conflicts=detect_conflicts,
            waited=waited,
        )
        self._sandboxes: dict[tuple[str, str], _Sandbox] = {}

    def active(self) -> set[str]:
        """Host interfaces that a request is about just now."""
        return {nic_names(*key)[0] for key in self._sandboxes}

    # ---- requests

    async def add(self, request: Request) -> Result:
        """Connect the pod. Raises CniError."""
        started = time.monotonic()
        sandbox = self._enter(request)
        try:
            async with sandbox.lock:
                sandbox.adding = asyncio.create_task(self._add(request), name=f"add {request.pod_key}")
                try:
                    result = await _outcome(sandbox.adding)
                finally:
                    sandbox.adding = None
        except CniError as error:
            self._failed(request, "PodNetworkConfigureFailed", error)
            raise
        finally:
            self._leave(request, sandbox)
        log.info(
            "cni add done",
            pod=request.pod_key,
            interface=request.interface,
            seconds=round(time.monotonic() - started, 3),
        )
        return result

    async def delete(self, request: Request) -> None:
        """Disconnect the pod; what does not exist is gone already. Raises CniError."""
        started = time.monotonic()
        sandbox = self._enter(request)
        try:
            if sandbox.adding is not None:
                sandbox.adding.cancel()
            async with sandbox.lock:
                if not request.address_only:
                    await self._delete(request)
        except CniError as error:
            self._failed(request, "PodNetworkRemoveFailed", error)
            raise
        finally:
            self._leave(request, sandbox)
        seconds = time.monotonic() - started
        log.info("cni del done", pod=request.pod_key, interface=request.interface, seconds=round(seconds, 3))

    async def check(self, request: Request) -> None:
        """Verify that the interface is as ADD made it. Raises CniError with what is wrong."""
        sandbox = self._enter(request)
        try:
            async with sandbox.lock:
                attachment = self._decider.decide(request)
                if isinstance(attachment, Pending):
                    raise CniError(CHECK_FAILED, f"pod {request.pod_key} is not connected", attachment.reason)
                if attachment.ovn:
                    await self._check(request, attachment)
        finally:
            self._leave(request, sandbox)

    def status(self) -> None:
        """Whether an ADD could be served now. Raises CniError when not."""
        if not self._switch.ready:
            raise CniError(PLUGIN_NOT_AVAILABLE, "not connected to the local Open vSwitch database")
        if not self._decider.ready:
            raise CniError(PLUGIN_NOT_AVAILABLE, "not synchronised with the Kubernetes API server")

    def collect_garbage(self) -> None:
        """Look for interfaces of pods that do not exist; never trusts the runtime's list with other networks' pods."""
        self._collect()

    # ---- ADD

    async def _add(self, request: Request) -> Result:
        limits = self._limits
        waiting = Waiting(tell=lambda what: self._waits(request, what), after=limits.tell, seconds=limits.add)
        try:
            async with asyncio.timeout(limits.add):
                done = await self._connect_at_once(request, waiting)
                attachment, result = done or await self._connect_when_decided(request, waiting)
                if attachment.ovn and self._connected is not None:
                    await self._connected(request.pod_key)
        except TimeoutError:
            message = f"not done after {limits.add:g} s"
            raise CniError(TRY_AGAIN_LATER, message, waiting.what, stage="configure-nic") from None
        finally:
            waiting.over()
        for warning in attachment.warnings:
            log.warning("route skipped", pod=request.pod_key, problem=warning)
        return result  # without an event: the pod's annotations say it

    async def _connect_at_once(self, request: Request, waiting: Waiting) -> tuple[Attachment, Result] | None:
        """Connect a new sandbox of a pod whose annotations say all: the ledger is asked while the link is made, and
        until it has confirmed them the link leads nowhere. None when there is something to wait for."""
        started = time.monotonic()
        decided = self._decider.decide(request)
        host, _ = nic_names(request.container_id, request.interface)
        if isinstance(decided, Pending) or not decided.ovn or self._switch.interface(host) is not None:
            return None
        self._waited("decision", time.monotonic() - started)
        doubt = asyncio.create_task(self._decider.doubt(decided), name=f"ledger {request.pod_key}")
        try:
            return decided, await self._connect(request, decided, waiting, doubt)
        except connect.Doubted:
            return None
        finally:
            doubt.cancel()

    async def _connect_when_decided(self, request: Request, waiting: Waiting) -> tuple[Attachment, Result]:
        attachment = await self._decider.wait(request, waiting)
        if attachment.ovn:
            return attachment, await self._connect(request, attachment, waiting)
        return attachment, await self._address_only(request, attachment)

    async def _connect(
        self, request: Request, attachment: Attachment, waiting: Waiting, doubt: asyncio.Task[str] | None = None
    ) -> Result:
        with self._pod_ended(request, attachment) as ended:
            return await self._connector.connect(request, attachment, ended, waiting, doubt)

    async def _address_only(self, request: Request, attachment: Attachment) -> Result:
        """IPAM mode: another plug-in makes the interface; if it is to have the default route, make room for that."""
        families = {
            socket.AF_INET6 if ":" in route.gw or ":" in route.dst else socket.AF_INET
            for route in attachment.routes
            if not route.dst or route.dst.endswith("/0")
        }
        if families:
            try:
                await self._kernel.run(pod_link.drop_default_routes, request.netns, sorted(families))
            except (netns.NamespaceGone, OSError) as error:
                raise CniError(
                    FAILED, "failed to remove default routes", str(error), stage="remove-default-route"
                ) from None
        return Result(
            interface=request.interface,
            mac=attachment.mac,
            mtu=attachment.mtu,
            sandbox=request.netns,
            addresses=attachment.addresses,
            routes=connected_routes(attachment),
            dns=request.dns,
        )

    @contextmanager
    def _pod_ended(self, request: Request, attachment: Attachment) -> Iterator[asyncio.Event]:
        """Set when the pod is gone or going, so that nothing need be waited for any more."""
        ended = asyncio.Event()

        def changed(plural: str, key: str) -> None:
            pod = self._cluster.pods.get(request.pod_key)
            if pod is None or pod.metadata.uid != attachment.pod_uid or pod.metadata.deleting:
                ended.set()

        unsubscribe = self._cluster.subscribe(changed)
        changed("", "")
        try:
            yield ended
        finally:
            unsubscribe()

    # ---- DEL, CHECK

    async def _delete(self, request: Request) -> None:
        host, _ = nic_names(request.container_id, request.interface)
        if self._of_another_sandbox(request, host):
            return
        try:
            await self._ports.remove(host)
            await self._kernel.run(pod_link.remove, host)
        except (SwitchError, OSError) as error:
            raise CniError(TRY_AGAIN_LATER, "del nic failed", str(error), stage="delete-nic") from None

    def _of_another_sandbox(self, request: Request, host: str) -> bool:
        """Whether the interface of that name is in use elsewhere: few characters of the id may remain in a name."""
        row = self._switch.interface(host)
        theirs = row["external_ids"].get("pod_netns", "") if row is not None else ""
        return bool(request.netns and theirs and theirs != request.netns and netns.exists(theirs))

    async def _check(self, request: Request, attachment: Attachment) -> None:
        wanted = interface_of(request, attachment, software_checksum=self._switch.userspace)
        row = self._switch.interface(wanted.host)
        found: list[str] = []
        if row is None:
            found.append(f"{wanted.host} is not a port of the integration bridge")
        else:
            ids = pod_ids(
                port=attachment.port, owner=attachment.owner, namespace=attachment.namespace, netns=request.netns
            )
            found += [
                f"{wanted.host} has {k} {row['external_ids'].get(k)}"
                for k, v in ids.items()
                if v and row["external_ids"].get(k) != v
            ]
            if not self._switch.installed(wanted.host):
                found.append(f"{wanted.host} is not programmed by ovn-controller")
        try:
            found += await self._kernel.run(pod_link.problems, wanted, request.netns)
        except (netns.NamespaceGone, OSError) as error:
            found.append(str(error))
        if found:
            raise CniError(
                CHECK_FAILED, f"interface {request.interface} of pod {request.pod_key} is wrong", "; ".join(found)
            )

    # ---- book-keeping

    def _waits(self, request: Request, what: str) -> None:
        """An ADD takes long: the pod's owner is told why, long before it fails."""
        pod = self._cluster.pods.get(request.pod_key)
        if pod is not None and not pod.metadata.deleting:
            message = f"interface={request.interface} after={self._limits.tell:g}s {self._public(request, what)}"
            self._pod_event(request, pod.metadata.uid, "Warning", "PodNetworkWaiting", message)

    def _enter(self, request: Request) -> _Sandbox:
        sandbox = self._sandboxes.setdefault(request.sandbox, _Sandbox())
        sandbox.users += 1
        return sandbox

    def _leave(self, request: Request, sandbox: _Sandbox) -> None:
        sandbox.users -= 1
        if sandbox.users == 0:
            del self._sandboxes[request.sandbox]

    def _failed(self, request: Request, reason: str, error: CniError) -> None:
        text = f"{error.message}: {error.details}" if error.details else error.message
        pod = self._cluster.pods.get(request.pod_key)
        if request.command == "ADD" and self._decider.ready and self._gone(request, pod):
            log.info("cni add ended with its pod", pod=request.pod_key, outcome=text)
            return
        log.warning("cni request failed", command=request.command, pod=request.pod_key, error=text)
        if error.code == INTERRUPTED or not (request.pod and request.namespace):
            return
        message = f"stage={error.stage or 'configure-nic'} error={self._public(request, text)}"
        self._pod_event(request, pod.metadata.uid if pod else request.pod_uid, "Warning", reason, message)

    @staticmethod
    def _public(request: Request, text: str) -> str:
        """A text without what only concerns the node."""
        for secret in (request.container_id, request.netns, request.device_id, *nic_names(*request.sandbox)):
            text = text.replace(secret, REDACTED) if secret else text
        return text

    def _pod_event(self, request: Request, uid: str, kind: str, reason: str, message: str) -> None:
        self._reporter.pod_event(request.namespace, request.pod, uid, kind=kind, reason=reason, message=message)

    @staticmethod
    def _gone(request: Request, pod: Pod | None) -> bool:
        """Whether the pod that a request is for was deleted meanwhile: every day's business, nothing to act upon."""
        return pod is None or pod.metadata.deleting or request.pod_uid not in ("", pod.metadata.uid)


async def _outcome(task: asyncio.Task[T]) -> T:
    """The task's result; its cancellation by a DEL is an error of the request, ours is ours."""
    try:
        return await asyncio.shield(task)
    except asyncio.CancelledError:
        current = asyncio.current_task()
        if task.cancelled() and not (current and current.cancelling()):
            raise CniError(INTERRUPTED, "interrupted by a DEL of the same sandbox") from None
        task.cancel()
        await asyncio.wait((task,))
        raise
