"""Executes CNI requests: the ADD, DEL and CHECK with which the container runtime sets up a pod's interface.

The problem: the runtime calls ADD as soon as the pod is on this node, and starts its containers when ADD returns. But
the agent can finish nothing alone. The controller allocates the address, and ovn-controller installs the flows. Either
may be late or down. Meanwhile the pod can be deleted, and the runtime can repeat the ADD or send a DEL.

The invariants:

- A successful ADD has used the addresses of the pod's IP object, and OVN has installed the port's flows.
- A failed ADD removes the link and the port, unless they worked before it. The runtime can simply try again.
- Requests for one interface of one sandbox run one at a time. Those of other sandboxes do not wait for them.

An ADD has these steps:

1. Wait until the controller has annotated the pod with its address (`decision.py`).
2. Compare the annotations with the IP object, because anyone who can edit the pod can also write them (`verify.py`).
3. Create the link, and add its port to Open vSwitch (`connect.py`).
4. Wait until ovn-controller marks the port `ovn-installed`. Until then, OVN would drop the pod's first packets.
5. Check from inside the pod that its gateway answers, unless the attachment has no gateway to check.

If the pod is already annotated, the link is created during step 2. Only the port waits for the IP object, since a link
without a port carries no traffic.

Example: the controller is down, and a user deletes a pod whose ADD waits in step 1.

    0 s    ADD takes the sandbox's lock, and waits for the annotations.
    10 s   An event on the pod says what the ADD is waiting for.
    20 s   The pod is deleted. The ADD fails, or the runtime's DEL cancels it if that comes first.
           The DEL gets the lock after the ADD has cleaned up, finds nothing to remove, and succeeds.
"""

from __future__ import annotations

import asyncio
import socket
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final, TypeVar

import msgspec

from ovnbridge.activity import Work
from ovnbridge.model.kube import Pod
from ovnbridge.node.cluster import ClusterView
from ovnbridge.node.cni import connect, vhost_user
from ovnbridge.node.cni.attachment import Attachment, Pending, connected_routes
from ovnbridge.node.cni.connect import interface_of
from ovnbridge.node.cni.decision import Decider
from ovnbridge.node.cni.request import (
    CHECK_FAILED,
    FAILED,
    INTERRUPTED,
    INVALID_POD,
    PLUGIN_NOT_AVAILABLE,
    TRY_AGAIN_LATER,
    CniError,
    Request,
)
from ovnbridge.node.cni.result import Result
from ovnbridge.node.cni.verify import Ledger
from ovnbridge.node.cni.waiting import Waiting
from ovnbridge.node.dataplane.ports import PodPorts
from ovnbridge.node.linux import netns, veth, virtual_function
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.names import DEFAULT_INTERFACE, nic_names, pod_ids
from ovnbridge.node.ovs import LocalSwitch, SwitchError
from ovnbridge.node.reporter import Reporter
from ovnbridge.observe.log import logger

log = logger(__name__)

T = TypeVar("T")
REDACTED: Final = "<redacted>"


class _Sandbox:
    """Serializes the requests for one interface of one sandbox."""

    def __init__(self) -> None:
        self.lock = asyncio.Lock()
        self.adding: asyncio.Task[Result] | None = None
        self.users = 0
        """The requests that have the lock or wait for it. The last one removes this entry."""


class Limits(msgspec.Struct, frozen=True, kw_only=True):
    """The timeouts of an ADD, in seconds.

    The kubelet abandons a request after 4 minutes (2 with some runtimes), and the ADD's error message is then lost. The
    total is therefore shorter. The kubelet retries a failed ADD.
    """

    pod: float = 5.0
    """For the pod to appear in the agent's watch. The kubelet has its own watch, which can be ahead."""
    address: float = 60.0
    """For the controller's annotations, and for an IP object that confirms them."""
    port: float = 30.0
    """For ovn-controller to install the port's flows."""
    gateway_tries: int = 200
    """The number of gateway checks, one each second, within the total timeout."""
    add: float = 110.0
    """For all steps together."""
    tell: float = 10.0
    """The delay after which an event on the pod reports what the ADD is waiting for."""


