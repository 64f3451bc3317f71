"""`ovnbridge policy suggest`: derives the NetworkPolicies of a namespace that allow exactly the connections seen.

Each workload gets one policy, which selects its pods by the labels that they all have. Another policy isolates the
whole namespace.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final, NamedTuple, TypeAlias

from ovnbridge.compile.options import options, service_cidrs
from ovnbridge.compile.policies.network_policy import TRIAL
from ovnbridge.compile.workloads.sticky import alive
from ovnbridge.engine.reader import Reader
from ovnbridge.model import address
from ovnbridge.model.crd.address import IP
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.flows.sampling import ALL, MODE, sampling_of
from ovnbridge.model.flows.workload import workload_of
from ovnbridge.model.kube import NetworkPolicy, Pod
from ovnbridge.model.names import abridged, is_ovn
from ovnbridge.operations.flows.connections import Seen
from ovnbridge.operations.flows.flow import Endpoint
from ovnbridge.operations.flows.text import name_of
from ovnbridge.operations.sources import _yaml
from ovnbridge.operations.sources.files import InputError

Json: TypeAlias = dict[str, Any]
_Labels: TypeAlias = tuple[tuple[str, str], ...]
_PREFIX: Final = "suggested-"
_DENY: Final = "default-deny"
_PROTOCOLS: Final = ("tcp", "udp", "sctp")


class _Peer(NamedTuple):
    """Pods by namespace and labels, or else one address."""

    namespace: str = ""
    labels: _Labels = ()
    address: str = ""


_Rules: TypeAlias = dict[_Peer, set[tuple[str, int]]]
"""The protocols and ports of each peer."""


class Suggester:
    """Derives the policies of one namespace. `warnings` then says where they allow more or less than was seen."""

    def __init__(self, reader: Reader, namespace: str, *, dry_run: bool = False) -> None:
        self.warnings: dict[str, None] = {}
        self._reader, self._namespace, self._dry_run = reader, namespace, dry_run
        self._pods = [pod for pod in reader.all(Pod) if alive(pod) and not pod.spec.host_network]
        self._names: dict[_Labels, set[str]] = {}
        self._rules: dict[_Labels, dict[str, _Rules]] = {}
        self._workloads: dict[_Peer, set[str]] = {}
        """The workloads for which each selector was made."""

    def policies(self, connections: Iterable[Seen]) -> list[Json]:
        """Return the policies. Raises InputError if there is nothing to allow, or a pod cannot be selected."""
        for seen in filter(self._needs_rule, connections):
            if seen.source.namespace == self._namespace:
                self._allow("egress", seen.source, seen.destination, seen)
            if seen.destination.namespace == self._namespace:
                self._allow("ingress", seen.destination, seen.source, seen)
        if not self._rules:
            raise InputError(f"no connection of namespace {self._namespace} was recorded: use the application first")
        self.warnings.update(dict.fromkeys((*self._unrecorded(), *self._too_wide(), *self._silent())))
        names = self._policy_names()
        self.warnings.update(dict.fromkeys(self._others({_DENY, *names.values()})))
        allowing = [self._policy(name, labels, self._rules[labels]) for labels, name in names.items()]
        # kubectl applies them in this order, so the namespace is isolated only when the other policies exist.
        return [*sorted(allowing, key=lambda policy: policy["metadata"]["name"]), self._policy(_DENY, (), {})]

    def _needs_rule(self, seen: Seen) -> bool:
        """Return whether a NetworkPolicy can block a connection, and can allow it."""
        source, subnet = seen.source, self._reader.get(Subnet, seen.destination.subnet)
        if source.workload_kind == "Node" and not source.subnet and seen.nodes == {source.workload}:
            return False  # a pod's own node, as for a kubelet's probe
        if not source.pod and any(address.contains(cidr, source.address) for cidr in self._reader.query(service_cidrs)):
            return False  # a pod that reaches itself through a Service
        if seen.protocol in _PROTOCOLS and seen.destination.port:
            return True
        gateways = subnet.spec.gateway.split(",") if subnet is not None else []
        if not {source.address, seen.destination.address} & set(gateways):  # the agent pings a new pod's gateway
            self._warn(
                f"flows of protocol {seen.protocol} will be dropped: rules have ports only for TCP, UDP and SCTP"
            )
        return False

    def _warn(self, text: str) -> None:
        self.warnings[text] = None

    def _allow(self, direction: str, own: Endpoint, other: Endpoint, seen: Seen) -> None:
        if not own.labels:
            raise InputError(f"pod {name_of(own)} has no label by which a policy could select it: give it one")
        labels = self._peer(own).labels
        self._names.setdefault(labels, set()).add(own.workload)
        rules = self._rules.setdefault(labels, {}).setdefault(direction, {})
        rules.setdefault(self._peer(other), set()).add((seen.protocol, seen.destination.port))

    def _peer(self, end: Endpoint) -> _Peer:
        if end.pod:
            peer = _Peer(end.namespace, tuple(sorted(end.labels.items())))
            self._workloads.setdefault(peer, set()).add(end.workload)
            return peer
        if end.subnet == options(self._reader).node_switch:
            self._warn(
                f"{end.address} is the join address of node {end.workload}: node ports of other nodes stay closed"
            )
        elif end.subnet:
            self._warn(f"{end.address} is in subnet {end.subnet}, but its pod is unknown: only the address is allowed")
        return _Peer(address=end.address)

    # -- warnings

    def _unrecorded(self) -> Iterator[str]:
        used = {ip.spec.subnet for ip in self._reader.all(IP) if ip.spec.namespace == self._namespace}
        for subnet in filter(None, (self._reader.get(Subnet, name) for name in sorted(used))):
            sampling, name = sampling_of(subnet.metadata), subnet.metadata.name
            if is_ovn(subnet.spec.provider) and (sampling is None or sampling.mode != ALL):
                yield f"subnet {name} does not record all connections, so rules may be missing: set {MODE}=all on it"

    def _too_wide(self) -> Iterator[str]:
        for peer, workloads in self._workloads.items():
            selected = (pod for pod in self._pods if _selects(peer, pod))
            if others := sorted({workload_of(pod)[1] for pod in selected} - workloads):
                name = f"{peer.namespace}/{min(workloads)}"
                yield f"the rules for {name} also apply to {abridged(others)}: give {name} a label of its own"

    def _silent(self) -> Iterator[str]:
        own = (pod for pod in self._pods if pod.metadata.namespace == self._namespace)
        peers = [_Peer(self._namespace, labels) for labels in self._rules]
        if names := sorted({workload_of(pod)[1] for pod in own if not any(_selects(peer, pod) for peer in peers)}):
            yield f"no connection of {abridged(names, 10)} was recorded, so all of them will be dropped"

    def _others(self, suggested: set[str]) -> Iterator[str]:
        present = (policy.metadata for policy in self._reader.all(NetworkPolicy))
        names = {
            meta.name for meta in present if meta.namespace == self._namespace and meta.annotation(TRIAL) != "true"
        }
        if others := sorted(names - {_PREFIX + name for name in suggested}):
            yield f"the namespace also has NetworkPolicy {abridged(others, 10)}, which may allow more"

    # -- manifests

    def _policy_names(self) -> dict[_Labels, str]:
        wanted = {labels: re.sub("[^a-z0-9]+", "-", min(names).lower())[:200] for labels, names in self._names.items()}
        taken = [_DENY, *wanted.values()]
        return {
            labels: f"{name}-{hashlib.sha256(repr(labels).encode()).hexdigest()[:6]}" if taken.count(name) > 1 else name
            for labels, name in wanted.items()
        }

    def _policy(self, name: str, labels: _Labels, rules: Mapping[str, _Rules]) -> Json:
        metadata: Json = {"name": _PREFIX + name, "namespace": self._namespace}
        spec: Json = {"podSelector": _selector(labels), "policyTypes": ["Ingress", "Egress"]}
        for direction, field in (("ingress", "from"), ("egress", "to")):
            by_ports: dict[tuple[tuple[str, int], ...], list[Json]] = {}
            for peer, ports in sorted(rules.get(direction, {}).items()):
                by_ports.setdefault(tuple(sorted(ports)), []).append(self._peer_spec(peer))
            if by_ports:
                spec[direction] = [
                    {field: peers, "ports": [{"protocol": protocol.upper(), "port": port} for protocol, port in ports]}
                    for ports, peers in sorted(by_ports.items())
                ]
        if self._dry_run:
            metadata["annotations"] = {TRIAL: "true"}
        return {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": metadata, "spec": spec}

    def _peer_spec(self, peer: _Peer) -> Json:
        if peer.address:
            return {"ipBlock": {"cidr": f"{peer.address}/{128 if ':' in peer.address else 32}"}}
        pods = {"podSelector": _selector(peer.labels)}
        if peer.namespace == self._namespace:
            return pods
        return {"namespaceSelector": _selector((("kubernetes.io/metadata.name", peer.namespace),)), **pods}


def _selector(labels: _Labels) -> Json:
    return {"matchLabels": dict(labels)} if labels else {}


def _selects(peer: _Peer, pod: Pod) -> bool:
    return pod.metadata.namespace == peer.namespace and pod.metadata.all_labels().items() >= set(peer.labels)


def manifest(document: Json) -> list[str]:
    """Format a List of policies as YAML documents."""
    return _yaml.dump_all(document["items"]).splitlines()
