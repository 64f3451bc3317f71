"""Gives a pod another address if it could not start with the one that it has.

Two pods with one address and one probe port cannot share a node (`node/compile/probes.py`), and a pod usually gets its
address before its node. So the controller takes the address back from the second pod, which the agent has not
connected. That pod then gets one at which the kubelet probes no other.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.lease import lease_of
from ovnbridge.compile.options import Options
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.vpcs.cluster_access import has_access
from ovnbridge.compile.workloads.holder import VIRTUAL_MACHINE, users
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Index
from ovnbridge.model.cluster_access import is_unrouted
from ovnbridge.model.crd.address import IP
from ovnbridge.model.kube import Pod
from ovnbridge.model.probes import probed_ports

_DEFAULT_SUBNET: Final = Options().default_ls


def _hosts(lease: IP) -> Iterator[str]:
    return filter(None, (lease.spec.v4_ip_address, lease.spec.v6_ip_address))


def _places(lease: IP) -> list[str]:
    """Index an IP object by its node, and by its node and each address. The default subnet is left out for speed."""
    node = lease.spec.node_name
    if not node or lease.spec.subnet == _DEFAULT_SUBNET:
        return []
    return [node, *(f"{node} {host}" for host in _hosts(lease))]


INDEX: Final = Index("tenant-ips-by-node", "IP", _places)


def blocked_addresses(reader: Reader, pod: Pod, lease: IP) -> frozenset[str]:
    """Return a lease's addresses at which the kubelet probes another pod, on the pod's present or last node."""
    if lease.spec.pod_type == VIRTUAL_MACHINE:
        return frozenset()
    node = pod.spec.node_name or lease.spec.node_name
    return frozenset(
        host for host in _hosts(lease) if probed_addresses(reader, pod, lease.spec.subnet, f"{node} {host}")
    )


def cannot_start(reader: Reader, pod: Pod, lease: IP) -> bool:
    """Return whether the agent refuses a pod's address, whichever family the kubelet probes."""
    blocked = blocked_addresses(reader, pod, lease) if pod.spec.node_name else frozenset()
    return bool(blocked) and blocked == set(_hosts(lease))


def probed_addresses(reader: Reader, pod: Pod, subnet: str, place: str) -> frozenset[str]:
    """Return the addresses at which other VPCs' pods have a pod's probe ports. `place` is a key of `INDEX`."""
    vpc = reader.query(_vpc_with_link, subnet)
    ports = probed_ports(pod.spec, with_hooks=True).keys() if vpc else set[int]()
    if not ports:
        return frozenset()
    taken: set[str] = set()
    for twin in filter(None, (lease_of(reader, name) for name in reader.by(INDEX.name, place))):
        if reader.query(_vpc_with_link, twin.spec.subnet) in ("", vpc):
            continue
        for other in filter(_runs, users(reader, twin)):
            if ports & probed_ports(other.spec, with_hooks=True).keys():
                taken.update(set(_hosts(twin)) & {entry.ip for entry in other.status.pod_ips or ()})
    return frozenset(taken)


def _runs(pod: Pod) -> bool:
    return not pod.metadata.deleting and pod.status.phase not in ("Succeeded", "Failed")


@memoised
def _vpc_with_link(reader: Reader, name: str) -> str:
    """Return a subnet's VPC if nodes probe its pods through the link of cluster access, or ""."""
    subnet = reader.query(described, name)
    if subnet is None or not is_unrouted(subnet):
        return ""
    return subnet.spec.vpc if reader.query(has_access, subnet.spec.vpc) else ""
