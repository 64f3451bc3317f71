"""Everything that a host keeps on an interface, there and back again in the real kernel."""

from __future__ import annotations

import subprocess
import sys

import pytest

pytestmark = pytest.mark.root

SETUP = """
link add name nic type veth peer name far
link add name br0 type veth peer name inside
link set far up
link set nic up
link set inside up
link set dev br0 up
addr add 192.0.2.2/24 brd + dev nic
addr add 192.0.2.3/24 dev nic
addr add 2001:db8::2/64 dev nic nodad
route add 198.51.100.0/24 via 192.0.2.1 dev nic src 192.0.2.3 metric 5 mtu 1300
route add 203.0.113.9 dev nic scope link
route add default via 203.0.113.9 dev nic
route add 10.9.0.0/16 table 1000 via 192.0.2.1 dev nic
route add 10.8.0.0/16 nexthop via 192.0.2.1 dev nic weight 1 nexthop via 192.0.2.9 dev nic weight 3
route add default via 2001:db8::1 dev nic metric 7
addr add 169.254.7.2/30 dev nic
route add 10.7.0.0/16 via 169.254.7.1 dev nic
addr add 2001:db8:1::2/64 dev far nodad
route add 2001:db8:9::/48 nexthop via 2001:db8::1 dev nic weight 2 nexthop via 2001:db8:1::1 dev far
neigh add 192.0.2.1 lladdr 02:00:00:00:00:01 dev nic nud permanent
"""
SCRIPT = """
import subprocess, socket
from ovnbridge.node.linux.link_move import move

def shown():
    kinds = ("-4 addr", "-6 addr show scope global", "-4 route show table all", "-6 route show table all", "neigh")
    lines = "\\n".join(subprocess.check_output(["ip", "-o", *kind.split()], text=True) for kind in kinds).splitlines()
    lines = [part for l in lines for part in (l.split("\\\\") if "nexthop" in l else [l])]  # in any order
    return sorted(" ".join(l.partition(": ")[2].split() if ": " in l else l.split()) for l in lines if "fe80" not in l)

nic, br = (socket.if_nametoindex(name) for name in ("nic", "br0"))
before = shown()
assert sum("dev nic" in line for line in before) > 8, before
move(nic, br)
there = shown()
assert not any("nic" in line for line in there if "multicast" not in line), there
assert move(nic, br) == 0
move(br, nic)
after = shown()
print(*(f"- {l}" for l in before if l not in after), *(f"+ {l}" for l in after if l not in before), sep="\\n", end="")
"""


def test_there_and_back() -> None:
    batch = f'ip -batch - <<\'END\'\n{SETUP}\nEND\nexec "$0" -c "$1"'
    command = ("unshare", "--net", "sh", "-ec", batch, sys.executable, SCRIPT)
    done = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
    assert (done.stdout, done.stderr) == ("", "")


def test_a_rejected_move_changes_nothing() -> None:
    """The gateway of one route is not reachable any more, so the kernel does not accept a copy of the route."""
    stale = "route add 10.6.0.1 dev nic\nroute add 10.5.0.0/16 via 10.6.0.1 dev nic\nroute del 10.6.0.1 dev nic"
    own = "addr add 10.4.0.1/24 dev br0\nroute del default"
    script = SCRIPT.partition("move(nic, br)\n")[0] + "try: move(nic, br)\nexcept OSError: print(shown() == before)"
    batch = f'ip -batch - <<\'END\'\n{SETUP}\n{stale}\n{own}\nEND\nexec "$0" -c "$1"'
    command = ("unshare", "--net", "sh", "-ec", batch, sys.executable, script)
    assert subprocess.run(command, capture_output=True, text=True, timeout=30, check=True).stdout == "True\n"


def test_addresses_with_a_lifetime_are_found() -> None:
    leases = "addr add 192.0.2.7/24 dev nic valid_lft 600 preferred_lft 600"
    script = "import socket, ovnbridge.node.linux.link_move as m; print(*m.leased(socket.if_nametoindex('nic')))"
    batch = f'ip -batch - <<\'END\'\n{SETUP}\n{leases}\nEND\nexec "$0" -c "$1"'
    command = ("unshare", "--net", "sh", "-ec", batch, sys.executable, script)
    assert subprocess.run(command, capture_output=True, text=True, timeout=30, check=True).stdout == "192.0.2.7\n"


BARE = """
link add name nic type veth peer name far
link add name br0 type veth peer name inside
link set far up
link set nic up
link set inside up
link set dev br0 up
"""
FAILOVER = """
import socket, subprocess, sys
from ovnbridge.node.linux.link_move import move, move_to_bridge

def ip(text):
    return subprocess.check_output(["ip", "-o", *text.split()], text=True)

def holders():
    return sorted(line.split()[1] for line in ip(f"address show to {host}").splitlines())

when, address, neighbour = sys.argv[1:]
host = address.partition("/")[0]
nic, br = (socket.if_nametoindex(name) for name in ("nic", "br0"))
ip(f"address add {address} dev nic")
for joined in (when == "later", True):
    move_to_bridge(nic, br, joined=joined, own=["203.0.113.1"])
    assert holders() == ["br0", "nic"], holders()
    assert not neighbour or " dev br0 " in ip(f"route get {neighbour}"), ip(f"route get {neighbour}")
ip(f"address del {address.split()[0]} dev nic")
move_to_bridge(nic, br, joined=True)
assert holders() == []
assert "proto 179" not in ip("-4 route") + ip("-6 route")
"""


@pytest.mark.parametrize(
    ("when", "address", "neighbour"),
    [
        ("later", "192.0.2.5/32", ""),
        ("later", "192.0.2.5/24", "192.0.2.1"),
        ("later", "192.0.2.5/24 valid_lft 60 preferred_lft 60", "192.0.2.1"),
        ("later", "2001:db8::5/128", ""),
        ("later", "2001:db8::5/64", "2001:db8::1"),
        ("before", "192.0.2.5/32", ""),
        ("before", "2001:db8::5/128", ""),
    ],
)
def test_a_floating_address_on_an_interface_without_addresses(when, address, neighbour) -> None:
    batch = f'ip -batch - <<\'END\'\n{BARE}\nEND\nexec "$0" -c "$@"'
    command = ("unshare", "--net", "sh", "-ec", batch, sys.executable, FAILOVER, when, address, neighbour)
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert (done.returncode, done.stderr) == (0, "")


ADDED_MEANWHILE = """
import socket, subprocess, sys
from ovnbridge.node.linux import link_move
from ovnbridge.node.linux.netlink_socket import Netlink

nic, br = (socket.if_nametoindex(name) for name in ("nic", "br0"))
real_dump, dumps = Netlink.dump, []

def dump(*arguments, **options):
    if len(dumps) == int(sys.argv[1]):
        subprocess.check_call("ip address add 192.0.2.5/24 dev nic".split())
    dumps.append(None)
    return real_dump(*arguments, **options)

Netlink.dump = dump
for _ in range(3):
    link_move.move_to_bridge(nic, br, joined=True)
print(*sorted(line.split()[1] for line in subprocess.getoutput("ip -o address show to 192.0.2.5").splitlines()))
"""


@pytest.mark.parametrize("earlier_dumps", range(10))
def test_an_address_that_is_added_during_a_pass_floats_too(earlier_dumps) -> None:
    batch = f'ip -batch - <<\'END\'\n{BARE}\nEND\nexec "$0" -c "$@"'
    command = ("unshare", "--net", "sh", "-ec", batch, sys.executable, ADDED_MEANWHILE, str(earlier_dumps))
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert (done.stdout, done.stderr) == ("br0 nic\n", "")
