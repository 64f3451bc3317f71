"""Waits until the configuration of a pod interface is known and verified.

`attachment.decide` runs again whenever the pod, a Subnet or the Node changes. Its result is verified against the IP
object, because a user who may create pods can set any address annotation while the controller is down. On timeout, the
error names the missing input.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Final

from ovnbridge.node.cluster import PODS, ClusterView
from ovnbridge.node.cni import attachment
from ovnbridge.node.cni.attachment import Attachment, Pending
from ovnbridge.node.cni.request import (
    INVALID_POD,
    NO_ADDRESS,
    NOT_ROUTED,
    TRY_AGAIN_LATER,
    CniError,
    Request,
)
from ovnbridge.node.cni.verify import Ledger
from ovnbridge.node.cni.waiting import Waiting
from ovnbridge.node.reporter import Reporter
from ovnbridge.retry import Backoff, wait_for_event

_FIRST_PAUSE = 0.2
_LAST_PAUSE = 2.0
"""Seconds between reads of the IP object. The node watches pods but not IP objects, so it must poll."""
_SEE_LOGS: Final = "please see kube-ovn-controller logs to find errors"


class Decider:
    """Resolves a CNI request to a verified `Attachment`."""

    def __init__(
        self,
        cluster: ClusterView,
        reporter: Reporter,
        ledger: Ledger,
        *,
        mtu: Callable[[], int],
        limits: tuple[float, float],
        waited: Callable[[str, float], None],
    ) -> None:
        """`limits` has the timeouts, in seconds, for the pod to appear and for its address."""
        self._cluster = cluster
        self._reporter = reporter
        self._ledger = ledger
        self._mtu = mtu
        self._pod_seconds, self._address_seconds = limits
        self._waited = waited

    @property
    def ready(self) -> bool:
        """Whether the pods, the Subnets and the node's MTU are known."""
        cluster = self._cluster
        return cluster.pods_synced.is_set() and cluster.subnets_synced.is_set() and self._mtu() > 0

    def decide(self, request: Request) -> Attachment | Pending:
        """Compute the configuration from the current cache. Raises CniError."""
        if not self.ready:
            return Pending("get-node", "the node's network is not set up yet")
        cluster = self._cluster
        pod = cluster.pods.get(request.pod_key)
        return attachment.decide(request, pod, cluster.subnets, cluster.node, mtu=self._mtu())

    async def wait(self, request: Request, waiting: Waiting) -> Attachment:
        """Wait for a verified configuration. Raises CniError on timeout or if the request can never succeed."""
        event = asyncio.Event()

        def changed(plural: str, key: str) -> None:
            if plural != PODS or key in ("", request.pod_key):
                event.set()

        unsubscribe = self._cluster.subscribe(changed)
        started = last = time.monotonic()
        seen = False
        backoff = Backoff(first=_FIRST_PAUSE, longest=_LAST_PAUSE, jitter=False)
        try:
            while True:
                event.clear()
                decision = self.decide(request)
                if isinstance(decision, Attachment):
                    problem = await self.doubt(decision)
                    if not problem:
                        return decision
                    decision = Pending("wait-address", problem)
                    pause = backoff.next()
                else:
                    pause = self._address_seconds
                waiting.what = decision.reason
                pod = self._cluster.pods.get(request.pod_key)
                if (pod is None and seen) or (pod is not None and pod.metadata.deleting):
                    raise CniError(INVALID_POD, f"pod {request.pod_key} was deleted", stage="get-pod")
                seen = seen or pod is not None
                limit = self._pod_seconds if decision.stage == "get-pod" else self._address_seconds
                await wait_for_event(event, max(0.0, min(started + limit - time.monotonic(), pause)))
                now = time.monotonic()
                self._count(decision, now - last)
                last = now
                if now >= started + limit and not event.is_set():
                    raise await self._timeout_error(request, decision)
        finally:
            unsubscribe()
            self._waited("decision", time.monotonic() - started)

    async def doubt(self, decided: Attachment) -> str:
        """Return why the IP object does not confirm the pod's annotations, or "" if it does."""
        lease = await self._ledger.confirm(decided)
        if isinstance(lease, str):
            return lease
        if not decided.migrating:  # The controller names the new node when the guest has moved.
            self._reporter.lease_used_here(lease)
        return ""

    def _count(self, decision: Pending, seconds: float) -> None:
        kind = {"wait-address": "address", "wait-route": "route"}.get(decision.stage)
        if kind:
            self._waited(kind, seconds)

    async def _timeout_error(self, request: Request, pending: Pending) -> CniError:
        pod = self._cluster.pods.get(request.pod_key)
        details = await self._reporter.pod_warning(pod) if pod is not None else ""
        if pending.stage == "wait-address":
            message = f"no address allocated to pod {request.pod_key} provider {request.provider}, {_SEE_LOGS}"
            return CniError(NO_ADDRESS, message, details or pending.reason, stage=pending.stage)
        if pending.stage == "wait-route":
            message = f"route is not ready for pod {request.pod_key} provider {request.provider}, {_SEE_LOGS}"
            return CniError(NOT_ROUTED, message, details, stage=pending.stage)
        if pending.stage == "get-pod":
            return CniError(TRY_AGAIN_LATER, f"get pod {request.pod_key} failed", pending.reason, stage=pending.stage)
        return CniError(TRY_AGAIN_LATER, pending.reason, details, stage=pending.stage)
