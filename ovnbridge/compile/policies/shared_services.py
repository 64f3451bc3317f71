"""Applies egress rules to the Services that a VPC with cluster access shares or imports.

OVN translates a VPC's own Services before it applies egress ACLs, so a rule sees the endpoint. A Service of another VPC
is translated by the node, and OVN sees only its cluster IP. The endpoint's address would mean nothing in this VPC
anyway. So the controller decides here whether a rule covers the Service's endpoints, and the rule then gets an ACL for
the cluster IP and port.

For example, a rule allows UDP port 53 to the pods with the label `k8s-app=kube-dns`. Every endpoint of that port of
kube-dns is such a pod, so the rule gets the match `ip4.dst == 10.96.0.10 && udp.dst == 53`.

The node may choose any endpoint. A rule that allows must therefore cover all of them, and one that denies needs one.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from ovnbridge.compile.indexes import SLICES_BY_SERVICE
from ovnbridge.compile.lease import lease_of
from ovnbridge.compile.policies.matches import Port
from ovnbridge.compile.policies.sets import names_of_port
from ovnbridge.compile.selector import Labels, Selection, satisfied
from ovnbridge.compile.vpcs import cluster_access, cluster_dns
from ovnbridge.compile.workloads import moving, open_endpoints, served_endpoints
from ovnbridge.compile.workloads.holder import users
from ovnbridge.engine.endpoints import merged_slice
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model import address
from ovnbridge.model.kube import Endpoint, EndpointSlice, Namespace, Pod, Service, ServicePort
from ovnbridge.model.service import serves


class Rule(NamedTuple):
    """The peers and ports of a rule. `any_peer` means that it lists no peers. Without ports, it covers all."""

    selections: tuple[Selection, ...]
    cidrs: tuple[str, ...]
    ports: tuple[Port, ...]
    port_names: tuple[str, ...]
    """Named ports, as `PROTOCOL/name`."""
    any_peer: bool = False


class Target(NamedTuple):
    """One port of an endpoint. `namespace` is "" if the endpoint is no pod with a network of its own."""

    address: str
    port: int
    namespace: str = ""
    labels: Labels = ()
    port_names: tuple[str, ...] = ()


class _Frontend(NamedTuple):
    """An address and port that clients dial, with its endpoints."""

    address: str
    protocol: str
    port: int
    targets: frozenset[Target]


def matches(reader: Reader, vpc: str, rule: Rule, *, allows: bool, namespace: str = "") -> Iterator[str]:
    """Yield a match for each port that a rule covers, of the Services that a node serves to a namespace in a VPC."""
    for key in (*cluster_access.foreign_services(reader, vpc), *moving.services_of(reader, namespace)):
        yield from reader.query(_matches_of_service, key, rule, allows)


@memoised
def _matches_of_service(reader: Reader, key: str, rule: Rule, allows: bool) -> tuple[str, ...]:
    """Tenants have equal rules for DNS, so a new DNS pod costs one evaluation and reruns no policy."""
    found = []
    for frontend in reader.query(_frontends, key):
        covered = [covers(reader, rule, frontend.protocol, target) for target in frontend.targets]
        if covered and (all(covered) if allows else any(covered)):
            destination = f"ip{address.family(frontend.address)}.dst == {frontend.address}"
            found.append(f"{destination} && {frontend.protocol.lower()}.dst == {frontend.port}")
    return tuple(found)


def covers(reader: Reader, rule: Rule, protocol: str, target: Target) -> bool:
    """Return whether a rule has both the port and the peer."""
    if not has_port(rule, protocol, target.port, target.port_names):
        return False
    if rule.any_peer or any(address.contains(cidr, target.address) for cidr in rule.cidrs):
        return True
    return any(selects(reader, selected, target.namespace, target.labels) for selected in rule.selections)


def has_port(rule: Rule, protocol: str, number: int, names: Iterable[str]) -> bool:
    """Return whether a rule covers a port, by its number or by one of its names."""
    of_protocol = (port for port in rule.ports if port.protocol == protocol)
    by_number = any(not port.first or port.first <= number <= port.last for port in of_protocol)
    return by_number or not set(rule.port_names).isdisjoint(names) or not (rule.ports or rule.port_names)


def selects(reader: Reader, selected: Selection, namespace: str, labels: Labels) -> bool:
    """Return whether a selection has a namespace's pods with these labels."""
    if not namespace or not satisfied(selected.objects, dict(labels)):
        return False
    if selected.namespace:
        return selected.namespace == namespace
    found = reader.get(Namespace, namespace)
    return found is not None and satisfied(selected.namespaces, found.metadata.all_labels())


