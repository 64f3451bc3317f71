"""Says which connections of the traffic test a change affects. `differences.py` gives each change its function."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import NamedTuple, TypeAlias

from ovnbridge.engine.labels import matches
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.underlay import Vlan
from ovnbridge.model.kube import NetworkPolicy, Pod, Service
from ovnbridge.model.names import annotation
from ovnbridge.operations.installation.changes import Affected, affected
from ovnbridge.operations.installation.running import Running
from ovnbridge.operations.migration.traffic_report import Effect
from ovnbridge.settings import comma_list


class Connections(NamedTuple):
    """The lines of the traffic test that begin with `source`, and have the words `target`."""

    effect: Effect
    target: str
    source: str = ""


Predict: TypeAlias = Callable[[Running, str], Iterable[Connections]]
"""Gets the key of an affected object."""


def _cluster_ip(service: str) -> str:
    return f" to Service {service} ("


def _node_port(service: str) -> str:
    return f" of Service {service} on "


def _both_ways(target: str, source: str = "") -> tuple[Connections, ...]:
    return Connections("lost", target, source), Connections("opened", target, source)


def lost_cluster_ip(_: Running, service: str) -> Iterator[Connections]:
    """Any client can lose the cluster IP."""
    yield Connections("lost", _cluster_ip(service))


def lost_by_nodes(_: Running, service: str) -> Iterator[Connections]:
    """Nodes lose the Service."""
    yield Connections("lost", _cluster_ip(service), "node ")
    yield Connections("lost", _node_port(service))


def opened_node_port(_: Running, service: str) -> Iterator[Connections]:
    """Any client can gain the node port."""
    yield Connections("opened", _node_port(service))


def of_group(running: Running, group: str) -> Iterator[Connections]:
    """The members of a SecurityGroup can lose or gain any Service."""
    for pod in running.all(Pod):
        if group in _memberships(running, pod, "SecurityGroup"):
            yield from _both_ways(" to Service ", f"pod {pod.metadata.key} to")


def _guarded_pods(running: Running) -> dict[str, list[Pod]]:
    """Return the pods that a NetworkPolicy selects for ingress, by namespace."""
    policies: dict[str, list[NetworkPolicy]] = {}
    for policy in running.all(NetworkPolicy):
        if "Ingress" in (policy.spec.policy_types or ("Ingress",)):
            policies.setdefault(policy.metadata.namespace, []).append(policy)
    guarded: dict[str, list[Pod]] = {}
    for pod in running.all(Pod):
        selectors = (policy.spec.pod_selector for policy in policies.get(pod.metadata.namespace, ()))
        if any(selector is None or matches(selector, pod.metadata.all_labels()) for selector in selectors):
            guarded.setdefault(pod.metadata.namespace, []).append(pod)
    return guarded


def _backends(service: Service, pods: Iterable[Pod]) -> list[Pod]:
    selector = (service.spec.selector or {}).items()
    own = (pod for pod in pods if pod.metadata.namespace == service.metadata.namespace)
    return [pod for pod in own if selector and selector <= pod.metadata.all_labels().items()]


def of_private_subnet(running: Running, name: str) -> Iterator[Connections]:
    """What nodes send from their join addresses meets the policies and ACLs of the subnet's pods."""
    subnet = running.get(Subnet, name)
    has_acls = subnet is not None and bool(subnet.spec.acls)
    pods = running.all(Pod) if has_acls else [pod for of_one in running.memo(_guarded_pods).values() for pod in of_one]
    pods = [pod for pod in pods if running.subnet_of(pod) is subnet]
    yield from (Connections("lost", f" to pod {pod.metadata.key} (", "node ") for pod in pods)
    for service in running.all(Service):
        if _backends(service, pods):
            yield from lost_by_nodes(running, service.metadata.key)


def _guarded_backends(running: Running, service: Service) -> list[Pod]:
    return _backends(service, running.memo(_guarded_pods).get(service.metadata.namespace, ()))


def services_under_policy(running: Running) -> Iterator[Affected]:
    """Yield the Services with a cluster IP that have a backend under a NetworkPolicy."""
    served = (service for service in running.all(Service) if service.spec.cluster_ip != "None")
    return (affected(service) for service in served if _guarded_backends(running, service))


def of_backends(running: Running, key: str) -> Iterator[Connections]:
    """A backend and its node gain the Service. With several backends, the result depends on which one is chosen."""
    service = running.get(Service, key)
    assert service is not None
    backends = _guarded_backends(running, service)
    sources = [name for pod in backends for name in (f"pod {pod.metadata.key} to", f"node {pod.spec.node_name} to")]
    for source in dict.fromkeys(sources):
        if len(backends) > 1:
            yield from _both_ways(_cluster_ip(key), source)
        else:
            yield Connections("opened", _cluster_ip(key), source)
    if len({pod.spec.node_name for pod in backends}) > 1:  # The node of entry reaches only its own backends.
        yield from _both_ways(_node_port(key))


def of_provider_network(running: Running, network: str) -> Iterator[Connections]:
    """The pods of its subnets can be reached through the nodes, and reach what is behind those."""
    vlans = {vlan.metadata.name for vlan in running.all(Vlan) if vlan.spec.provider == network}
    for pod in running.all(Pod):
        subnet = running.subnet_of(pod)
        if subnet is not None and subnet.spec.vlan in vlans:
            yield Connections("opened", f" to pod {pod.metadata.key} (")
            yield Connections("opened", " to ", f"pod {pod.metadata.key} to")


def of_closed(running: Running, kind: str, name: str) -> Iterator[Connections]:
    """The pods of a Vpc, Subnet or SecurityGroup that a rollback closes can lose any connection."""
    pods = [pod for pod in running.all(Pod) if name in _memberships(running, pod, kind)]
    for pod in pods:
        yield Connections("lost", " to ", f"pod {pod.metadata.key} to")
        yield Connections("lost", f" to pod {pod.metadata.key} (")
    for service in running.all(Service):
        if _backends(service, pods):
            yield Connections("lost", f" Service {service.metadata.key} ")


def _memberships(running: Running, pod: Pod, kind: str) -> Sequence[str]:
    if kind == "SecurityGroup":
        return comma_list(pod.metadata.annotation(annotation("security_groups")))
    subnet = running.subnet_of(pod)
    if subnet is None:
        return ()
    return (subnet.spec.vpc if kind == "Vpc" else subnet.metadata.name,)
