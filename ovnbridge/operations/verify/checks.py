"""Lists the connections that `verify` tries, each with what must happen. Pure.

A check `needs` others. It is skipped if one of those has failed, so one fault gives few failures. A connection that
must be closed needs its controls: the same server answers another client, and the same client reaches another server.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

from ovnbridge.model.address import family, host_port
from ovnbridge.operations.installation.cluster import Json, identity, is_ready, key_of, name_of
from ovnbridge.operations.verify.manifests import GUARDED_PORT, TCP_PORT, UDP_PORT
from ovnbridge.probe.attempts import OPEN, Attempt, Outcome

START: Final = "pods start"
PODS: Final = "pods"
LARGE: Final = "large packets"
STREAM: Final = "bulk stream"
SERVICES: Final = "Services"
DNS: Final = "DNS"
NODE_PORTS: Final = "node ports"
EGRESS: Final = "egress"
POLICY: Final = "policy"
TENANTS: Final = "tenant networks"
TENANT_DNS: Final = "tenants' DNS"
BOUNDARY: Final = "tenants' boundary"
PUBLIC: Final = "public address"
PEERING: Final = "peering"
VPN: Final = "VPN"
GROUPS: Final = (
    *(START, PODS, LARGE, STREAM, SERVICES, DNS, NODE_PORTS, EGRESS, POLICY),
    *(TENANTS, TENANT_DNS, BOUNDARY, PUBLIC, PEERING, VPN),
)
_KUBELET_PORT: Final = 10250


@dataclass(frozen=True, eq=False)
class Peer:
    """A pod of the run, with its node and its Service."""

    pod: Json
    node: Json
    service: Json | None = None

    @property
    def key(self) -> str:
        return key_of(self.pod)

    @property
    def namespace(self) -> str:
        return identity(self.pod)[1]

    @property
    def node_name(self) -> str:
        return name_of(self.node)

    @property
    def is_host(self) -> bool:
        return bool(self.pod["spec"].get("hostNetwork"))

    @property
    def runs(self) -> bool:
        return is_ready(self.pod)

    @property
    def addresses(self) -> list[str]:
        return [entry["ip"] for entry in self.pod["status"].get("podIPs", ())]

    @property
    def cluster_ips(self) -> list[str]:
        return list(self.service["spec"].get("clusterIPs", ())) if self.service else []

    @property
    def node_addresses(self) -> list[str]:
        """The first InternalIP of each family."""
        hosts = [
            entry["address"] for entry in self.node["status"].get("addresses", ()) if entry["type"] == "InternalIP"
        ]
        return sorted({family(host): host for host in reversed(hosts)}.values())

    def __str__(self) -> str:
        if self.is_host:
            return f"node {self.node_name}"
        tenant = self.namespace.rpartition("-")[2]
        return f"the pod{f' of tenant {tenant}' if len(tenant) == 1 else ''} on {self.node_name}"


@dataclass(frozen=True, eq=False)
class Check:
    """One connection. `server` is the pod that it is meant for, if any, and `target` describes the destination."""

    group: str
    client: Peer
    attempt: Attempt
    target: str
    server: Peer | None = None
    is_closed: bool = False
    needs: tuple[Check, ...] = ()

    @property
    def name(self) -> str:
        verb = "does not reach" if self.is_closed else "reaches"
        if self.attempt.kind == "dns":
            return f"{self.client} resolves {self.target}"
        protocol = "UDP" if self.attempt.kind in ("udp", "large") else "TCP"
        return f"{self.client} {verb} {self.target} ({protocol} {host_port(self.attempt.host, self.attempt.port)})"

    def passes(self, outcome: Outcome) -> bool:
        """Another pod may have the server's address, so an answer counts only if it has the right name."""
        has_arrived = outcome.state == OPEN
        if self.server is not None and self.attempt.kind in ("tcp", "stream"):
            has_arrived = has_arrived and outcome.answer == self.server.key
        elif self.server is not None and self.attempt.kind == "dns":
            has_arrived = has_arrived and not set(outcome.answer.split(",")).isdisjoint(self.server.cluster_ips)
        return has_arrived != self.is_closed


def _ring(peers: Sequence[Peer]) -> list[tuple[Peer, Peer]]:
    """Return each peer with the next one. A single one is its own next."""
    return list(zip(peers, (*peers[1:], *peers[:1]), strict=True))


