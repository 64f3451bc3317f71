"""What hosts and pods learn about their neighbours' MAC addresses."""

from __future__ import annotations

import asyncio
import contextlib
import json
import socket
import struct
from collections import defaultdict
from ipaddress import ip_address

from ovnbridge_lab.processes import run

from ovnbridge.node.linux.netns import entered
from tests.combinations import addresses
from tests.combinations.model import Attachment, Eip, Pod, Subnet
from tests.combinations.violations import Symptom, Violation

_ARP = struct.Struct("!HHBBH6s4s6s4s")
_ETHER_TYPE_ARP = 0x0806
_REQUEST, _REPLY = 1, 2
_SECONDS = 0.5


async def known_mac_addresses(namespace_paths):
    """Return the entries of these network namespaces' neighbour tables, by IP address."""
    tables = [run("nsenter", f"--net={path}", "ip", "-json", "neighbour") for path in namespace_paths]
    entries = [entry for table in await asyncio.gather(*tables) for entry in json.loads(table)]
    return {entry["dst"]: entry["lladdr"] for entry in entries if "lladdr" in entry}


async def check_answers(testbed, cluster):
    """Ask for each IPv4 address of the cluster on the physical networks. At most one MAC address may answer."""
    violations = []
    for subnet in cluster.all(Subnet, underlay=True):
        holders = {cluster.address_of(pod, 4): pod for pod in cluster.all(Pod, subnet=subnet.name)}
        holders |= {cluster.address_of(eip, 4): eip for eip in cluster.all(Eip)}
        holders |= {addresses.EXTERNAL.host(port.number, 4): port for port in cluster.all(Attachment)}
        asked = [address for address in holders if address in subnet.block]
        for address, answers in (await _answers(testbed, subnet, asked)).items():
            if len(answers) > 1 and address in holders:
                detail = f"{address} on the network {subnet.name}: {', '.join(sorted(answers))}"
                violations.append(Violation(Symptom.AMBIGUOUS_NEIGHBOUR, type(holders[address]).__name__, detail))
    return violations


async def _answers(testbed, subnet, asked):
    with entered(testbed.namespaces[f"host-{subnet.name}"]):
        tap = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    answers = defaultdict(set)
    with tap, contextlib.suppress(BlockingIOError):
        tap.bind(("eth0", _ETHER_TYPE_ARP))
        sender = (tap.getsockname()[4], subnet.block.host(addresses.PHYSICAL_HOST, 4).packed)
        for address in asked:
            request = _ARP.pack(1, 0x0800, 6, 4, _REQUEST, *sender, bytes(6), address.packed)
            tap.sendto(request, ("eth0", _ETHER_TYPE_ARP, 0, 0, b"\xff" * 6))
        await asyncio.sleep(_SECONDS if asked else 0)
        while True:
            *_, operation, mac_address, address, _, _ = _ARP.unpack_from(tap.recv(100))
            if operation == _REPLY:
                answers[ip_address(address)].add(mac_address.hex(":"))
    return answers
