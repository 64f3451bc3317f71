"""Runs `ovn-trace` for one packet, and parses its output into hops."""

from __future__ import annotations

import asyncio
import re
import subprocess
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final

import msgspec

from ovnbridge.model import address
from ovnbridge.operations.sources.files import InputError
from ovnbridge.operations.sources.servers import Servers, ThroughPods
from ovnbridge.ovsdb.transport import TlsFiles

BROADCAST: Final = "ff:ff:ff:ff:ff:ff"
_SECONDS: Final = 60.0
_LOOKUPS: Final = 16
"""The number of conntrack lookups whose state is specified. ovn-trace treats later ones as established."""
_HEAD: Final = re.compile(r'(ingress|egress)\(dp="([^"]+)", inport="([^"]+)"(?:, outport="([^"]+)")?\)')
_STAGE: Final = re.compile(r"\s*\d+\. (\w+)(?: \([^)]*\))?: (.*), priority (\d+), uuid (\w+)")
_OUTPUT: Final = re.compile(r'/\* output to "([^"]+)", type "([^"]*)" \*/')


class Step(msgspec.Struct, frozen=True):
    """A logical flow that matched: its stage in OVN, its match and priority, and its actions."""

    stage: str
    match: str
    priority: int
    actions: str
    port: str = ""
    """The port whose pipeline has the flow: the input port for ingress, and the output port for egress."""


class Hop(msgspec.Struct, frozen=True):
    """The passage of a packet through one switch or router."""

    datapath: str
    inport: str
    steps: tuple[Step, ...]
    outputs: tuple[tuple[str, str], ...]
    """The name and type of each output port."""

    @property
    def dropped(self) -> bool:
        """Whether the packet was dropped here."""
        return not self.outputs


class Packet(msgspec.Struct, frozen=True, kw_only=True):
    """A packet that enters at a switch port. With `reply` it is an ARP reply, a SYN-ACK or an echo reply."""

    switch: str
    port: str
    source_mac: str
    source: str
    target_mac: str
    target: str
    protocol: str
    target_port: int = 0
    source_port: int = 30000
    reply: bool = False
    ttl: int = 64

    def flow(self) -> str:
        """Format the packet as an OVN microflow."""
        version = address.host_family(self.target)
        port = msgspec.json.encode(self.port).decode()
        start = f"inport == {port} && eth.src == {self.source_mac} && eth.dst == {self.target_mac}"
        if self.protocol == "arp":
            sender = f"arp.op == {2 if self.reply else 1} && arp.sha == {self.source_mac} && arp.spa == {self.source}"
            receiver = f"arp.tpa == {self.target}" + (f" && arp.tha == {self.target_mac}" if self.reply else "")
            return f"{start} && {sender} && {receiver}"
        if self.protocol == "icmp":
            kind = f"icmp{version}.type == {((8, 0) if version == 4 else (128, 129))[self.reply]}"
        else:
            kind = f"{self.protocol}.src == {self.source_port} && {self.protocol}.dst == {self.target_port}"
        if self.protocol == "tcp":
            kind += f" && tcp.flags == {18 if self.reply else 2}"
        ends = f"ip{version}.src == {self.source} && ip{version}.dst == {self.target}"
        return f"{start} && ip.ttl == {self.ttl} && {ends} && {kind}"

    def openflow(self) -> str:
        """Format the packet for `ovs-appctl ofproto/trace`, without its `in_port`."""
        frame = f"dl_src={self.source_mac},dl_dst={self.target_mac}"
        if self.protocol == "arp":
            fields = f"arp_op={2 if self.reply else 1},arp_sha={self.source_mac},arp_spa={self.source}"
            target_mac = f",arp_tha={self.target_mac}" if self.reply else ""
            return f"arp,{frame},{fields},arp_tpa={self.target}{target_mac}"
        if address.host_family(self.target) == 6:
            protocol = f"{self.protocol}6"
            ends = f"ipv6_src={self.source},ipv6_dst={self.target}"
            echo_request = "icmpv6_type=128"
        else:
            protocol = self.protocol
            ends = f"nw_src={self.source},nw_dst={self.target}"
            echo_request = "icmp_type=8"
        if self.protocol == "icmp":
            rest = echo_request
        else:
            rest = f"{self.protocol}_src={self.source_port},{self.protocol}_dst={self.target_port}"
        return f"{protocol},{frame},{ends},nw_ttl={self.ttl},{rest}"


