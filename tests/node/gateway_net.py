"""A gateway pod's network namespace between a VPC and an outside host. The outer link is a macvlan."""

from __future__ import annotations

import socket
import subprocess
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

import pytest
from rig import Sandbox as Namespace
from rig import inside, run

PORT = 7000
LOST = 0.2
"""Seconds after which an unanswered packet counts as dropped."""


class Family:
    """The addresses of the test network in one family."""

    def __init__(self, inner: str, outer: str, length: int, remote: str) -> None:
        self.a, self.b, self.cidr = f"{inner}5", f"{inner}6", f"{inner}0/{length}".replace("::0/", "::/")
        self.far, self.eip, self.eip2, self.eip3 = (f"{outer}{n}" for n in (1, 10, 11, 12))
        self.own = f"{outer}2"
        self.remote = remote
        """An address of the outside host that is not on the external subnet."""
        self.socket_family = socket.AF_INET6 if ":" in inner else socket.AF_INET


V4 = Family("10.0.1.", "198.51.100.", 24, "203.0.113.10")
V6 = Family("fd01::", "2001:db8::", 64, "2001:db8:113::10")
both = pytest.mark.parametrize("f", [V4, V6], ids=["ipv4", "ipv6"])


class Net:
    """Three namespaces. `vpc` has the hosts a and b, and `outside` has a route to them."""

    def __init__(self, stack: ExitStack) -> None:
        self.stack = stack
        self.vpc, self.pod, self.outside = (stack.enter_context(Namespace()) for _ in range(3))
        self.script(
            self.outside,
            "link add wire type veth peer name parent",
            f"link add link parent name net1 netns {self.pod.name} type macvlan mode bridge",
            *("link set wire up", "link set parent up", "link set lo up"),
            *("address add 198.51.100.1/24 dev wire", "address add 2001:db8::1/64 dev wire nodad"),
            *(f"address add {V4.remote} dev lo", f"address add {V6.remote} dev lo"),
            *("route add 10.0.1.0/24 via 198.51.100.2", "route add fd01::/64 via 2001:db8::2"),
        )
        self.script(
            self.pod,
            f"link add eth0 type veth peer name eth0 netns {self.vpc.name}",
            *("link set eth0 up", "link set net1 up", "link set lo up"),
            *("address add 10.0.1.254/24 dev eth0", "address add fd01::254/64 dev eth0 nodad"),
            *("address add 198.51.100.2/24 dev net1", "address add 2001:db8::2/64 dev net1 nodad"),
            *("route add default via 10.0.1.5", "route add ::/0 via fd01::5"),
        )
        self.script(
            self.vpc,
            *("link set eth0 up", "link set lo up"),
            *(f"address add 10.0.1.{n}/24 dev eth0" for n in (5, 6)),
            *(f"address add fd01::{n}/64 dev eth0 nodad" for n in (5, 6)),
            *("route add default via 10.0.1.254", "route add ::/0 via fd01::254"),
        )
        # Neighbour solicitations for forwarded packets need a link-local address that is not tentative.
        self.script(self.pod, "address add fe80::1/64 dev eth0 nodad", "address add fe80::1/64 dev net1 nodad")
        self.inside(self.outside, "sysctl", "-w", "net.ipv4.conf.parent.arp_ignore=8")
        for place in (self.vpc, self.outside):
            self.serve(place)

    def inside(self, place: Namespace, *command: str) -> str:
        return run("ip", "netns", "exec", place.name, *command)

    def script(self, place: Namespace, *lines: str) -> None:
        subprocess.run(["ip", "-n", place.name, "-batch", "-"], input="\n".join(lines), text=True, check=True)

    def serve(self, place: Namespace) -> None:
        with inside(place.name):
            server = socket.create_server(("", PORT), family=socket.AF_INET6, dualstack_ipv6=True)
        self.stack.enter_context(server)
        self.stack.callback(server.shutdown, socket.SHUT_RDWR)
        threading.Thread(target=_accept, args=(server,), daemon=True).start()

    @contextmanager
    def connection(self, source: str, target: str, port: int = PORT, timeout: float = 5) -> Iterator[socket.socket]:
        with inside((self.outside if source in (V4.far, V6.far, V4.remote, V6.remote) else self.vpc).name):
            client = socket.create_connection((target, port), timeout, source_address=(source, 0))
        with client:
            yield client

    def ask(self, source: str, target: str, port: int = PORT, timeout: float = 5) -> tuple[str, ...]:
        """Return the client's address and the server's own, as the server sees them."""
        with self.connection(source, target, port, timeout) as client:
            return tuple(client.recv(200).decode().split())

    def fails(self, source: str, target: str, port: int = PORT) -> bool:
        with suppress(OSError):
            return not self.ask(source, target, port, LOST)
        return True

    def set_mtu(self, side: str, mtu: int) -> None:
        """Give the link `inner` or `outer` a smaller MTU at the gateway pod."""
        self.script(self.pod, f"link set {'eth0' if side == 'inner' else 'net1'} mtu {mtu}")

    def full_size_datagram(self, f: Family, *, inbound: bool) -> int:
        """Send 1,450 bytes twice in a UDP connection from host a to the remote host. Return the size that arrives.

        The first datagram must get an ICMP error, after which its sender fragments the second.
        """
        with inside(self.vpc.name):
            client = self.stack.enter_context(socket.socket(f.socket_family, socket.SOCK_DGRAM))
        with inside(self.outside.name):
            server = self.stack.enter_context(socket.socket(f.socket_family, socket.SOCK_DGRAM))
        server.bind((f.remote, PORT))
        server.settimeout(5)
        client.bind((f.a, 0))
        client.connect((f.remote, PORT))
        client.send(b"open")
        server.connect(server.recvfrom(10)[1])
        sender, receiver = (server, client) if inbound else (client, server)
        receiver.settimeout(5)
        sender.settimeout(5)
        sender.send(bytes(1450))
        with pytest.raises(OSError, match="Message too long"):  # the ICMP error
            sender.recv(1)
        sender.send(bytes(1450))
        return len(receiver.recv(2000))


def _accept(server: socket.socket) -> None:
    with suppress(OSError):
        while True:
            threading.Thread(target=_answer, args=(server.accept()[0],), daemon=True).start()


def _answer(client: socket.socket) -> None:
    with client, suppress(OSError):
        ends = (client.getpeername()[0], client.getsockname()[0])
        client.sendall(" ".join(end.removeprefix("::ffff:") for end in ends).encode())
        while data := client.recv(100):
            client.sendall(bytes(50_000_000) if data == b"bulk" else data)


def echoes(client: socket.socket, timeout: float = 5) -> bool:
    client.settimeout(timeout)
    with suppress(OSError):
        client.sendall(b"x")
        return client.recv(1) == b"x"
    return False
