"""Keeps a static pod's address when the controller starts while the pod has no mirror pod.

The kubelet recreates a deleted mirror pod and keeps the sandbox. A controller that saw the deletion keeps the pod in
its World (`reactor/overdue.py`). A controller that starts later has only the IP object, which is therefore marked.
It keeps no port for it, because it does not know the pod's labels and so could enforce no policy.
"""

from __future__ import annotations

from collections.abc import Iterator

from ovnbridge.compile.lease import AWAITED, lease_of
from ovnbridge.engine.items import Claim, Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.ipam import AddressRequest, Mode
from ovnbridge.model.kube import Pod


def _awaited(reader: Reader, owner: str) -> Iterator[Item]:
    """Keep the address of an awaited owner claimed while its pod does not exist."""
    lease = lease_of(reader, owner) if reader.get(AWAITED, owner) else None
    if lease is None:
        return
    spec = lease.spec
    if reader.get(Pod, f"{spec.namespace}/{spec.pod_name}") is None:
        request = AddressRequest(subnets=(spec.subnet,), mode=Mode.KEEP, pod=spec.pod_name, namespace=spec.namespace)
        yield Claim(owner, request)


UNIT = Unit("static-pod", AWAITED, _awaited)
