"""Gives a StatefulSet's new pod another address if it could not start with the one that was kept for it.

Two pods with one address and one probe port cannot share a node (`node/compile/probes.py`). The event of the second
tells its owner to delete it. Without this module, the pod would return to the same node with the same address.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.lease import lease_of
from ovnbridge.compile.workloads.holder import STATEFUL_SET, users
from ovnbridge.engine.reader import Reader
from ovnbridge.engine.world import Index
from ovnbridge.model.crd.address import IP
from ovnbridge.model.kube import Pod
from ovnbridge.model.probes import probed_ports
from ovnbridge.model.tenant_objects import NAME_PREFIX


def _hosts(lease: IP) -> Iterator[str]:
    return filter(None, (lease.spec.v4_ip_address, lease.spec.v6_ip_address))


def _places(lease: IP) -> list[str]:
    is_of_tenant = lease.spec.node_name and lease.spec.subnet.startswith(NAME_PREFIX)
    return [f"{lease.spec.node_name} {host}" for host in _hosts(lease)] if is_of_tenant else []


INDEX: Final = Index("tenant-ips-by-node", "IP", _places)


def blocked_addresses(reader: Reader, pod: Pod, lease: IP) -> frozenset[str]:
    """Return a lease's addresses at which the kubelet probes another pod, on the pod's present or last node."""
    if lease.spec.pod_type != STATEFUL_SET or not lease.spec.subnet.startswith(NAME_PREFIX):
        return frozenset()
    ports = probed_ports(pod.spec, with_hooks=True).keys()
    blocked = set()
    for host in _hosts(lease):
        names = set(reader.by(INDEX.name, f"{pod.spec.node_name or lease.spec.node_name} {host}"))
        for twin in filter(None, (lease_of(reader, name) for name in sorted(names - {lease.metadata.name}))):
            running = (other for other in users(reader, twin) if other.status.pod_ips)
            if any(ports & probed_ports(other.spec, with_hooks=True).keys() for other in running):
                blocked.add(host)
    return frozenset(blocked)
