"""Gives an SR-IOV virtual function to a pod in place of a veth pair, and takes it back. Blocking.

The representor gets the name of a pair's host end, so the rest of the agent treats it as one. Its alias records what
to undo. That record survives a restart of the agent, and a reboot removes it together with its effects.

After a rename, udev can add the former name as an alternative name. The kernel then refuses to rename the link back,
and a lookup of the former name finds the link. So each rename first deletes that alternative name.
"""

from __future__ import annotations

import contextlib
import errno
import os
import socket
from collections.abc import Callable
from typing import Final

import msgspec
from pyroute2.netlink.rtnl import RTM_NEWLINK

from ovnbridge.node.linux import netlink, netns, sriov, veth
from ovnbridge.node.linux.netlink_socket import Netlink
from ovnbridge.node.linux.sriov import DeviceError, VirtualFunction
from ovnbridge.node.linux.veth import Built, Interface, read_link
from ovnbridge.node.plan import HostLink

_VFIO: Final = "vfio-pci"
_NO_MAC: Final = "00:00:00:00:00:00"
_ANY_FREE_NAME: Final = "eth%d"


class _Record(msgspec.Struct, frozen=True, array_like=True, tag="ovnbridge"):
    """The user of a virtual function, and the names and the MAC address that the host had given its interfaces."""

    device: str
    netns: str
    interface: str
    representor_name: str
    link_name: str
    link_mac: str


def build(device: str, wanted: Interface, path: str, on_named: Callable[[], None]) -> Built:
    """Name the representor, call `on_named`, and configure the function in the sandbox.

    With the driver vfio-pci, the pod's own program drives the device, and the result has the index 0. Raises
    NamespaceGone and OSError.
    """
    function = sriov.find(device)
    with Netlink() as outside:
        representor = _link_at(outside, function.representor)
        if representor is None:
            raise DeviceError(f"the representor of {device} has vanished")
        record = _record_of(representor)
        if record is not None and representor.name != wanted.host:
            _take_from_ended_sandbox(representor.name, record)
            return build(device, wanted, path, on_named)
        is_new = record is None
        if is_new:
            _assign(outside, device, function, representor, wanted, path)
        outside.apply([netlink.change_link(representor.index, up=True, mtu=wanted.mtu or representor.mtu)])
    on_named()
    if function.driver == _VFIO:
        return Built(0, wanted.mac, wanted.mtu, is_new)
    with netns.entered(path):
        netns.allow_ipv6()
        with Netlink() as inside:
            link = read_link(inside, wanted.name)
            if link is None:
                raise DeviceError(f"interface {wanted.name} vanished from the sandbox")
            if wanted.software_checksum:
                with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as control:
                    netns.disable_tx_checksum(control, wanted.name)
            veth.configure_link(inside, wanted, link, fresh=False)
    return Built(link.index, wanted.mac or link.mac, wanted.mtu or link.mtu, is_new)


def _take_from_ended_sandbox(host: str, record: _Record) -> None:
    if netns.exists(record.netns):
        raise DeviceError(f"another pod uses the virtual function {record.device}")
    remove(host)


def _assign(
    outside: Netlink, device: str, function: VirtualFunction, representor: HostLink, wanted: Interface, path: str
) -> None:
    """Write the record first, so that `remove` can undo every later step."""
    link = _free_link(outside, device, function)
    names = (link.name, link.mac) if link is not None else ("", "")
    record = msgspec.json.encode(_Record(device, path, wanted.name, representor.name, *names)).decode()
    _prepare_rename(outside, representor.index, wanted.host)
    outside.apply([netlink.change_link(representor.index, ifname=wanted.host, ifalias=record)])
    _set_mac(outside, function, wanted.mac)
    if link is None:
        return
    with netns.entered(path) as sandbox:  # `outside` stays in the host's namespace.
        _prepare_rename(outside, link.index, wanted.name)
        outside.apply([netlink.change_link(link.index, ifalias=wanted.alias)])
        outside.apply([netlink.change_link(link.index, net_ns_fd=sandbox, ifname=wanted.name)])


def _prepare_rename(socket_: Netlink, index: int, name: str) -> None:
    """Set a link down, and delete `name` from its alternative names. Linux has those since 5.5."""
    socket_.apply([netlink.change_link(index, down=True)])
    socket_.apply([netlink.delete_altname(index, name)], tolerate=(errno.ENOENT, errno.EINVAL, errno.EOPNOTSUPP))


