"""Remembers which pod had which address on this node, and when. Pure.

A record can outlive its pod, and another pod can then get the address. Readers name addresses by these times.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Mapping
from datetime import datetime
from itertools import takewhile
from typing import Final

from msgspec.structs import replace

from ovnbridge.former import former_names
from ovnbridge.model.flows.wire import Holder
from ovnbridge.model.flows.workload import lasting_labels, workload_of
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import annotation
from ovnbridge.node.names import POD_SUBNET, has_finished, owners, pod_of, provider_of

MAX_DEPARTED: Final = 2000
"""The number of removed interfaces to remember."""


class Holders:
    """The pod interfaces of a node, each with the number of its last change."""

    def __init__(self) -> None:
        self.changes = 0
        self._present: dict[str, tuple[int, Holder]] = {}
        self._departed: deque[tuple[int, Holder]] = deque(maxlen=MAX_DEPARTED)
        self._first = True

    def update(self, interfaces: Mapping[str, Mapping[str, str]], pods: Iterable[Pod], now: float) -> None:
        """Take the current external_ids of the OVS interfaces by name, and the node's pods."""
        for name in self._present.keys() - interfaces.keys():
            self.changes += 1
            self._departed.append((self.changes, replace(self._present.pop(name)[1], until=now)))
        current_last = sorted(pods, key=lambda pod: (not has_finished(pod), pod.metadata.creation_timestamp))
        own = {pod.metadata.key: pod for pod in current_last}
        machines = {owner: pod for pod in current_last if _runs_machine(pod) for owner in owners([pod])}
        for name, ids in interfaces.items():
            pod = machines.get(pod_of(ids)) or own.get(pod_of(ids))
            known = self._present[name][1] if name in self._present else None
            if pod is None or (known is not None and known.pod != pod.metadata.name):
                continue
            # The subnet is read once, because the pod's owner can edit the annotation.
            holder = replace(known, labels=lasting_labels(pod)) if known else self._new(ids, pod, now)
            if holder != known and holder.subnet:
                self.changes += 1
                self._present[name] = self.changes, holder
        self._first = False

    def _new(self, ids: Mapping[str, str], pod: Pod, now: float) -> Holder:
        meta = pod.metadata
        provider = provider_of(ids)
        (kind, workload) = workload_of(pod)
        providers = (provider, provider.rpartition(".")[0])  # the port's name may end in the interface's
        subnets = (meta.annotation(annotation("logical_switch", one)) for one in providers if one)
        earlier = self._first and meta.creation_timestamp
        return Holder(
            subnet=ids.get(POD_SUBNET) or next(filter(None, subnets), ""),
            addresses=tuple(text.partition("/")[0] for text in ids.get("ip", "").split(",") if text),
            namespace=meta.namespace,
            pod=meta.name,
            workload_kind=kind,
            workload=workload,
            labels=lasting_labels(pod),
            since=datetime.fromisoformat(meta.creation_timestamp).timestamp() if earlier else now,
        )

    def after(self, change: int) -> list[Holder]:
        """Return the holders that changed after the change with this number."""
        return [holder for number, holder in (*self._departed, *self._present.values()) if number > change]

    def since(self, time: float) -> list[Holder]:
        """Return the holders that existed at some moment since a time, the present ones last."""
        departed = takewhile(lambda entry: (entry[1].until or time) >= time, reversed(self._departed))
        return [holder for _, holder in (*departed, *self._present.values())]


def _runs_machine(pod: Pod) -> bool:
    return workload_of(pod)[0] == "VirtualMachine"


former_names(__name__, MOST_DEPARTED="MAX_DEPARTED")