def read(text: str) -> list[Hop]:
    """Parse the output of `ovn-trace --detailed`. The ingress and egress pipelines of one datapath form one hop."""
    hops: list[Hop] = []
    for head, body in _sections(text):
        direction, datapath, inport, outport = head.groups()
        steps = tuple(msgspec.structs.replace(step, port=outport or inport) for step in _steps(body))
        outputs = tuple(_OUTPUT.findall(body))
        # After a flood to a router's port, the switch's remaining ports follow the router's hop.
        at = next(
            (
                index
                for index in reversed(range(len(hops)))
                if (hops[index].datapath, hops[index].inport) == (datapath, inport)
            ),
            None,
        )
        if direction == "egress" and at is not None:
            hops[at] = Hop(datapath, inport, hops[at].steps + steps, hops[at].outputs + outputs)
        else:
            hops.append(Hop(datapath, inport, steps, outputs))
    return hops


def _sections(text: str) -> Iterator[tuple[re.Match[str], str]]:
    heads = list(_HEAD.finditer(text))
    for number, head in enumerate(heads):
        end = heads[number + 1].start() if number + 1 < len(heads) else len(text)
        yield head, text[head.end() : end]


def _steps(body: str) -> Iterator[Step]:
    stages = list(_STAGE.finditer(body))
    for number, stage in enumerate(stages):
        end = stages[number + 1].start() if number + 1 < len(stages) else len(body)
        actions = " ".join(body[stage.end() : end].split())
        yield Step(stage[1], stage[2], int(stage[3]), actions)


def _command(packet: Packet, remote: str, tls: Sequence[str]) -> tuple[str, ...]:
    states = ["--ct=est,rpl" if packet.reply else "--ct=new"] * _LOOKUPS
    return "ovn-trace", f"--db={remote}", *tls, "--no-leader-only", *states, packet.switch, packet.flow()


def runner(servers: Servers) -> Callable[[Packet], str]:
    """Return a function that runs ovn-trace, here or in a pod, and blocks. It raises InputError."""

    def in_pod(packet: Packet) -> str:
        assert isinstance(servers, ThroughPods)
        with ThreadPoolExecutor(1) as thread:  # The caller's thread may have an event loop.
            output = thread.submit(asyncio.run, servers.output(servers.sb, partial(_command, packet)))
            return output.result().decode(errors="replace")

    return in_pod if isinstance(servers, ThroughPods) else partial(run, servers.sb, servers.tls or TlsFiles("", "", ""))


def run(remotes: Iterable[str], tls: TlsFiles, packet: Packet) -> str:
    """Run ovn-trace and return its output. Raises InputError."""
    remote = ",".join(remotes)
    if not remote:
        raise InputError("no OVN SB remotes: give --sb or set OVN_SB_ADDR")
    try:
        command = _command(packet, remote, tls.arguments(remote))
        done = subprocess.run(command, capture_output=True, timeout=_SECONDS, check=False)
    except FileNotFoundError as error:
        raise InputError("ovn-trace is not installed here: leave out --nb and --sb, or use kubectl ko trace") from error
    except subprocess.TimeoutExpired:
        raise InputError(f"ovn-trace got no answer from OVN SB in {_SECONDS:g} s: kubectl ko sb status") from None
    if done.returncode:
        raise InputError(f"ovn-trace: {done.stderr.decode(errors='replace').strip()}")
    return done.stdout.decode(errors="replace")


async def ask(remotes: Iterable[str], tls: TlsFiles, packet: Packet) -> str:
    """Call `run` in a thread."""
    return await asyncio.to_thread(run, remotes, tls, packet)
