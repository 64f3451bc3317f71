"""Network namespaces by their paths: sockets and commands in them, and two hosts with a bare Geneve link."""

from __future__ import annotations

import contextlib
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from ovnbridge.node.linux import netns
from ovnbridge_lab.errors import LabError

UNFILTERED_BRIDGES = "sysctl -qew net.bridge.bridge-nf-call-iptables=0 net.bridge.bridge-nf-call-ip6tables=0"
"""A bridge stands for a physical switch, which costs the hosts nothing."""


class Place(NamedTuple):
    """A network namespace."""

    path: str

    def socket(self, family: int = socket.AF_INET, kind: int = socket.SOCK_STREAM, protocol: int = 0) -> socket.socket:
        """Open a socket there."""
        with netns.entered(self.path):
            return socket.socket(family, kind, protocol)

    def shell(self, script: str) -> str:
        """Run a script there, and return its output."""
        command = ("nsenter", f"--net={self.path}", "sh", "-ec", script)
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode:
            raise LabError(f"{script}: {done.stderr.strip()}")
        return done.stdout

    def read(self, name: str) -> str:
        """Return a file of its `/proc/net`."""
        with netns.entered(self.path):
            return Path("/proc/thread-self/net", name).read_text()

    def packets_sent(self, *links: str) -> int:
        """Return how many packets some of its links have sent."""
        rows = (line.partition(":") for line in self.read("dev").splitlines())
        return sum(int(numbers.split()[9]) for name, _, numbers in rows if name.strip() in links)


class BareLink(NamedTuple):
    """Two hosts, and the second one's addresses in the tunnel."""

    first: Place
    second: Place
    address: str = "198.51.100.2"
    ipv6_address: str = "2001:db8::2"


@contextlib.contextmanager
def bare_geneve() -> Iterator[BareLink]:
    """Connect two hosts as the lab connects its nodes, with a Geneve link and no Open vSwitch or firewall."""
    with contextlib.ExitStack() as stack:
        switch, *hosts = (stack.enter_context(_namespace()) for _ in range(3))
        switch.shell(f"{UNFILTERED_BRIDGES}; ip link add wire up type bridge")
        for own, host in enumerate(hosts, 1):
            switch.shell(f"ip link add host{own} up master wire type veth peer eth0 netns {host.path}")
            host.shell(f"""
                ip link set eth0 up
                ip address add 192.0.2.{own}/24 dev eth0
                ip link add tunnel up mtu 1400 type geneve id 1 udpcsum remote 192.0.2.{3 - own}
                ip address add 198.51.100.{own}/24 dev tunnel
                ip address add 2001:db8::{own}/64 dev tunnel nodad""")
        yield BareLink(*hosts)  # type: ignore[arg-type]


@contextlib.contextmanager
def _namespace() -> Iterator[Place]:
    """Keep a new namespace for as long as a process in it has its input open."""
    command = ("unshare", "--net", "sh", "-c", "echo ready; exec cat")
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout is not None
        holder.stdout.readline()
        yield Place(f"/proc/{holder.pid}/ns/net")
