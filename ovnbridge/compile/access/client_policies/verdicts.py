"""Evaluates the ingress policies of a Service's endpoints for one client, in the order of network-policy-api."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from ovnbridge.compile.lease import lease_of
from ovnbridge.compile.options import options
from ovnbridge.compile.policies import admin_rules, network_policy
from ovnbridge.compile.policies.matches import INGRESS
from ovnbridge.compile.policies.sets import KINDS, names_of_port, narrowing, subnet_place
from ovnbridge.compile.policies.shared_services import Rule, has_port, selects
from ovnbridge.compile.selector import Labels, Selection
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.workloads import served_endpoints
from ovnbridge.compile.workloads.holder import users
from ovnbridge.compile.workloads.served_endpoints import ports_by_address
from ovnbridge.engine.ingress import Action, Clause, Pods, Sender, Tiers
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Index
from ovnbridge.model.kube import Namespace, NetworkPolicy, Pod
from ovnbridge.model.names import OVN_PROVIDER
from ovnbridge.model.served_endpoints import Served

POLICIES: Final = Index("policies-by-namespace", "NetworkPolicy", lambda policy: (policy.metadata.namespace,))
_ACTIONS: Final[Mapping[str, Action]] = {"Deny": "Deny", "Pass": "Pass"}


class Client(NamedTuple):
    """A pod. `source` is the address that the server sees in its place, to which an `ipBlock` applies."""

    namespace: str
    labels: Labels
    source: str


class Ingress(NamedTuple):
    """The rules that apply to a pod, each tier in its order. `namespaced` is None if no NetworkPolicy selects it."""

    admin: tuple[tuple[str, Rule], ...] = ()
    namespaced: tuple[Rule, ...] | None = None
    baseline: tuple[tuple[str, Rule], ...] = ()


class Server(NamedTuple):
    """A port of a pod with ingress rules. The replicas of a workload are equal."""

    ingress: Ingress
    vpc: str
    protocol: str
    port: int
    port_names: tuple[str, ...]


class Endpoint(NamedTuple):
    """A server behind a Service's port, with the name of its switch port."""

    service_port: str
    switch_port: str
    server: Server


def admits(reader: Reader, server: Server, client: Client) -> bool:
    """Return whether a server's policies admit a client."""
    namespace = reader.get(Namespace, client.namespace)
    namespace_labels = namespace.metadata.all_labels() if namespace is not None else {}
    return tiers_of(server).admit(Sender(client.namespace, namespace_labels, dict(client.labels), client.source))


def tiers_of(server: Server) -> Tiers:
    """Return the rules that cover a server's port. NetworkPolicies deny the rest, so no baseline follows them."""

    def clauses(rules: Iterable[tuple[str, Rule]]) -> tuple[Clause, ...]:
        return tuple(
            Clause(_ACTIONS.get(action, "Allow"), rule.any_peer, rule.cidrs, tuple(map(_pods, rule.selections)))
            for action, rule in rules
            if has_port(rule, server.protocol, server.port, server.port_names)
        )

    ingress = server.ingress
    if ingress.namespaced is None:
        return Tiers((clauses(ingress.admin), clauses(ingress.baseline)), server.vpc)
    allowed = clauses(("Allow", rule) for rule in ingress.namespaced)
    return Tiers((clauses(ingress.admin), (*allowed, Clause("Deny", everyone=True))), server.vpc)


def _pods(selected: Selection) -> Pods:
    return Pods(selected.objects, selected.namespace, selected.namespaces)


@memoised
def endpoints(reader: Reader, service: str) -> frozenset[Endpoint]:
    """Return a Service's endpoints that have ingress rules.

    They are found by address, because the Service's owner can omit or forge a `targetRef`. A former endpoint counts
    only if it adds no rules to those of the present ones. A pod in quarantine would otherwise close the Service.
    """
    namespace = service.partition("/")[0]
    listed = reader.query(served_endpoints.listed, service)
    present = set(_with_rules(reader, namespace, listed))
    known = {(endpoint.service_port, endpoint.server) for endpoint in present}
    served_ports = {served.port_name for served in listed}
    for endpoint in _with_rules(reader, namespace, reader.query(served_endpoints.former, service)):
        if endpoint.service_port not in served_ports or (endpoint.service_port, endpoint.server) in known:
            present.add(endpoint)
    return frozenset(present)


def _with_rules(reader: Reader, namespace: str, served: frozenset[Served]) -> Iterator[Endpoint]:
    for host, port_name, protocol, number in served:
        for name in reader.query(ports_by_address, namespace).get(host, ()):
            yield from (Endpoint(port_name, name, server) for server in _servers(reader, name, protocol, number))


def _servers(reader: Reader, switch_port: str, protocol: str, port: int) -> Iterator[Server]:
    lease = lease_of(reader, switch_port)
    subnet = reader.query(described, lease.spec.subnet) if lease is not None else None
    if lease is None or subnet is None:
        return
    vpc = reader.query(subnet_place, lease.spec.subnet).vpc
    for pod in users(reader, lease):
        ingress = reader.query(_ingress, lease.spec.namespace, labels_of(pod), subnet.spec.provider or OVN_PROVIDER)
        if ingress != Ingress():
            yield Server(ingress, vpc, protocol, port, names_of_port(pod.spec, protocol, port))


def labels_of(pod: Pod) -> Labels:
    """Return a pod's labels as an argument for queries."""
    return tuple(sorted(pod.metadata.all_labels().items()))


@memoised
def _ingress(reader: Reader, namespace: str, labels: Labels, provider: str) -> Ingress:
    """Return the rules for an interface of the pods with these labels."""

    def is_subject(selected: Selection) -> bool:
        networks = narrowing(selected).networks
        is_selected = selects(reader, selected, namespace, labels)
        return is_selected and (not networks or provider in networks)

    ranked = [rule for rule in reader.query(_cluster_wide_rules) if is_subject(rule.subject)]
    isolating = [rules for subject, rules in _namespaced_rules(reader, namespace) if is_subject(subject)]
    return Ingress(
        admin=tuple((rule.action, rule.peers) for rule in ranked if not rule.is_baseline),
        namespaced=tuple(rule for rules in isolating for rule in rules) if isolating else None,
        baseline=tuple((rule.action, rule.peers) for rule in ranked if rule.is_baseline),
    )


def _namespaced_rules(reader: Reader, namespace: str) -> Iterator[tuple[Selection, list[Rule]]]:
    if not options(reader).enable_np:
        return
    for policy in filter(None, (reader.get(NetworkPolicy, key) for key in reader.by(POLICIES.name, namespace))):
        is_enforced = policy.metadata.annotation(network_policy.TRIAL) != "true"
        for way, rules in network_policy.directions(policy):
            if way is INGRESS and is_enforced:
                yield network_policy.target(policy), [network_policy.peers_and_ports(policy, rule) for rule in rules]


@memoised
def _cluster_wide_rules(reader: Reader) -> tuple[admin_rules.IngressRule, ...]:
    """Return the ingress rules of all cluster-wide policies, in the order of their precedence."""
    if not options(reader).enable_anp:
        return ()
    policies = (policy for kind in KINDS if kind != "NetworkPolicy" for policy in reader.all(kind))
    rules = (rule for policy in policies for rule in admin_rules.ingress_rules(reader, policy))
    return tuple(sorted(rules, key=lambda rule: -rule.priority))