class CniService:
    """Implements ADD, DEL, CHECK, STATUS and GC."""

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
        refusal: Callable[[], str] = lambda: "",
        kubelet_directory: Path = Path("/var/lib/kubelet"),
        probe_problem: Callable[[str, tuple[str, ...]], str] = lambda _pod, _addresses: "",
        host_port_problem: Callable[[str, str], str] = lambda pod, subnet: "",
    ) -> None:
        """Store the dependencies and the callbacks.

        - `mtu` returns the pod MTU of this node, or 0 while it is unknown.
        - `waited` receives a step and its duration: address, route, decision, interface, flows or connectivity.
        - `collect` triggers the garbage collector.
        - `connected` receives the key of a pod with a new interface, before the ADD returns.
        - `refusal` returns why this node must not start pods, or "".
        - `probe_problem` returns why the kubelet must not probe a pod at these addresses, or "".
        """
        self._cluster = cluster
        self._switch = switch
        self._ports = ports
        self._kernel = kernel
        self._reporter = reporter
        self._limits = limits = limits or Limits()
        self._collect = collect
        self._connected = connected
        self._refusal = refusal
        self._probe_problem = probe_problem
        self._host_port_problem = host_port_problem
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
            kubelet_directory=kubelet_directory,
        )
        self._sandboxes: dict[tuple[str, str], _Sandbox] = {}
        self._work = Work("CNI requests", self._has_request_that_ends)

    def active(self) -> set[str]:
        """Return the host interfaces that have a request in progress."""
        return {nic_names(*key)[0] for key in self._sandboxes}

    def _has_request_that_ends(self) -> bool:
        """An ADD does not count: it waits for as long as the controller rejects its pod."""
        return any(sandbox.adding is None for sandbox in self._sandboxes.values())

    # ---- requests

    async def add(self, request: Request) -> Result:
        """Connect the pod. Raises CniError."""
        started = time.monotonic()
        sandbox = self._enter(request)
        try:
            async with sandbox.lock:
                # In a task of its own, the work can be cancelled by a DEL while this request still gets an answer.
                sandbox.adding = asyncio.create_task(self._add(request), name=f"add {request.pod_key}")
                try:
                    result = await _outcome(sandbox.adding)
                finally:
                    sandbox.adding = None
        except CniError as error:
            self._report_failure(request, "PodNetworkConfigureFailed", error)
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
        """Disconnect the pod. A missing interface is not an error. Raises CniError."""
        started = time.monotonic()
        sandbox = self._enter(request)
        try:
            if sandbox.adding is not None:  # it could keep the lock until its timeout
                sandbox.adding.cancel()
            async with sandbox.lock:
                if not request.address_only:
                    await self._delete(request)
        except CniError as error:
            self._report_failure(request, "PodNetworkRemoveFailed", error)
            raise
        finally:
            self._leave(request, sandbox)
        seconds = time.monotonic() - started
        log.info("cni del done", pod=request.pod_key, interface=request.interface, seconds=round(seconds, 3))

    async def check(self, request: Request) -> None:
        """Verify that the interface is still as ADD configured it. Raises CniError with the differences."""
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
        """Raise CniError if the node cannot serve an ADD now."""
        if not self._switch.ready:
            raise CniError(PLUGIN_NOT_AVAILABLE, "not connected to the local Open vSwitch database")
        if not self._decider.ready:
            raise CniError(PLUGIN_NOT_AVAILABLE, "not synchronised with the Kubernetes API server")
        if refusal := self._refusal():
            raise CniError(PLUGIN_NOT_AVAILABLE, refusal)

    def collect_garbage(self) -> None:
        """Trigger the garbage collector. The runtime's list of attachments is ignored: it covers only one network."""
        self._collect()

    # ---- ADD

    async def _add(self, request: Request) -> Result:
        """Serve an ADD. After its deadline, the error names what it was waiting for."""
        if refusal := self._refusal():
            raise CniError(TRY_AGAIN_LATER, refusal, stage="validate-request")
        limits = self._limits
        waiting = Waiting(
            tell=lambda reason: self._report_waiting(request, reason), after=limits.tell, seconds=limits.add
        )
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
        return result  # success needs no event: the pod's annotations show the result

    async def _connect_at_once(self, request: Request, waiting: Waiting) -> tuple[Attachment, Result] | None:
        """Take the fast path for a new sandbox whose pod is already annotated.

        The IP object is read while the link is created, and the OVS port is added only after it confirms the
        annotations. Returns None if the request must wait.
        """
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
        if request.interface == DEFAULT_INTERFACE:
            key = request.pod_key
            if problem := self._probe_problem(key, attachment.ips) or self._host_port_problem(key, attachment.subnet):
                raise CniError(INVALID_POD, problem, stage="validate-request")
        with self._pod_ended(request, attachment) as ended:
            return await self._connector.connect(request, attachment, ended, waiting, doubt)

    async def _address_only(self, request: Request, attachment: Attachment) -> Result:
        """Answer an IPAM-only request. If it includes a default route, remove the existing default routes first."""
        families = {
            socket.AF_INET6 if ":" in route.gw or ":" in route.dst else socket.AF_INET
            for route in attachment.routes
            if not route.dst or route.dst.endswith("/0")
        }
        if families:
            try:
                await self._kernel.run(veth.drop_default_routes, request.netns, sorted(families))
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
        """Yield an event that is set when the pod is deleted, replaced or terminating."""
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
            await self._kernel.run(connect.remove_link, host)
        except (SwitchError, OSError) as error:
            raise CniError(TRY_AGAIN_LATER, "del nic failed", str(error), stage="delete-nic") from None

    def _of_another_sandbox(self, request: Request, host: str) -> bool:
        """Return whether another live sandbox uses this interface name, which has only a container ID prefix."""
        row = self._switch.interface(host)
        existing = row["external_ids"].get("pod_netns", "") if row is not None else ""
        return bool(request.netns and existing and existing != request.netns and netns.exists(existing))

    async def _check(self, request: Request, attachment: Attachment) -> None:
        """Serve a CHECK. Raises CniError with all problems of the OVS port and the pod's link."""
        wanted = interface_of(request, attachment, software_checksum=self._switch.userspace)
        row = self._switch.interface(wanted.host)
        problems: list[str] = []
        if row is None:
            problems.append(f"{wanted.host} is not a port of the integration bridge")
        else:
            ids = pod_ids(
                port=attachment.port, owner=attachment.owner, namespace=attachment.namespace, netns=request.netns
            )
            for key, value in ids.items():
                actual = row["external_ids"].get(key)
                if value and actual != value:
                    problems.append(f"{wanted.host} has {key} {actual}")
            if not self._switch.installed(wanted.host):
                problems.append(f"{wanted.host} is not programmed by ovn-controller")
        try:
            problems += await self._kernel.run(_link_problems, request, wanted)
        except (netns.NamespaceGone, OSError) as error:
            problems.append(str(error))
        if problems:
            raise CniError(
                CHECK_FAILED, f"interface {request.interface} of pod {request.pod_key} is wrong", "; ".join(problems)
            )

    # ---- events and locking

    def _report_waiting(self, request: Request, reason: str) -> None:
        """Emit an event that explains a slow ADD, well before it times out."""
        pod = self._cluster.pods.get(request.pod_key)
        if pod is not None and not pod.metadata.deleting:
            message = f"interface={request.interface} after={self._limits.tell:g}s {self._redact(request, reason)}"
            self._pod_event(request, pod.metadata.uid, "Warning", "PodNetworkWaiting", message)

    def _enter(self, request: Request) -> _Sandbox:
        sandbox = self._sandboxes.setdefault(request.sandbox, _Sandbox())
        sandbox.users += 1
        return sandbox

    def _leave(self, request: Request, sandbox: _Sandbox) -> None:
        sandbox.users -= 1
        if sandbox.users == 0:
            del self._sandboxes[request.sandbox]

    def _report_failure(self, request: Request, reason: str, error: CniError) -> None:
        text = f"{error.message}: {error.details}" if error.details else error.message
        pod = self._cluster.pods.get(request.pod_key)
        if request.command == "ADD" and self._decider.ready and self._gone(request, pod):
            log.info("cni add abandoned: the pod was deleted", pod=request.pod_key, outcome=text)
            return
        log.warning("cni request failed", command=request.command, pod=request.pod_key, error=text)
        if error.code == INTERRUPTED or not (request.pod and request.namespace):
            return
        message = f"stage={error.stage or 'configure-nic'} error={self._redact(request, text)}"
        pod_uid = pod.metadata.uid if pod else request.pod_uid
        self._pod_event(request, pod_uid, "Warning", reason, message)

    @staticmethod
    def _redact(request: Request, text: str) -> str:
        """Redact node-local details, such as the container ID and paths, from the text of an event."""
        for secret in (request.container_id, request.netns, request.device_id, *nic_names(*request.sandbox)):
            if secret:
                text = text.replace(secret, REDACTED)
        return text

    def _pod_event(self, request: Request, uid: str, kind: str, reason: str, message: str) -> None:
        self._reporter.pod_event(request.namespace, request.pod, uid, kind=kind, reason=reason, message=message)

    @staticmethod
    def _gone(request: Request, pod: Pod | None) -> bool:
        """Return whether the request's pod was deleted or replaced, which makes a failure expected."""
        return pod is None or pod.metadata.deleting or request.pod_uid not in ("", pod.metadata.uid)


def _link_problems(request: Request, wanted: veth.Interface) -> list[str]:
    """Return how the kernel's part of an interface differs from what ADD configured. Blocking."""
    if connect.is_vhost_user(request):
        return vhost_user.problems(wanted.host)
    if request.device_id:
        return virtual_function.problems(request.device_id, wanted, request.netns)
    return veth.problems(wanted, request.netns)


async def _outcome(task: asyncio.Task[T]) -> T:
    """Return the task's result. Cancellation by a DEL raises CniError; cancellation of the caller propagates."""
    try:
        return await asyncio.shield(task)
    except asyncio.CancelledError:
        current = asyncio.current_task()
        if task.cancelled() and not (current and current.cancelling()):
            raise CniError(INTERRUPTED, "interrupted by a DEL of the same sandbox") from None
        task.cancel()
        await asyncio.wait((task,))  # The ADD must clean up before the next request gets the lock.
        raise
