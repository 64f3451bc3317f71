"""The traffic with which one tenant can harm the others on its node, and what those need meanwhile."""

from __future__ import annotations

import contextlib
import ipaddress
import selectors
import socket
import struct
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final

from ovnbridge.node.linux import packets
from ovnbridge_lab.dataplane.places import Place
from ovnbridge_lab.dataplane.site import CLUSTER_IPS, OUTSIDE, Site, service_port

DHCP_REQUESTS: Final = 15
BURST_PACKETS: Final = 3000
_ETH_P_ALL: Final = 3
_BROADCAST: Final = bytes.fromhex("ffffffffffff")
_DHCP_DISCOVER: Final = bytes.fromhex("63825363350101ff")
_DHCP_ANSWER_PORTS: Final = struct.pack("!HH", 67, 68)


class Connections(contextlib.ExitStack):
    """Holds TCP sockets, and resets their connections at the end."""

    def _socket(self, place: Place) -> socket.socket:
        made = self.enter_context(place.socket())
        made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        made.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        return made

    def listen(self, place: Place, port: int) -> None:
        """Let the kernel complete connections to a port."""
        listener = self._socket(place)
        listener.bind(("", port))
        listener.listen(4096)

    def open(self, place: Place, target: tuple[str, int], source_ports: Iterable[int], seconds: float) -> int:
        """Connect at once from each source port, where 0 is any. Keep those that succeed in time, and count them."""
        with selectors.DefaultSelector() as waiting:
            for port in source_ports:
                client = self._socket(place)
                client.setblocking(False)
                if port:
                    client.bind(("", port))
                client.connect_ex(target)
                waiting.register(client, selectors.EVENT_WRITE, client)
            established = 0
            deadline = time.monotonic() + seconds
            while waiting.get_map() and (ready := waiting.select(deadline - time.monotonic())):
                for key, _ in ready:
                    waiting.unregister(key.data)
                    established += not key.data.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
            for key in waiting.get_map().values():
                key.data.close()
        return established


class Sender:
    """Builds and sends frames with a pod's own addresses."""

    def __init__(self, site: Site, pod: str) -> None:
        self._address = site.address(pod)
        self._subnet = ipaddress.ip_interface(f"{self._address}/24").network
        self.gateway = str(self._subnet[1])
        neighbour = site[pod].shell(f"ping -qc1 -w9 {self.gateway} >&2; ip neighbour show {self.gateway}")
        self._router = packets.mac_bytes(neighbour.split()[4])
        self.socket = site[pod].socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(_ETH_P_ALL))
        self.socket.bind(("eth0", _ETH_P_ALL))
        self._mac: bytes = self.socket.getsockname()[4]

    def unused_address(self, number: int) -> str:
        """Return an address of the pod's subnet that no pod has."""
        return str(self._subnet[100 + number % 150])

    def _frame(self, source: str, target: str, protocol: int, payload: bytes, ttl: int = 64) -> bytes:
        ends = socket.inet_aton(source) + socket.inet_aton(target)

        def header(checksum: int) -> bytes:
            return struct.pack("!BxH4xBBH", 0x45, 20 + len(payload), ttl, protocol, checksum) + ends

        next_hop = _BROADCAST if target == "255.255.255.255" else self._router
        return next_hop + self._mac + b"\x08\x00" + header(packets.checksum(header(0))) + payload

    def datagram(self, target: str, port: int = 9, ttl: int = 64) -> bytes:
        """Return an empty UDP datagram."""
        return self._frame(self._address, target, socket.IPPROTO_UDP, struct.pack("!HHH2x", 4000, port, 8), ttl)

    def syn(self, target: str, port: int) -> bytes:
        """Return the first packet of a TCP connection."""

        def segment(checksum: int) -> bytes:
            return struct.pack("!HHI4xBBHH2x", 4000, port, 1, 0x50, 0x02, 1024, checksum)

        ends = socket.inet_aton(self._address) + socket.inet_aton(target)
        checksum = packets.checksum(ends + struct.pack("!HH", socket.IPPROTO_TCP, 20) + segment(0))
        return self._frame(self._address, target, socket.IPPROTO_TCP, segment(checksum))

    def dhcp_request(self, number: int) -> bytes:
        """Return a DHCPDISCOVER."""
        message = struct.pack("!BBBxI20x6s202x", 1, 1, 6, number, self._mac) + _DHCP_DISCOVER
        datagram = struct.pack("!HHH2x", 68, 67, 8 + len(message)) + message
        return self._frame("0.0.0.0", "255.255.255.255", socket.IPPROTO_UDP, datagram)

    def arp_request(self, target: str) -> bytes:
        """Return an ARP request."""
        return packets.arp_request(packets.mac_text(self._mac), sender=self._address, target=target)

    def dhcp_answers(self, seconds: float) -> int:
        """Count the answers that arrive in time, up to `DHCP_REQUESTS`."""
        answers = 0
        deadline = time.monotonic() + seconds
        with contextlib.suppress(TimeoutError):
            while answers < DHCP_REQUESTS:
                self.socket.settimeout(max(deadline - time.monotonic(), 0.001))
                answers += self.socket.recv(2000)[34:38] == _DHCP_ANSWER_PORTS
        return answers


BURSTS: Final[Mapping[str, Callable[[Sender, int], bytes]]] = {
    "dhcp": lambda sender, number: sender.dhcp_request(number),
    "ttl_1": lambda sender, _: sender.datagram(OUTSIDE, ttl=1),
    "rejected_by_router": lambda sender, _: sender.syn(sender.gateway, 80),
    "service_without_endpoints": lambda sender, _: sender.syn(CLUSTER_IPS["blue/nobody"], service_port("blue/nobody")),
    "unused_addresses": lambda sender, number: sender.datagram(sender.unused_address(number)),
    "arp_for_unused_addresses": lambda sender, number: sender.arp_request(sender.unused_address(number)),
    "arp_for_gateway": lambda sender, _: sender.arp_request(sender.gateway),
    "port_scan": lambda sender, number: sender.datagram(OUTSIDE, 10_000 + number),
}
"""Each returns the packet with a number, of a kind that the kernel does not forward by itself."""


def burst_steps(kind: str, senders: Sequence[Sender], neighbour: Sender) -> Iterable[list[tuple[socket.socket, bytes]]]:
    """Yield the parts of a burst, which some pods send in turn. After each part, a neighbour asks for its address."""
    size = BURST_PACKETS // DHCP_REQUESTS
    for step in range(DHCP_REQUESTS):
        turns = ((senders[number % len(senders)], number) for number in range(step * size, (step + 1) * size))
        frames = [(sender.socket, BURSTS[kind](sender, number)) for sender, number in turns]
        yield [*frames, (neighbour.socket, neighbour.dhcp_request(step))]