def _to_pod(group: str, client: Peer, server: Peer, port: int = TCP_PORT) -> list[Check]:
    """A node may lack a family that its pods have."""
    families = set(map(family, client.node_addresses if client.is_host else client.addresses))
    hosts = (host for host in server.addresses if family(host) in families)
    return [Check(group, client, Attempt("tcp", host, port), str(server), server) for host in hosts]


def _to_service(group: str, client: Peer, server: Peer, needs: tuple[Check, ...]) -> Iterator[Check]:
    families = set(map(family, client.node_addresses if client.is_host else client.addresses))
    for host in (host for host in server.cluster_ips if family(host) in families):
        for attempt in (Attempt("tcp", host, TCP_PORT), Attempt("udp", host, UDP_PORT)):
            yield Check(group, client, attempt, f"the Service of {server}", server, needs=needs)


def _name_of_service(group: str, client: Peer, server: Peer, needs: tuple[Check, ...]) -> Check:
    attempt = Attempt("dns", f"{name_of(server.pod)}.{server.namespace}.svc")
    return Check(group, client, attempt, f"the Service of {server}", server, needs=needs)


class Plan:
    """The checks for the pods that run. Each method returns some that may be tried at the same time."""

    def __init__(self, peers: Sequence[Peer], namespace: str) -> None:
        running = sorted((peer for peer in peers if peer.runs), key=lambda peer: peer.node_name)
        self._running = running
        self._pods = [peer for peer in running if peer.namespace == namespace and not peer.is_host]
        self._hosts = {peer.node_name: peer for peer in running if peer.is_host}
        self._direct = [check for pair in itertools.permutations(self._pods, 2) for check in _to_pod(PODS, *pair)]
        self._from_hosts = [
            check for host in self._hosts.values() for pod in self._pods for check in _to_pod(PODS, host, pod)
        ]
        self._large = [
            replace(check, group=LARGE, attempt=Attempt("large", check.attempt.host, UDP_PORT), needs=(check,))
            for check in self._direct
        ]
        self._guarded = [check for pair in _ring(self._pods) for check in _to_pod(POLICY, *pair, GUARDED_PORT)]
        self._guarded = [
            replace(check, target=f"{check.target} before the policy", needs=self._between(check.client, check.server))
            for check in self._guarded
            if check.client is not check.server
        ]

    def _between(self, *ends: Peer | None) -> tuple[Check, ...]:
        """Return the checks that show that the pods of these peers' nodes reach each other."""
        nodes = {end.node_name for end in ends if end is not None}
        return tuple(
            check
            for check in self._direct
            if check.server is not None and {check.client.node_name, check.server.node_name} <= nodes
        )

    def pods(self) -> list[Check]:
        """Each pod and each node to each pod."""
        return [*self._direct, *self._from_hosts]

    def large_packets(self) -> list[Check]:
        """Each pod to each other."""
        return self._large

    def streams(self) -> list[Check]:
        """Each pod to each other."""
        return [
            replace(check, group=STREAM, attempt=Attempt("stream", check.attempt.host, TCP_PORT), needs=(check,))
            for check in self._large
        ]

    def services(self) -> list[Check]:
        """Cluster IPs, names and node ports, of a backend on the same node and on the next one."""
        checks: list[Check] = []
        for server, client in _ring(self._pods):
            needs = self._between(server, client)
            hosts = [self._hosts[name] for name in {server.node_name, client.node_name} & self._hosts.keys()]
            for source in dict.fromkeys((server, client, *hosts)):
                checks += _to_service(SERVICES, source, server, needs)
            checks.append(_name_of_service(DNS, client, server, self._between(*self._pods)))
            for source, entry in itertools.product((client, *hosts), dict.fromkeys((server, client))):
                checks += self._to_node_port(source, entry, server, needs)
        return checks

    def _to_node_port(self, client: Peer, entry: Peer, server: Peer, needs: tuple[Check, ...]) -> Iterator[Check]:
        assert server.service is not None
        port = server.service["spec"]["ports"][0]["nodePort"]
        families = set(map(family, server.cluster_ips)) & set(map(family, client.node_addresses))
        for host in (host for host in entry.node_addresses if family(host) in families):
            target = f"{server} through {entry.node_name}"
            yield Check(NODE_PORTS, client, Attempt("tcp", host, port), target, server, needs=needs)

    def egress(self, outside: Sequence[tuple[str, int]]) -> list[Check]:
        """Each pod to each server that the user has given."""
        return [
            Check(EGRESS, pod, Attempt("connect", *server), "the outside") for pod in self._pods for server in outside
        ]

    def before_policy(self) -> list[Check]:
        """The controls of `with_policy`."""
        return self._guarded

    def with_policy(self) -> tuple[list[Check], list[Check]]:
        """Return the port that closes, and then the one that stays open."""
        closed = [replace(check, target=str(check.server), is_closed=True, needs=(check,)) for check in self._guarded]
        still_open = [
            replace(check, attempt=Attempt("tcp", check.attempt.host, TCP_PORT), is_closed=False) for check in closed
        ]
        return closed, still_open

    def pods_of(self, namespace: str) -> list[Peer]:
        """Return the running pods of a tenant."""
        return [peer for peer in self._running if peer.namespace == namespace]

    def public_address(self, server: Peer, addresses: Sequence[str]) -> list[Check]:
        """Each node to a tenant's public address."""
        return [
            Check(PUBLIC, host, Attempt("tcp", public, TCP_PORT), f"the public address of {server}", server)
            for host, public in itertools.product(self._hosts.values(), addresses)
            if family(public) in map(family, host.node_addresses)
        ]

    def peering(self, first: str, second: str) -> list[Check]:
        """Each pod of two tenants to each of the other."""
        pairs = list(itertools.product(self.pods_of(first), self.pods_of(second)))
        ends = (*pairs, *((server, client) for client, server in pairs))
        return [replace(check, needs=self._between(*pair)) for pair in ends for check in _to_pod(PEERING, *pair)]

    def tenant(self, namespace: str, outside: Sequence[tuple[str, int]]) -> list[Check]:
        """A tenant's pods to its own pods and Services, and to the outside."""
        checks: list[Check] = []
        for client, server in _ring(self.pods_of(namespace)):
            needs = self._between(client, server)
            checks += (replace(check, needs=needs) for check in _to_pod(TENANTS, client, server))
            checks += _to_service(TENANTS, client, server, needs)
            checks.append(_name_of_service(TENANT_DNS, client, server, self._between(*self._pods)))
            checks += (Check(EGRESS, client, Attempt("connect", *host), "the outside") for host in outside)
        return checks

    def kubelets(self) -> list[Check]:
        """Controls for `boundary`: each node's own connection to its kubelet."""
        return [
            Check(BOUNDARY, host, Attempt("connect", host.node_addresses[0], _KUBELET_PORT), f"the kubelet of {name}")
            for name, host in self._hosts.items()
            if host.node_addresses
        ]

    def boundary(self, earlier: Sequence[Check], without_egress: str) -> list[Check]:
        """Repeat earlier connections from the pods of other networks. `without_egress` is a tenant's namespace."""
        to_pods = [check for check in earlier if check.group in (PODS, TENANTS) and check.attempt.kind == "tcp"]
        by_client = {check.client: check for check in reversed(to_pods)}
        clients = [peer for peer in self._running if not peer.is_host]
        checks = {}
        for control, client in itertools.product(earlier, clients):
            if self._is_foreign(client, control, without_egress):
                needs = (control, *filter(None, [by_client.get(client)]))
                checks[client, control.attempt] = replace(
                    control, group=BOUNDARY, client=client, is_closed=True, needs=needs
                )
        return list(checks.values())

    def _is_foreign(self, client: Peer, control: Check, without_egress: str) -> bool:
        """Return whether a client must not be able to repeat a connection, and is among the nodes that try."""
        if control.group == EGRESS:
            return client.namespace == without_egress
        if control.group == BOUNDARY:
            return client not in self._pods and client.node_name == control.client.node_name
        server = control.server
        if control.group not in (PODS, SERVICES, TENANTS) or control.attempt.kind != "tcp" or server is None:
            return False
        is_near = any({client.node_name, server.node_name} <= {a.node_name, b.node_name} for a, b in _ring(self._pods))
        return client.namespace != server.namespace and is_near
