"""Reads the recent flows for `ovnbridge policy`, and checks whether a state still allows their connections."""

from __future__ import annotations

import argparse
from collections.abc import Callable
from typing import Final

import msgspec

from ovnbridge.compile.options import service_cidrs
from ovnbridge.controller import ControllerState
from ovnbridge.engine.reader import Reader
from ovnbridge.engine.world import World
from ovnbridge.former import former_names
from ovnbridge.model import address
from ovnbridge.model.address import host_family
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.flows.flow import Endpoint, Flow
from ovnbridge.model.flows.traffic import is_gateway_check
from ovnbridge.model.flows.workload import lasting_labels, workload_of
from ovnbridge.operations.flows.coverage import statements
from ovnbridge.operations.flows.filters import parse_filter
from ovnbridge.operations.flows.flow import FlowFilter
from ovnbridge.operations.flows.polling import why_none
from ovnbridge.operations.flows.reader import Scope, flows_file
from ovnbridge.operations.flows.source import (
    add_option,
    open_source,
    require_recording,
)
from ovnbridge.operations.flows.tally import ANYWHERE, Seen
from ovnbridge.operations.paths.reachability import End
from ovnbridge.operations.policy.check import Checker
from ovnbridge.operations.policy.endpoints import Target

_MAX_FLOWS: Final = 200_000
_PROTOCOLS: Final = ("tcp", "udp", "sctp", "icmp")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add `--flows`, `--since` and `--until`."""
    add_option(parser)
    about = "use only flows from this time on: an age such as 7d, or a time in UTC unless it has a zone"
    parser.add_argument("--since", default="", metavar="TIME", help=about)
    parser.add_argument("--until", default="", metavar="TIME", help="use only flows up to this time")


def exist(values: argparse.Namespace, state: ControllerState) -> bool:
    """Return whether a command's inputs include flow records."""
    archived = values.from_dir is None or flows_file(values.from_dir).is_file()
    return values.flows is not None or (archived and why_none(state.world) is None)


def _wanted(values: argparse.Namespace) -> FlowFilter:
    """Return the filter of the application's traffic that the options select. Raises InputError."""
    filter_flags = {name: getattr(values, name, "") for name in ("namespace", "since", "until")}
    return parse_filter(filter_flags, "--")


async def read_into(take: Callable[[Flow], None], values: argparse.Namespace, world: World) -> list[str]:
    """Pass on the wanted flows one by one. Return the period that they cover, and why some may be missing."""
    wanted = _wanted(values)
    scope = Scope(only=wanted, backlog=_MAX_FLOWS, keep=_MAX_FLOWS)
    async with open_source(values, scope, world) as source:
        extent = await source.read_new(take, wanted)
    if not source.is_export:
        require_recording(extent.nodes)
    return [*statements(extent.nodes, wanted), *extent.warnings]


class Replay:
    """Checks recorded connections in one state. A pod with the same labels or workload replaces one that is gone."""

    def __init__(self, state: ControllerState) -> None:
        self.checker = Checker(state)
        self._alike: dict[tuple[str, frozenset[tuple[str, str]]], End] = {}
        self._of_workload: dict[tuple[str, str], End] = {}
        for key, end in self.checker.topology.pods.items():
            pod = state.world.get("Pod", key)
            assert pod is not None
            pod_labels = frozenset(lasting_labels(pod).items())
            self._alike.setdefault((pod.metadata.namespace, pod_labels), end)
            self._of_workload.setdefault((pod.metadata.namespace, workload_of(pod)[1]), end)

    def allows(self, seen: Seen) -> bool | None:
        """Return whether the state allows a connection, or None if it cannot be checked. Raises InputError."""
        if is_exempt(self.checker.topology.reader, seen):
            return True
        source = self._end(seen.source)
        target = self._end(seen.destination)
        if source is None or target is None or seen.protocol not in _PROTOCOLS:
            return None
        if source.port and target.port and source.port != target.port:
            paths = self.checker.paths(source, Target(target, seen.protocol, seen.destination.port))
            return all(path.arrives for path in paths)
        # The record does not say how a packet came into OVN or left it, so only the pod's ACLs are evaluated.
        return self.checker.topology.reach.verdict(source, target, seen.protocol, seen.destination.port).allowed

    def _end(self, recorded: Endpoint) -> End | None:
        if recorded.address in ANYWHERE:
            return None
        if not recorded.pod:
            return End(recorded.address, (recorded.address,))
        pod = (
            self.checker.topology.pods.get(f"{recorded.namespace}/{recorded.pod}")
            or self._alike.get((recorded.namespace, frozenset(recorded.labels.items())))
            or self._of_workload.get((recorded.namespace, recorded.workload))
        )
        if pod is None:
            return None
        host = pod.address(host_family(recorded.address) or 4)
        return msgspec.structs.replace(pod, addresses=(host,)) if host else None


def is_exempt(reader: Reader, seen: Seen) -> bool:
    """Return whether a connection is a pod's own through a Service, or a gateway check in a record without a class."""
    source = seen.source
    destination = seen.destination
    if _is_hairpin_source(reader, source):
        return True
    subnet = reader.get(Subnet, destination.subnet or source.subnet)
    gateways = subnet.spec.gateway.split(",") if subnet is not None else []
    return is_gateway_check(seen.protocol, source.address, destination.address, gateways)


def _is_hairpin_source(reader: Reader, source: Endpoint) -> bool:
    """A deleted Service has no name in the record, so an address in the range of cluster IPs counts too."""
    if source.subnet or source.workload:
        return False
    if source.services:
        return True
    if not any(address.contains(cidr, source.address) for cidr in reader.query(service_cidrs)):
        return False
    cidr_blocks = (subnet.spec.cidr_block for subnet in reader.all(Subnet))
    return not any(address.valid_and_contains(block, source.address) for block in cidr_blocks)


former_names(__name__, Recent="ovnbridge.compat.unused:Recent", read="ovnbridge.compat.unused:read_recent")
