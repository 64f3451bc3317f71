"""Host interfaces that are attached to a provider bridge, on a kernel with Open vSwitch's datapath, VLANs and bonds.

Runs as root in an emulated host (`tools/emulated`), and fails with an AssertionError.
"""

from __future__ import annotations

import os
import subprocess

from ovnbridge.node.linux import link_move
from ovnbridge.node.linux.netlink_socket import Netlink
from ovnbridge.node.linux.veth import read_link
from ovnbridge.node.provider import uplink

SETUP = """
modprobe -a openvswitch 8021q bonding veth
mkdir -p $OVS_RUNDIR
ovsdb-tool create $OVS_RUNDIR/conf.db /usr/share/openvswitch/vswitch.ovsschema
ovsdb-server $OVS_RUNDIR/conf.db --remote=punix:$OVS_RUNDIR/db.sock --detach --pidfile
ovs-vsctl --no-wait init
ovs-vswitchd --detach --pidfile
ip netns add far
ip link add nic type veth peer name wire netns far
ip link add one type veth peer name far-one netns far
ip link add two type veth peer name far-two netns far
ip link add bond0 type bond mode active-backup miimon 100
ip link set one master bond0
ip link set two master bond0
ip -n far link add switch type bridge
ip -n far link set far-one master switch
ip -n far link set far-two master switch
for link in wire far-one far-two switch lo; do ip -n far link set $link up; done
ip -n far link add wire.10 link wire type vlan id 10
ip -n far link set wire.10 up
ip -n far address add 198.51.100.1/24 dev wire
ip -n far address add 192.0.2.1/24 dev wire.10
ip -n far address add 203.0.113.1/24 dev switch
ip link set nic up
ip link set bond0 up
ip link add nic.10 link nic type vlan id 10
ip link set nic.10 up
ip address add 198.51.100.2/24 dev nic
ip address add 192.0.2.2/24 dev nic.10
ip address add 203.0.113.2/24 dev bond0
ip route add 10.7.0.0/16 via 198.51.100.1
"""


def run(command: str) -> str:
    return subprocess.run(["sh", "-ec", command], check=True, text=True, stdout=subprocess.PIPE).stdout


def link(name: str):
    with Netlink() as sock:
        return read_link(sock, name)


def reached(*addresses: str) -> None:
    for address in addresses:
        run(f"ping -qc2 -i0.2 -W5 {address}")


def lend(name: str, bridge: str) -> None:
    """What the agent does with an interface."""
    run(f"ovs-vsctl --timeout=30 add-br {bridge} -- add-port {bridge} {name} && ip link set {bridge} up")
    link_move.move(link(name).index, link(bridge).index)


os.environ["OVS_RUNDIR"] = os.environ["OVS_DBDIR"] = os.environ["OVS_LOGDIR"] = "/run/emulated-ovs"
run(SETUP)
reached("198.51.100.1", "192.0.2.1", "203.0.113.1")

# VLAN interfaces of the host go on beside the bridge; only a tag that pods are to use cannot be both's.
assert uplink.attach_error(link("nic"), {0, 20}) == ""
assert "nic.10 receives all frames with tag 10" in uplink.attach_error(link("nic"), {0, 10})
assert "is a member of a host bond" in uplink.attach_error(link("one"), {0})
assert uplink.attach_error(link("bond0"), {0}) == ""
lend("nic", "br-nic")
lend("bond0", "br-bond")
reached("198.51.100.1", "192.0.2.1", "203.0.113.1")
assert "10.7.0.0/16 via 198.51.100.1 dev br-nic" in run("ip route")
bond = run("cat /proc/net/bonding/bond0")
assert "active-backup" in bond
assert "Slave Interface: one" in bond
assert "Slave Interface: two" in bond

# VLAN interfaces that are made for a network go with it.
assert uplink.make_vlan("bond0.30", "net30") == "bond0.30 created on bond0"
assert uplink.restore({"net30"}) == ([], True)
found = uplink.restore(())
assert found == (["bond0.30 removed"], True), found

# Given back, and renamed on a kernel that wants links down for that.
for bridge, name in (("br-nic", "nic"), ("br-bond", "bond0")):
    link_move.move(link(bridge).index, link(name).index)
    run(f"ovs-vsctl --timeout=30 del-br {bridge}")
assert uplink.exchange("nic", "br-net1") == "nic renamed to br-net1"
assert "10.7.0.0/16 via 198.51.100.1 dev br-net1" in run("ip route")
assert uplink.restore(()) == (["br-net1 renamed back to nic"], True)
assert "10.7.0.0/16 via 198.51.100.1 dev nic" in run("ip route")
reached("198.51.100.1", "192.0.2.1", "203.0.113.1")
print("as it should be")
