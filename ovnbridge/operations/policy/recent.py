"""Reads the recent flows for `ovnbridge policy`, and checks whether a state still allows their connections."""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec

from ovnbridge.controller import ControllerState
from ovnbridge.model.address import host_family
from ovnbridge.model.flows.workload import lasting_labels
from ovnbridge.operations.flows.command import opened, require_records
from ovnbridge.operations.flows.connections import Seen
from ovnbridge.operations.flows.flow import Endpoint, Flow, FlowFilter
from ovnbridge.operations.flows.polling import why_none
from ovnbridge.operations.flows.reader import Scope, flows_file
from ovnbridge.operations.flows.text import shortcomings
from ovnbridge.operations.paths.reachability import End
from ovnbridge.operations.policy.check import Checker
from ovnbridge.operations.policy.endpoints import Target
from ovnbridge.operations.sources.files import InputError

_MOST_FLOWS: Final = 200_000
_PROTOCOLS: Final = ("tcp", "udp", "sctp", "icmp")


class Recent(msgspec.Struct, frozen=True):
    """Flows, and a message for each reason why some may be missing."""

    flows: tuple[Flow, ...] = ()
    warnings: tuple[str, ...] = ()


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add `--flows`."""
    about = "read the flows from the output of `ovnbridge flows --output json`, in place of the agents"
    parser.add_argument("--flows", type=Path, metavar="FILE", help=about)


def exist(values: argparse.Namespace, state: ControllerState) -> bool:
    """Return whether a command's inputs include flow records."""
    archived = values.from_dir is None or flows_file(values.from_dir).is_file()
    return values.flows is not None or (archived and why_none(state.world) is None)


async def read(values: argparse.Namespace) -> Recent:
    """Return the flows with an end in `--namespace`. Raises InputError, also if no node records flows."""
    wanted = FlowFilter(namespace=values.namespace)
    if values.flows is not None:
        return Recent(tuple(filter(wanted.matches, _lines(values.flows))))
    async with opened(values, Scope(only=wanted, backlog=_MOST_FLOWS, keep=_MOST_FLOWS)) as reader:
        page = await reader.read(0, wanted, _MOST_FLOWS)
    require_records(page)
    omitted = [f"{page.omitted} older records were not read"] if page.omitted else []
    return Recent(page.flows, (*shortcomings(page.nodes), *omitted))


def _lines(path: Path) -> Iterator[Flow]:
    try:
        with path.open("rb") as file:
            for number, line in enumerate(file, 1):
                if line.strip():
                    yield _flow(line, f"{path}, line {number}")
    except OSError as error:
        raise InputError(f"{path}: {error.strerror}") from error


def _flow(line: bytes, place: str) -> Flow:
    try:
        flow = Flow.from_json(line)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise InputError(f"{place}: {error}; write the file with `ovnbridge flows --output json`") from error
    families = {host_family(end.address) for end in (flow.source, flow.destination)}
    if families not in ({4}, {6}) or flow.time.tzinfo is None or not 0 <= flow.destination.port <= 65535:
        raise InputError(f"{place}: a flow needs two addresses of one family, a valid port, and a time with a zone")
    return flow


class Replay:
    """Checks recorded connections in one state. A pod that is gone is replaced by one with the same labels."""

    def __init__(self, state: ControllerState) -> None:
        self.checker = Checker(state)
        self._alike: dict[tuple[str, frozenset[tuple[str, str]]], End] = {}
        for key, end in self.checker.topology.pods.items():
            pod = state.world.get("Pod", key)
            assert pod is not None
            self._alike.setdefault((pod.metadata.namespace, frozenset(lasting_labels(pod).items())), end)

    def allows(self, seen: Seen) -> bool | None:
        """Return whether the state allows a connection, or None if it cannot be checked. Raises InputError."""
        source, target = self._end(seen.source), self._end(seen.destination)
        if source is None or target is None or seen.protocol not in _PROTOCOLS:
            return None
        if source.port and target.port and source.port != target.port:
            paths = self.checker.paths(source, Target(target, seen.protocol, seen.destination.port))
            return all(path.arrives for path in paths)
        # The record does not say how a packet came into OVN or left it, so only the pod's ACLs are evaluated.
        return self.checker.topology.reach.verdict(source, target, seen.protocol, seen.destination.port).allowed

    def _end(self, recorded: Endpoint) -> End | None:
        if not recorded.pod:
            return End(recorded.address, (recorded.address,))
        found = self.checker.topology.pods.get(f"{recorded.namespace}/{recorded.pod}")
        found = found or self._alike.get((recorded.namespace, frozenset(recorded.labels.items())))
        own = found.address(host_family(recorded.address) or 4) if found is not None else ""
        return msgspec.structs.replace(found, addresses=(own,)) if found is not None and own else None