def _restore_name(outside: Netlink, index: int, name: str) -> None:
    """Give a link its former name, or any free one if another link has taken it. Clear its alias."""
    _prepare_rename(outside, index, name)
    holder = read_link(outside, name)
    is_taken = holder is not None and holder.index != index
    outside.apply([netlink.change_link(index, ifname=_ANY_FREE_NAME if is_taken else name, ifalias="")])


def _free_link(outside: Netlink, device: str, function: VirtualFunction) -> HostLink | None:
    """Return the function's interface, or None for vfio-pci. Raises DeviceError if something else uses it."""
    if function.driver == _VFIO:
        return None
    link = _link_at(outside, function.link)
    if link is None:
        raise DeviceError(f"{device} has no interface on the node: bind it to its driver, or end the pod that has it")
    if veth.read_addresses(outside, link.index):
        raise DeviceError(f"the node uses {device} as {link.name}: remove it from the pool of the device plug-in")
    return link


def _set_mac(outside: Netlink, function: VirtualFunction, mac: str) -> None:
    """Set the MAC address that the NIC gives the function. Some NICs leave it to the function's own driver."""
    if function.is_subfunction:
        return
    entry = ("IFLA_VF_INFO", {"attrs": [("IFLA_VF_MAC", {"vf": function.number, "mac": mac or _NO_MAC})]})
    request = netlink.change_link(function.uplink, vfinfo_list={"attrs": [entry]})
    outside.apply([request], tolerate=(errno.EOPNOTSUPP,))


def remove(host: str) -> None:
    """Remove a pod's link by its host end: return a virtual function to the host, or delete a veth pair."""
    with Netlink() as outside:
        representor = read_link(outside, host)
        if representor is None or representor.name != host:  # an alternative name from an earlier pod
            return
        record = _record_of(representor)
        if record is None:
            veth.remove(host)
            return
        outside.apply([netlink.change_link(representor.index, down=True)])
        if record.link_name:
            _leave_sandbox(record, alias=f"{host.removesuffix('_h')}_c")
        function = sriov.find(record.device)
        # When a sandbox ends first, the kernel moves the function back, with the name that it had there.
        link = _link_at(outside, function.link) if record.link_name else None
        if link:
            _restore_name(outside, link.index, record.link_name)
            outside.apply([netlink.change_link(link.index, address=record.link_mac)])
        _set_mac(outside, function, _NO_MAC)
        _restore_name(outside, representor.index, record.representor_name)


def _leave_sandbox(record: _Record, alias: str) -> None:
    """Move the function to the host. The pod may have renamed it, and only the alias is a name that no link has."""
    host_namespace = os.open("/proc/thread-self/ns/net", os.O_RDONLY | os.O_CLOEXEC)
    try:
        with contextlib.suppress(netns.NamespaceGone), netns.entered(record.netns), Netlink() as inside:
            for link in map(veth.to_link, inside.dump(netlink.get_links(), reply=RTM_NEWLINK)):
                if link.alias == alias:
                    _prepare_rename(inside, link.index, alias)
                    move = netlink.change_link(link.index, net_ns_fd=host_namespace, ifname=alias)
                    # If a link of the host has taken an alternative name, the function returns when the sandbox ends.
                    inside.apply([move], tolerate=(errno.EEXIST,))
    finally:
        os.close(host_namespace)


def problems(device: str, wanted: Interface, path: str) -> list[str]:
    """Return how the function differs from its desired configuration, for CHECK. Raises NamespaceGone, OSError."""
    function = sriov.find(device)
    with Netlink() as outside:
        representor = _link_at(outside, function.representor)
    if representor is None or representor.name != wanted.host or not representor.up:
        return [f"the representor of {device} is not up as {wanted.host}"]
    if function.driver == _VFIO:
        return []
    with netns.entered(path), Netlink() as inside:
        link = read_link(inside, wanted.name)
        if link is None:
            return [f"interface {wanted.name} does not exist"]
        return veth.link_differences(inside, wanted, link)


def is_representor(host: str) -> bool:
    """Return whether a pod's host end is the representor of a virtual function."""
    with Netlink() as outside:
        link = read_link(outside, host)
    return link is not None and _record_of(link) is not None


def _link_at(outside: Netlink, index: int | None) -> HostLink | None:
    try:
        return read_link(outside, socket.if_indextoname(index)) if index else None
    except OSError:
        return None


def _record_of(representor: HostLink) -> _Record | None:
    try:
        return msgspec.json.decode(representor.alias, type=_Record)
    except msgspec.DecodeError:
        return None
