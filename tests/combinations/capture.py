"""Finds private source addresses in the packets that the physical gateway receives."""

from __future__ import annotations

import contextlib
import socket
import struct
from ipaddress import ip_address
from typing import NamedTuple

from ovnbridge.node.linux.netns import entered
from tests.combinations import addresses

_ALL_PROTOCOLS = 3
_IPV4, _IPV6 = 0x0800, 0x86DD
_SO_RCVBUFFORCE = 33


class Packet(NamedTuple):
    network: str
    source: object
    destination: object
    summary: str


@contextlib.contextmanager
def private_packets(testbed):
    """Yield a list. After the block, it has the packets with a private source address."""
    packets = []
    with contextlib.ExitStack() as stack:
        taps = {}
        for network in ("underlay", *addresses.PHYSICAL_NETWORKS):
            with entered(testbed.namespaces["fabric"]):
                tap = stack.enter_context(socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK))
            tap.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, 32 << 20)
            tap.bind((network, _ALL_PROTOCOLS))
            taps[network] = tap
        yield packets
        for network, tap in taps.items():
            packets += (packet for packet in _received(network, tap) if addresses.is_private(packet.source))


def _received(network, tap):
    while True:
        try:
            data, (_, ether_type, packet_type, *_) = tap.recvfrom(64)
        except BlockingIOError:
            return
        if packet_type != socket.PACKET_HOST:
            continue
        if ether_type == _IPV4:
            yield _packet(network, data[12:16], data[16:20], protocol=data[9], payload=data[20:])
        elif ether_type == _IPV6:
            yield _packet(network, data[8:24], data[24:40], protocol=data[6], payload=data[40:])


def _packet(network, source, destination, protocol, payload):
    summary = _summary(protocol, payload)
    return Packet(network, ip_address(source), ip_address(destination), summary)


def _summary(protocol, payload):
    if protocol not in (socket.IPPROTO_TCP, socket.IPPROTO_UDP):
        return f"ICMP type {payload[0]}"
    source_port, destination_port = struct.unpack_from("!HH", payload)
    name = "UDP" if protocol == socket.IPPROTO_UDP else f"TCP flags {payload[13]:#04x}"
    return f"{name} from port {source_port} to {destination_port}"
