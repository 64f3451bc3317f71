"""`ovnbridge trace`: shows the path of a packet, hop by hop.

It takes the arguments of Kube-OVN's `kubectl ko trace`.
"""

from __future__ import annotations

import argparse
import re
from collections.abc import Callable, Iterator, Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from ovnbridge.controller import ControllerState
from ovnbridge.model import typed_ports
from ovnbridge.model.address import host_family
from ovnbridge.model.numbers import is_whole, port_in
from ovnbridge.operations import loading
from ovnbridge.operations.dry_run import dry_run
from ovnbridge.operations.paths.path import Path, Verdict, path_lines, verdict_line
from ovnbridge.operations.paths.reachability import End
from ovnbridge.operations.paths.walk import Walker
from ovnbridge.operations.sources.files import InputError
from ovnbridge.operations.tracing import ovn_trace
from ovnbridge.operations.tracing.endpoints import first_flow, first_port, host_at, receiver, sender
from ovnbridge.operations.tracing.ovn_trace import Packet
from ovnbridge.operations.tracing.trace import Tracer
from ovnbridge.output import NEGATIVE, Result, Runner
from ovnbridge.roles.controller_flags import compile_options
from ovnbridge.summaries import SUMMARIES

FORMS: Final = "[MAC] [icmp | tcp PORT | udp PORT | sctp PORT | arp [request | reply]]"
_MAC: Final = re.compile(r"[0-9a-f]{1,2}(:[0-9a-f]{1,2}){5}")


class Request(msgspec.Struct, frozen=True):
    """The packet to trace. `mac` is the destination MAC, or "" to use the next hop's."""

    source: str
    target: str
    mac: str = ""
    protocol: str = "icmp"
    port: int = 0
    reply: bool = False


class Injection(msgspec.Struct, frozen=True):
    """Where the packet enters Open vSwitch: the node, the `iface-id` of the interface, and the flow to trace there."""

    node: str
    port: str
    flow: str


