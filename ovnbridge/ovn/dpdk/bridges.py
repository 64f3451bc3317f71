"""Converts the database and the links of a node to DPDK, and back. No ovs-vswitchd runs meanwhile."""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Final

from ovnbridge.ovn.dpdk.configuration import Configuration
from ovnbridge.ovn.dpdk.record import Record
from ovnbridge.ovn.flows import BRIDGE
from ovnbridge.ovn.local_ovs import vsctl
from ovnbridge.ovn.tools import run

PORT: Final = "dpdk0"


def interface_names(configuration: Configuration) -> list[str]:
    """Return the name of each device's Interface row. The members of a bond have the names that Kube-OVN gives them."""
    if not configuration.bond_mode:
        return [PORT]
    return [f"p{number}" for number in range(len(configuration.devices))]


def kernel_bridges() -> list[str]:
    """Return the bridges beside br-int that use the kernel datapath. Raises ToolError."""
    return [name for name in _names("Bridge", "datapath_type!=netdev") if name != BRIDGE]


def configure(configuration: Configuration, former: Record | None) -> None:
    """Write the settings, and the tunnel bridge with its DPDK port, in one transaction. Raises ToolError."""
    bridge = configuration.bridge
    commands = _undo_settings(former) if former else []
    settings = [f"other_config:{key}={json.dumps(value)}" for key, value in configuration.settings.items()]
    commands.append(["set", "Open_vSwitch", ".", *settings])
    commands.append(["--if-exists", "set", "Bridge", BRIDGE, "datapath_type=netdev"])
    if former is not None and former.bridge != bridge:
        commands.append(["--if-exists", "del-br", former.bridge])
        _delete_links([former.bridge])
    elif former is not None and former.address != configuration.address:
        run("ip", "address", "del", former.address, "dev", bridge, check=False)
    # A node with the plain userspace datapath has a kernel interface in this bridge.
    present = vsctl("list-ports", bridge).split() if bridge in _names("Bridge") else []
    replaced = {PORT, *_names("Interface", 'type=""')}
    commands += [["del-port", bridge, port] for port in present if port in replaced]
    commands.append(["--may-exist", "add-br", bridge])
    commands.append(["set", "Bridge", bridge, "datapath_type=netdev", "fail_mode=standalone"])
    commands.append(["set", "Port", bridge, f"tag={configuration.vlan or '[]'}"])
    commands.append(["set", "Interface", bridge, f"mtu_request={configuration.mtu or '[]'}"])
    _transact([*commands, *_add_port(configuration)])
    # The links of the kernel datapath outlive ovs-vswitchd, and have the names that the new links need.
    run("ovs-dpctl", "del-dp", "system@ovs-system", check=False)


def undo(record: Record, datapath: str) -> None:
    """Remove what `configure` wrote, and give all bridges the ordinary datapath type. Raises ToolError."""
    commands = [*_undo_settings(record), ["--if-exists", "del-br", record.bridge]]
    links = [record.bridge]
    if datapath != "netdev":
        commands.append(["remove", "Open_vSwitch", ".", "external_ids", "ovn-bridge-datapath-type"])
        bridges = [name for name in _names("Bridge") if name != record.bridge]
        commands += [["set", "Bridge", name, f"datapath_type={datapath}"] for name in bridges]
        links += [*_names("Interface", "type=internal"), "ovs-netdev"]  # tap devices outlive ovs-vswitchd
    _transact(commands)
    _delete_links(links)


def _add_port(configuration: Configuration) -> list[list[str]]:
    names = interface_names(configuration)
    if configuration.bond_mode:
        lacp = ["lacp=active"] if configuration.bond_mode == "balance-tcp" else []
        commands = [["add-bond", configuration.bridge, PORT, *names, f"bond_mode={configuration.bond_mode}", *lacp]]
    else:
        commands = [["add-port", configuration.bridge, PORT]]
    for name, device in zip(names, configuration.devices, strict=True):
        options = [f"options:dpdk-devargs={json.dumps(device)}", f"options:n_rxq={configuration.queues}"]
        commands.append(["set", "Interface", name, "type=dpdk", f"mtu_request={configuration.mtu or '[]'}", *options])
    return commands


def _undo_settings(record: Record) -> list[list[str]]:
    return [["remove", "Open_vSwitch", ".", "other_config", key] for key in record.settings]


def _names(table: str, *conditions: str) -> list[str]:
    return vsctl("--bare", "--columns=name", "find", table, *conditions).split()


def _transact(commands: Iterable[list[str]]) -> None:
    vsctl("--no-wait", *(word for command in commands for word in ("--", *command)))


def _delete_links(names: Iterable[str]) -> None:
    for name in names:
        run("ip", "link", "del", "dev", name, check=False)
