"""Finds the pods that the platform of a NetworkClass selects. Only their addresses in the default VPC count."""

from __future__ import annotations

from typing import NamedTuple

from ovnbridge.compile.indexes import IPS_BY_NAMESPACE
from ovnbridge.compile.lease import lease_of
from ovnbridge.compile.options import options
from ovnbridge.compile.selector import Terms, matches, satisfied, terms
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.compile.vpcs.platform import platforms
from ovnbridge.compile.workloads.gateway_pods import is_egress_pod, is_nat_pod
from ovnbridge.compile.workloads.holder import users
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model.kube import Namespace, Pod


class PlatformPod(NamedTuple):
    """An address that reaches the networks of a class."""

    class_name: str
    address: str
    node: str


@memoised
def selectors_in(reader: Reader, name: str) -> tuple[tuple[str, Terms], ...]:
    """Return each class that selects a namespace, with its selector for the pods there."""
    namespace = reader.get(Namespace, name)
    if namespace is None:
        return ()
    labels = namespace.metadata.all_labels()
    selectors = []
    for class_name, platform in reader.query(platforms).items():
        for entry in platform.pods:
            if entry.namespace_selector is not None and matches(entry.namespace_selector, labels):
                selectors.append((class_name, terms(entry.pod_selector) if entry.pod_selector else ()))
    return tuple(selectors)


def classes_of(reader: Reader, pod: Pod) -> set[str]:
    """Return the classes that select a pod. A gateway is never selected, because it applies SNAT for others."""
    selectors = reader.query(selectors_in, pod.metadata.namespace)
    if not selectors or is_egress_pod(reader, pod) or is_nat_pod(reader, pod):
        return set()
    return {class_name for class_name, wanted in selectors if satisfied(wanted, pod.metadata.all_labels())}


def is_behind_default_router(reader: Reader, subnet: str) -> bool:
    """Return whether the default VPC's router is a subnet's gateway."""
    view = reader.query(subnet_view, subnet)
    return view is not None and view.is_ovn and view.logical and view.vpc == options(reader).cluster_router


@memoised
def in_namespace(reader: Reader, namespace: str) -> frozenset[PlatformPod]:
    """Return the selected pods of a namespace."""
    if not reader.query(selectors_in, namespace):
        return frozenset()
    return frozenset(pod for name in reader.by(IPS_BY_NAMESPACE, namespace) for pod in reader.query(_of_lease, name))


@memoised
def _of_lease(reader: Reader, name: str) -> frozenset[PlatformPod]:
    lease = lease_of(reader, name)
    if lease is None or not lease.spec.node_name or not is_behind_default_router(reader, lease.spec.subnet):
        return frozenset()
    classes = {class_name for pod in users(reader, lease) for class_name in classes_of(reader, pod)}
    hosts = filter(None, (lease.spec.v4_ip_address, lease.spec.v6_ip_address))
    return frozenset(PlatformPod(class_name, host, lease.spec.node_name) for host in hosts for class_name in classes)
