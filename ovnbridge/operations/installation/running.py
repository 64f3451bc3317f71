"""A running cluster as the checks before an upgrade or a migration see it: typed objects, and this release's units."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, TypeVar, cast

import msgspec

from ovnbridge.controller import ControllerState
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.reader import Reader
from ovnbridge.model.cluster_access import counts_only_in_vpc
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import annotation
from ovnbridge.node.compile.host_port_rights import LISTENERS
from ovnbridge.node.compile.options import OPTIONS, options
from ovnbridge.operations.installation import preview
from ovnbridge.operations.installation.cluster import Json
from ovnbridge.operations.paths import node_rows
from ovnbridge.operations.paths.topology import Topology
from ovnbridge.ovsdb.log import WireTables

T = TypeVar("T")


@dataclass
class Running:
    """The cluster's objects by kind, the flags of its controller and its agents, and what was read on its nodes."""

    objects: Mapping[str, list[Json]]
    flags: Mapping[str, str] = field(default_factory=dict)
    state: ControllerState | None = None
    """This release's controller after a dry run. Without it, the first question for a unit starts one."""
    northbound: WireTables = field(default_factory=dict)
    switch_settings: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    routed_cidrs: frozenset[str] = frozenset()
    """The destinations of the routes with a next hop in the nodes' main tables, apart from those through `ovn0`."""
    listeners: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """By node, the ports of its processes, such as `TCP/22`."""
    database_clients: Sequence[str] = ()
    """The hosts outside the cluster that use OVN's ports without a grant."""
    database_grant: str = ""
    _answers: dict[Callable[[Running], Any], Any] = field(default_factory=dict, kw_only=True)
    _typed: dict[type, dict[str, Any]] = field(default_factory=dict)

    def all(self, kind: type[T]) -> list[T]:
        """Return the objects of a kind, as they are stored. The dry run reports those that cannot be decoded."""
        return list(self._by_key(kind).values())

    def get(self, kind: type[T], key: str) -> T | None:
        """Return one of them."""
        return self._by_key(kind).get(key)

    def memo(self, question: Callable[[Running], T]) -> T:
        """Return the result of a function of the cluster, which runs only once."""
        if question not in self._answers:
            self._answers[question] = question(self)
        return cast(T, self._answers[question])

    def _by_key(self, kind: type[T]) -> dict[str, T]:
        if kind not in self._typed:
            self._typed[kind] = {}
            for manifest in self.objects.get(kind.__name__, ()):
                with suppress(msgspec.ValidationError):
                    decoded: Any = convert(manifest, kind)
                    self._typed[kind][decoded.metadata.key] = decoded
        return self._typed[kind]

    @cached_property
    def _topology(self) -> Topology:
        if self.state is None:
            flags = [f"--{name}={value}" for name, value in self.flags.items()]
            with ThreadPoolExecutor(1) as thread:  # The caller's thread may have an event loop.
                self.state = thread.submit(asyncio.run, preview.without_databases(self.objects, flags)).result()
        return Topology(self.state)

    @property
    def controller(self) -> Reader:
        """Answers the queries of the new controller."""
        return self._topology.reader

    def agent(self, node: str = "", pods: Iterable[Pod] = ()) -> Reader:
        """Answers the queries of a node's new agent. Without a name, only those that are the same on all nodes."""
        world = node_rows.world_of(self._topology, node if node in self._topology.nodes else "")
        for pod in pods:  # The dry run may have taken a pod's port.
            world.put("Pod", pod.metadata.key, world.get("Pod", pod.metadata.key) or pod)
        for port in self.listeners.get(node, ()):
            world.put(LISTENERS, port, True)
        relay = int(self.flags.get("enable-tproxy") == "true")
        usual = options(Reader(Engine(world, ())))
        world.put(OPTIONS, "", msgspec.structs.replace(usual, probe_relay=relay))
        return Reader(Engine(world, ()))

    def with_agents(self, pods: Iterable[Pod]) -> Iterator[tuple[Pod, Reader]]:
        """Yield each pod with the agent of its node."""
        by_node: dict[str, list[Pod]] = {}
        for pod in pods:
            by_node.setdefault(pod.spec.node_name, []).append(pod)
        for node, local in by_node.items():
            agent = self.agent(node, local)
            yield from ((pod, agent) for pod in local)

    def subnet_of(self, pod: Pod) -> Subnet | None:
        """Return the Subnet of a pod's first interface."""
        return self.get(Subnet, pod.metadata.annotation(annotation("logical_switch")))

    def is_private(self, subnet: Subnet | None) -> bool:
        """Return whether a Subnet is in a custom VPC, and nodes have no route to it."""
        return subnet is not None and counts_only_in_vpc(subnet, self.flags.get("cluster-router", "ovn-cluster"))

    @cached_property
    def private_pods(self) -> list[Pod]:
        return [pod for pod in self.all(Pod) if self.is_private(self.subnet_of(pod))]