class Report(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The result of `trace`. There is one path for each backend of a Service; failing paths come first."""

    source: str
    target: str
    arrives: bool
    verdict: Verdict
    paths: tuple[Path, ...]
    limits: tuple[str, ...]
    ovn_trace: tuple[str, ...] | None = None
    openflow: Injection | None = None


def add_command(subparsers: argparse._SubParsersAction[argparse.ArgumentParser], runner: Runner) -> None:
    """Add `trace`."""
    parser = subparsers.add_parser("trace", help=SUMMARIES["trace"])
    add_arguments(parser)
    loading.add_namespace(parser, of_objects=True)
    loading.add_options(parser)
    parser.set_defaults(run=runner(_run), takes_rest=True)


async def _run(values: argparse.Namespace) -> Result[Report]:
    if values.from_dir is not None:
        raise InputError("trace needs a running OVN SB; use `ovnbridge policy` for files")
    request = parse(values.source, values.target, values.words)
    state, _, settings = await loading.read_state(values)
    await dry_run(state, compile_options(settings))
    loading.remark_on_failures(state)
    source, target = (
        text if host_family(text) else loading.qualified(values, state.world, text, "Pod", "Service")
        for text in (request.source, request.target)
    )
    run = ovn_trace.runner(loading.servers_of(values, settings))
    request = replace(request, source=source, target=target)
    return trace(state, request, run, texts=values.ovn_trace, openflow=values.openflow)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of `trace` that describe the packet and the output."""
    parser.add_argument("source", metavar="FROM", help="[NAMESPACE/]POD or node//NODE")
    parser.add_argument("target", metavar="TO", help="as FROM, or an address, or [NAMESPACE/]SERVICE")
    parser.add_argument("words", nargs="*", metavar="PACKET", help=f"{FORMS}; also tcp/80 or 80; icmp if not given")
    parser.add_argument("--ovn-trace", action="store_true", help="also print the output of ovn-trace")
    parser.add_argument(
        "--openflow", action="store_true", help="also print the node, port and flow for `ovs-appctl ofproto/trace`"
    )


def parse(source: str, target: str, words: Sequence[str]) -> Request:
    """Parse the positional arguments. Raises InputError."""
    rest = [word.lower() for word in words if word]
    mac = ""
    if rest and _MAC.fullmatch(rest[0]):
        mac = ":".join(part.zfill(2) for part in rest.pop(0).split(":"))
    protocol, port = typed_ports.split(" ".join(rest))
    if protocol in typed_ports.PROTOCOLS or (not protocol and is_whole(port)):
        rest = [protocol or "tcp", port]
    match rest:
        case [] | ["icmp"]:
            return Request(source, target, mac)
        case ["tcp" | "udp" | "sctp" as protocol]:
            raise InputError(f"{protocol} needs a port, as in `{protocol} 80`")
        case ["tcp" | "udp" | "sctp" as protocol, port]:
            if not port_in(port):
                raise InputError(f"{port}: a port is a number from 1 to 65535")
            return Request(source, target, mac, protocol, int(port))
        case ["arp"] | ["arp", "request"]:
            return Request(source, target, mac, "arp")
        case ["arp", "reply"]:
            if not mac:
                raise InputError(f"an ARP reply needs the MAC address of its receiver: {target} MAC arp reply")
            return Request(source, target, mac, "arp", reply=True)
    raise InputError(f"{' '.join(words)}: expected {FORMS} after FROM and TO")


def trace(
    state: ControllerState,
    request: Request,
    run: Callable[[Packet], str],
    *,
    texts: bool = False,
    openflow: bool = False,
) -> Result[Report]:
    """Trace a packet. `run` returns the output of ovn-trace. Raises InputError."""
    tracer = Tracer(state, run, request.mac)
    topology = tracer.topology
    is_frame = bool(request.mac) or request.protocol == "arp"
    outside = None if is_frame else host_at(request.source)
    source = outside or sender(topology, request.source)
    target = receiver(topology, request.target, request.protocol, request.port)
    name = f"pod {source.name}" if source.port else f"node {source.node}"
    if outside is not None:
        name = f"outside host {outside.name}"
    elif not source.port and is_frame:
        # Inject the frame on ovn0, regardless of the node's routes.
        entry = first_port(topology, source)
        source_addresses = entry.addresses if request.protocol == "arp" else source.addresses
        source = End(source.name, source_addresses, entry.name)
    flow = replace(first_flow(source, target, request.protocol, request.port), reply=request.reply)
    if request.protocol == "arp":
        paths = [tracer.arp(first_port(topology, source), flow)]
    else:
        walker = Walker(topology, tracer, tracer.eip_entry)
        paths = sorted(walker.paths(source, target, flow), key=lambda path: path.arrives)
    limits = [limit for path in paths for limit in path.limits]
    report = Report(
        source=name,
        target=target.name,
        arrives=paths[0].arrives,
        verdict=paths[0].verdict,
        paths=tuple(paths),
        limits=tuple(dict.fromkeys((*limits, *tracer.limits))),
        ovn_trace=tuple(tracer.texts) if texts else None,
        openflow=_injection(tracer) if openflow else None,
    )
    return Result(report, lines, 0 if report.arrives else NEGATIVE)


def _injection(tracer: Tracer) -> Injection | None:
    if not tracer.packets:
        return None
    port = tracer.topology.ports[tracer.packets[0].port]
    if not port.node:
        return None
    return Injection(port.node, port.name, tracer.packets[0].openflow())


def lines(report: Report) -> Iterator[str]:
    """Yield the verdict and hops of the first path, then the verdicts of the others."""
    first, *others = report.paths
    yield from path_lines(report.source, first)
    if others:
        reached = sum(path.arrives for path in report.paths)
        yield f"{reached} of {len(report.paths)} backends can be reached; the others:"
        yield from (f"  {verdict_line(path)}" for path in others)
    yield from (f"note: {limit}" for limit in report.limits)
    if report.ovn_trace:  # Scripts read the last line. The other runs, such as that of the reply, are in the JSON.
        yield from ("", *report.ovn_trace[0].splitlines())
    if report.openflow is not None:
        yield f"openflow {report.openflow.node} {report.openflow.port} {report.openflow.flow}"
