"""`ovnbridge policy suggest`: derives the NetworkPolicies of a namespace that allow exactly the connections seen.

Each workload gets one policy, which has the workload's selector. Another policy isolates the whole namespace.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final, TypeAlias

from ovnbridge.compile.policies.network_policy import TRIAL
from ovnbridge.compile.workloads.holder import alive
from ovnbridge.engine.reader import Reader
from ovnbridge.kube import kubectl_yaml
from ovnbridge.model.crd.address import IP
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.flows.flow import Endpoint
from ovnbridge.model.flows.sampling import ALL, MODE, sampling_of
from ovnbridge.model.flows.workload import workload_of
from ovnbridge.model.kube import NetworkPolicy, Pod
from ovnbridge.model.names import abridged, is_ovn
from ovnbridge.operations.flows.tally import Seen
from ovnbridge.operations.flows.text import name_of
from ovnbridge.operations.policy.cautions import Caution, Cautions, Effect
from ovnbridge.operations.policy.peers import Context, Peer, Peers
from ovnbridge.operations.policy.recent import is_exempt
from ovnbridge.operations.sources.files import InputError

Json: TypeAlias = dict[str, Any]
_PREFIX: Final = "suggested-"
_DENY: Final = "default-deny"
_PROTOCOLS: Final = ("tcp", "udp", "sctp")
_OTHER_PROTOCOL: Final = Caution(
    Effect.DROPS,
    "flows of protocol SUBJECT will be dropped: rules have ports only for TCP, UDP and SCTP",
    "flows of the protocols SUBJECT will be dropped: rules have ports only for TCP, UDP and SCTP",
)
_Rules: TypeAlias = dict[Peer, set[tuple[str, int]]]
"""The protocols and ports of each peer."""


class Suggester:
    """Derives the policies of one namespace. `warnings` then says where they allow more or less than was seen."""

    def __init__(
        self, reader: Reader, namespace: str, *, dry_run: bool = False, context: Context | None = None
    ) -> None:
        self.warnings: dict[str, Effect] = {}
        self._cautions = Cautions()
        self._reader = reader
        self._namespace = namespace
        self._dry_run = dry_run
        self._context = context or Context()
        running = (pod for pod in reader.all(Pod) if alive(pod) and not pod.spec.host_network)
        self._pods = [pod for pod in running if self._context.sees(pod.metadata.namespace)]
        self._rules: dict[Peer, dict[str, _Rules]] = {}
        """The rules of each direction, by the pods to which they apply."""

    def policies(self, connections: Iterable[Seen]) -> list[Json]:
        """Return the policies. Raises InputError if there is nothing to allow, or a pod cannot be selected."""
        needed = list(filter(self._needs_rule, connections))
        ends = (end for seen in needed for end in (seen.source, seen.destination) if end.pod)
        peers = Peers(self._reader, self._context, self._pods, ends, self._cautions.add)
        for seen in needed:
            if seen.source.namespace == self._namespace:
                self._allow(peers, "egress", seen.source, seen)
            if seen.destination.namespace == self._namespace:
                self._allow(peers, "ingress", seen.destination, seen)
        if not self._rules:
            raise InputError(f"no connection of namespace {self._namespace} was recorded: use the application first")
        names = self._policy_names(peers)
        for effect, texts in (
            (Effect.DROPS, self._unrecorded_warnings()),
            (Effect.DROPS, self._silent_warnings()),
            (Effect.DROPS, self._closed_port_warnings(peers)),
            (Effect.WIDER, self._too_wide_warnings(peers)),
            (Effect.WIDER, self._other_policy_warnings({_DENY, *names.values()})),
            (Effect.NARROW, self._guessed_warnings(peers)),
            (Effect.NONE, self._unused_cidr_warnings(peers)),
        ):
            for text in texts:
                self._cautions.add(Caution(effect), text)
        self.warnings = self._cautions.ordered()
        allowing = [self._policy(name, subject, self._rules[subject]) for subject, name in names.items()]
        # kubectl applies them in this order, so the namespace is isolated only when the other policies exist.
        by_name = sorted(allowing, key=lambda policy: policy["metadata"]["name"])
        return [*by_name, self._policy(_DENY, Peer(), {})]

    def _needs_rule(self, seen: Seen) -> bool:
        """Return whether a NetworkPolicy can block a connection, and can allow it."""
        source = seen.source
        if source.workload_kind == "Node" and not source.subnet and seen.nodes == {source.workload}:
            return False  # a pod's own node
        if is_exempt(self._reader, seen):
            return False
        if seen.protocol in _PROTOCOLS and seen.destination.port:
            return True
        self._cautions.add(_OTHER_PROTOCOL, seen.protocol)
        return False

    def _allow(self, peers: Peers, direction: str, end: Endpoint, seen: Seen) -> None:
        subject = peers.of_pod(end)
        if not any(subject.selector):
            raise InputError(f"pod {name_of(end)} has no label by which a policy could select it: give it one")
        rules = self._rules.setdefault(subject, {}).setdefault(direction, {})
        for peer in peers.of_other(seen, direction):
            rules.setdefault(peer, set()).add((seen.protocol, seen.destination.port))

    # -- warnings

    def _unrecorded_warnings(self) -> Iterator[str]:
        used = {ip.spec.subnet for ip in self._reader.all(IP) if ip.spec.namespace == self._namespace}
        for subnet in filter(None, (self._reader.get(Subnet, name) for name in sorted(used))):
            sampling = sampling_of(subnet.metadata)
            name = subnet.metadata.name
            if is_ovn(subnet.spec.provider) and (sampling is None or sampling.mode != ALL):
                yield f"subnet {name} does not record all connections, so rules may be missing: set {MODE}=all on it"

    def _guessed_warnings(self, peers: Peers) -> Iterator[str]:
        if peers.guessed:
            yield (
                f"no selector of {abridged(sorted(peers.guessed), 10)} is known, so the rules have the labels that "
                "the pods share: remove each one that a release or a failover changes"
            )

    def _too_wide_warnings(self, peers: Peers) -> Iterator[str]:
        for peer, workloads in peers.workloads.items():
            selected = (pod for pod in self._pods if peer.selects(pod))
            if others := sorted({workload_of(pod)[1] for pod in selected} - workloads):
                name = f"{peer.namespace}/{min(workloads)}"
                yield f"the rules for {name} also apply to {abridged(others)}: give {name} a label of its own"

    def _silent_warnings(self) -> Iterator[str]:
        pods = (pod for pod in self._pods if pod.metadata.namespace == self._namespace)
        unselected = (pod for pod in pods if not any(peer.selects(pod) for peer in self._rules))
        if names := sorted({workload_of(pod)[1] for pod in unselected}):
            yield f"no connection of {abridged(names, 10)} was recorded, so all of them will be dropped"

    def _closed_port_warnings(self, peers: Peers) -> Iterator[str]:
        for subject in self._rules:
            opened = {port for peer, port in peers.opened if peer == subject}
            for entry in peers.published(subject):
                is_open = entry.port in opened if entry.port else bool(opened)
                if not is_open:
                    name = f"{min(peers.workloads[subject])} {entry.port}".strip()
                    yield (
                        f"{peers.publisher(entry)} publishes {name}, but no outside client was recorded, "
                        "so all of them will be dropped"
                    )

    def _unused_cidr_warnings(self, peers: Peers) -> Iterator[str]:
        if unused := [cidr for cidr in self._context.cidrs if cidr not in peers.used_cidrs]:
            yield f"no recorded address is in {abridged(unused)}, so no rule has it"

    def _other_policy_warnings(self, suggested: set[str]) -> Iterator[str]:
        present = (policy.metadata for policy in self._reader.all(NetworkPolicy))
        names = {
            meta.name for meta in present if meta.namespace == self._namespace and meta.annotation(TRIAL) != "true"
        }
        if others := sorted(names - {_PREFIX + name for name in suggested}):
            yield f"the namespace also has NetworkPolicy {abridged(others, 10)}, which may allow more"

    # -- manifests

    def _policy_names(self, peers: Peers) -> dict[Peer, str]:
        wanted = {
            subject: re.sub("[^a-z0-9]+", "-", min(peers.workloads[subject]).lower())[:200] for subject in self._rules
        }
        taken = [_DENY, *wanted.values()]
        names = {}
        for subject, name in wanted.items():
            names[subject] = f"{name}-{_digest(subject)}" if taken.count(name) > 1 else name
        return names

    def _policy(self, name: str, subject: Peer, rules: Mapping[str, _Rules]) -> Json:
        metadata: Json = {"name": _PREFIX + name, "namespace": self._namespace}
        spec: Json = {"podSelector": subject.selector.spec(), "policyTypes": ["Ingress", "Egress"]}
        for direction, field in (("ingress", "from"), ("egress", "to")):
            by_ports: dict[tuple[tuple[str, int], ...], list[Json]] = {}
            for peer, ports in sorted(rules.get(direction, {}).items()):
                by_ports.setdefault(tuple(sorted(ports)), []).append(peer.spec(self._namespace))
            if by_ports:
                spec[direction] = [
                    {field: peers, "ports": [{"protocol": protocol.upper(), "port": port} for protocol, port in ports]}
                    for ports, peers in sorted(by_ports.items())
                ]
        if self._dry_run:
            metadata["annotations"] = {TRIAL: "true"}
        return {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": metadata, "spec": spec}


def _digest(subject: Peer) -> str:
    terms = subject.selector.labels + subject.selector.expressions
    return hashlib.sha256(repr(terms).encode()).hexdigest()[:6]


def manifest(document: Json) -> list[str]:
    """Format a List of policies as YAML documents."""
    return kubectl_yaml.dump_all(document["items"]).splitlines()
