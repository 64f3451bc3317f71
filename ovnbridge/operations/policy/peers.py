"""Chooses the peer of a suggested rule for each end of a connection: a selector, or an ipBlock."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from ovnbridge.compile.options import options
from ovnbridge.controller import ControllerState
from ovnbridge.controller.flow_names import frontends
from ovnbridge.controller.flow_names.directory import INDEXES, Directory
from ovnbridge.engine.reader import Reader
from ovnbridge.model import address
from ovnbridge.model.crd.address import IP
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.flows.flow import Endpoint
from ovnbridge.model.flows.workload import lasting_labels, workload_of
from ovnbridge.model.kube import Pod
from ovnbridge.operations.flows.tally import ANYWHERE, MAX_OUTSIDE, Seen
from ovnbridge.operations.policy.cautions import Caution, Effect
from ovnbridge.operations.policy.selectors import Selector, Selectors, Workload, shared_labels, without_release

_MANY: Final = f"more than {MAX_OUTSIDE} outside peers"
_HIDDEN_PEER: Final = Caution(
    Effect.WIDER,
    "SUBJECT allows all pods, because its peer is outside your namespaces: ask for its labels",
    "several rules allow all pods, because their peers are outside your namespaces: ask for the labels for SUBJECT",
)
_INCOMPLETE: Final = Caution(
    Effect.DROPS,
    f"SUBJECT may lack addresses, because it has {_MANY}: check that the given CIDRs have them all",
    f"several rules may lack addresses, because each has {_MANY}: check that the given CIDRs have all of SUBJECT",
)
_ALL_ADDRESSES: Final = Caution(
    Effect.WIDER,
    f"SUBJECT allows all outside addresses, because it has {_MANY}",
    f"several rules allow all outside addresses, because each has {_MANY}: SUBJECT",
)
_JOIN_ADDRESS: Final = Caution(
    Effect.NARROW, "SUBJECT: node ports of other nodes stay closed", "SUBJECT: node ports of other nodes stay closed"
)
_UNKNOWN_POD: Final = Caution(
    Effect.NARROW,
    "SUBJECT is in a subnet, but its pod is unknown: only the address is allowed",
    "SUBJECT are in subnets, but their pods are unknown: only the addresses are allowed",
)
_RECORDED_ADDRESSES: Final = Caution(
    Effect.NARROW,
    "SUBJECT allows only the recorded outside addresses, and drops all others: widen it with --cidr",
    "several rules allow only the recorded outside addresses, and drop all others: use --cidr to widen SUBJECT",
)


@dataclass(frozen=True, kw_only=True)
class Context:
    """What a suggestion needs beside the connections. An address in one of `cidrs` gets that CIDR as its peer."""

    selectors: Selectors = field(default_factory=dict)
    published: Sequence[Published] = ()
    cidrs: Sequence[str] = ()
    sees: Callable[[str], bool] = lambda _: True
    """Whether the user may learn the names in a namespace. "" stands for cluster-scoped objects."""


class Peer(NamedTuple):
    """Pods by namespace and selector, or else a CIDR. With neither, it is the pods of all namespaces."""

    namespace: str = ""
    selector: Selector = Selector()
    cidr: str = ""
    excluded: tuple[str, ...] = ()

    def selects(self, pod: Pod) -> bool:
        """Return whether this is a selector of a pod."""
        return pod.metadata.namespace == self.namespace and self.selector.matches(pod.metadata.all_labels())

    def spec(self, namespace: str) -> dict[str, Any]:
        """Return the peer as a policy of a namespace has it."""
        if self.cidr:
            return {"ipBlock": {"cidr": self.cidr, **({"except": list(self.excluded)} if self.excluded else {})}}
        if not self.namespace:
            return {"namespaceSelector": {}}
        pods = {"podSelector": self.selector.spec()}
        if self.namespace == namespace:
            return pods
        return {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": self.namespace}}, **pods}


class Peers:
    """The peers for the policies of one namespace. It calls `warn` where a peer is wider or narrower than needed."""

    def __init__(
        self,
        reader: Reader,
        context: Context,
        pods: Sequence[Pod],
        ends: Iterable[Endpoint],
        warn: Callable[[Caution, str], None],
    ) -> None:
        self.workloads: dict[Peer, set[str]] = {}
        """The workloads for which each selector was made."""
        self.opened: set[tuple[Peer, str]] = set()
        """The published ports that have a rule for outside clients."""
        self.used_cidrs: set[str] = set()
        self.guessed: list[str] = []
        """The workloads without a known selector, each with the labels that stand in for it."""
        self._reader = reader
        self._context = context
        self._pods = pods
        self._warn = warn
        self._variants: dict[Workload, list[Any]] = {}
        """The labels of each workload's recorded and present pods."""
        for end in ends:
            self._variants.setdefault(Workload.of(end), []).append(end.labels)
        for pod in pods:
            pod_workload = Workload(pod.metadata.namespace, *workload_of(pod))
            self._variants.get(pod_workload, []).append(lasting_labels(pod))
        self._selectors = dict(context.selectors)
        self._published: dict[Peer, list[Published]] = {}

    def of_pod(self, end: Endpoint) -> Peer:
        """Return the selector of a pod's workload."""
        workload = Workload.of(end)
        if workload.kind == "Pod":  # pods without an owner can reuse a name, and have nothing else in common
            selector = shared_labels([end.labels])
        elif workload in self._selectors:
            selector = self._selectors[workload]
        else:
            selector = self._selectors[workload] = self._guess_selector(workload)
        peer = Peer(end.namespace, without_release(selector))
        self.workloads.setdefault(peer, set()).add(workload.name)
        return peer

    def _guess_selector(self, workload: Workload) -> Selector:
        selector = without_release(shared_labels(self._variants[workload]))
        if len(selector.labels) > 1:  # a single label leaves nothing to remove
            labels = ", ".join(key for key, _ in selector.labels)
            self.guessed.append(f"{workload.namespace}/{workload.name} ({labels})")
        return selector

    def published(self, peer: Peer) -> list[Published]:
        """Return the published ports of the pods that a peer selects."""
        if peer not in self._published:
            names = {pod.metadata.name for pod in self._pods if peer.selects(pod)}
            self._published[peer] = sorted({entry for entry in self._context.published if entry.pod in names})
        return self._published[peer]

    def publisher(self, entry: Published) -> str:
        """Name the Service or the EIP that publishes a port."""
        return "an EIP" if entry.kind == "EIP" and not self._context.sees("") else f"{entry.kind} {entry.name}"

    def of_other(self, seen: Seen, direction: str) -> list[Peer]:
        """Return the peers for the other end of a connection. `direction` is that of the rule."""
        if direction == "ingress":
            local = seen.destination
            other = seen.source
        else:
            local = seen.source
            other = seen.destination
        rule = f"the {direction} rule of {local.workload} for {seen.port}"
        if other.pod and self._context.sees(other.namespace):
            return [self.of_pod(other)]
        if other.pod:
            self._warn(_HIDDEN_PEER, rule)
            return [Peer()]
        if other.address in ANYWHERE:
            return self._for_many(local, other, rule)
        if given := [cidr for cidr in self._context.cidrs if address.contains(cidr, other.address)]:
            self.used_cidrs.update(given)
            self.opened.add((self.of_pod(local), seen.port))
            return [Peer(cidr=cidr) for cidr in given]
        entries = self.published(self.of_pod(local)) if direction == "ingress" else []
        entry = next((entry for entry in entries if entry.port in ("", seen.port)), None)
        if entry is not None and not self._is_in_overlay(local, other):
            text = f"{rule} allows all outside clients, because {self.publisher(entry)} publishes the port"
            self._warn(Caution(Effect.WIDER), text)
            self.opened.add((self.of_pod(local), seen.port))
            return self._anywhere(local)
        self._warn(*self._about_one_address(local, other, rule))
        return [Peer(cidr=f"{other.address}/{128 if ':' in other.address else 32}")]

    def _for_many(self, local: Endpoint, other: Endpoint, rule: str) -> list[Peer]:
        """The tally keeps only some addresses, so the user's CIDRs cannot be checked against the others."""
        if any(address.family(cidr) == address.family(other.address) for cidr in self._context.cidrs):
            self._warn(_INCOMPLETE, rule)
            return []
        self._warn(_ALL_ADDRESSES, rule)
        return self._anywhere(local)

    def _anywhere(self, local: Endpoint) -> list[Peer]:
        """Return all addresses of the pod's families, without the pods of its own subnet."""
        subnet = self._reader.get(Subnet, local.subnet)
        own_cidrs = subnet.spec.cidr_block.split(",") if subnet is not None else []
        families = {address.family(text) for text in (local.address, *own_cidrs)}
        excluded = own_cidrs if subnet is not None and not subnet.spec.vlan else []  # a VLAN also has other hosts
        peers = []
        for cidr in ANYWHERE:
            family = address.family(cidr)
            if family in families:
                peers.append(
                    Peer(cidr=cidr, excluded=tuple(text for text in excluded if address.family(text) == family))
                )
        return peers

    def _is_in_overlay(self, local: Endpoint, other: Endpoint) -> bool:
        """Return whether an address without a name is in the pod's own overlay subnet, as a NAT gateway's is."""
        subnet = self._reader.get(Subnet, local.subnet)
        if subnet is None or subnet.spec.vlan:
            return False
        return address.valid_and_contains(subnet.spec.cidr_block, other.address)

    def _about_one_address(self, local: Endpoint, other: Endpoint, rule: str) -> tuple[Caution, str]:
        if other.subnet == options(self._reader).node_switch:
            node = f"node {other.workload}" if self._context.sees("") else "a node"
            return _JOIN_ADDRESS, f"{other.address} is the join address of {node}"
        if other.subnet or self._is_in_overlay(local, other):
            return _UNKNOWN_POD, other.address
        return _RECORDED_ADDRESSES, rule


class Published(NamedTuple):
    """A pod's port in the form `tcp/80`, or "" for all its ports, and the object that publishes it."""

    pod: str
    port: str
    kind: str
    name: str


def published_ports(state: ControllerState, namespace: str) -> Iterator[Published]:
    """Yield the published ports of the present pods."""
    world = state.world
    reader = Reader(state.engine)
    world.add_indexes(INDEXES)
    directory = Directory(world, options(reader).cluster_router)
    for spec in (ip.spec for ip in reader.all(IP) if ip.spec.namespace == namespace):
        for host in filter(None, (spec.v4_ip_address, spec.v6_ip_address)):
            end = Endpoint(address=host, namespace=namespace, pod=spec.pod_name, subnet=spec.subnet)
            for service, _, port in frontends.service_ports(world, end):
                if service.spec.type in ("NodePort", "LoadBalancer") or service.spec.external_ips:
                    yield Published(spec.pod_name, port, "Service", service.metadata.name)
            for port, eip in directory.frontends_of(end).eips.items():
                yield Published(spec.pod_name, port, "EIP", eip)