@memoised
def _frontends(reader: Reader, key: str) -> tuple[_Frontend, ...]:
    service = reader.get(Service, key)
    if service is None:
        return ()
    slices = [found for name in reader.by(SLICES_BY_SERVICE, key) if (found := merged_slice(reader, name))]
    targets = {port: set(_targets(reader, slices, port)) for port in service.spec.ports or ()}
    former = {port: set(_former_targets(reader, service, port)) for port in targets}
    frontends = []
    for host in cluster_dns.addresses_in_vpcs(reader, service):
        for port in targets:
            if port.protocol in ("TCP", "UDP", "SCTP"):
                behind = _of_family(host, targets[port]) or _of_family(host, former[port])
                frontends.append(_Frontend(host, port.protocol, port.port, behind))
    opened = {(end.port_name, end.address, end.port) for end in reader.query(open_endpoints.of_service, key)}
    for port in targets:
        for target in sorted(targets[port] | former[port]):
            if (port.name, target.address, target.port) in opened:
                frontends.append(_Frontend(target.address, port.protocol, target.port, frozenset({target})))
    return tuple(frontends)


def _of_family(host: str, targets: set[Target]) -> frozenset[Target]:
    return frozenset(target for target in targets if address.family(target.address) == address.family(host))


def _former_targets(reader: Reader, service: Service, wanted: ServicePort) -> Iterator[Target]:
    for host, port_name, protocol, number in reader.query(served_endpoints.former, service.metadata.key):
        if (port_name, protocol) == (wanted.name, wanted.protocol):
            names = reader.query(served_endpoints.ports_by_address, service.metadata.namespace)[host]
            for lease in filter(None, (lease_of(reader, name) for name in names)):
                yield from (_pod_target(pod, host, protocol, number) for pod in users(reader, lease))


def _targets(reader: Reader, slices: Iterable[EndpointSlice], wanted: ServicePort) -> Iterator[Target]:
    for found in slices:
        for port in found.ports or ():
            if not port.port or (port.name or "", port.protocol or "TCP") != (wanted.name, wanted.protocol):
                continue
            for endpoint in found.endpoints or ():
                if endpoint.addresses and address.host_family(endpoint.addresses[0]):
                    target = _target(reader, found.metadata.namespace, endpoint, wanted.protocol, port.port)
                    # A pod that is not ready may have open connections.
                    if target is not None and (target.namespace or serves(endpoint) is not None):
                        yield target


def _target(reader: Reader, namespace: str, endpoint: Endpoint, protocol: str, port: int) -> Target | None:
    """Return None for a deleted pod, which must not close the Service until its slice drops it."""
    host = endpoint.addresses[0]
    reference = endpoint.target_ref
    if reference is None or reference.kind != "Pod":
        return Target(host, port)
    pod = reader.get(Pod, f"{namespace}/{reference.name}")
    if pod is None:
        return None
    # A slice can name a pod that does not have the address.
    if pod.spec.host_network or all(entry.ip != host for entry in pod.status.pod_ips or ()):
        return Target(host, port)
    return _pod_target(pod, host, protocol, port)


def _pod_target(pod: Pod, host: str, protocol: str, port: int) -> Target:
    names = names_of_port(pod.spec, protocol, port)
    return Target(host, port, pod.metadata.namespace, tuple(sorted(pod.metadata.all_labels().items())), names)
