"""Finds the interfaces of an SR-IOV virtual function, or of a subfunction. Blocking.

In switchdev mode, the NIC's own switch has a port for each function. The host sees that port as an interface, the
representor. The kernel's Documentation/networking/representors.rst describes the attributes used here.

Only the PCI device of the physical function identifies a representor. A NIC in two PCI slots has one switch ID for
both, and a port that is passed to a virtual machine gets another PCI function number. So the lookup tries, in order:

1. the ports that devlink lists for that PCI device;
2. the interfaces below that PCI device in sysfs;
3. the interfaces of the same switch that sysfs assigns to no device, as older drivers create them.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final, NamedTuple

from ovnbridge.model.numbers import is_whole
from ovnbridge.node.linux import commands

SYSFS = Path("/sys")
_PCI_ADDRESS: Final = re.compile(r"[0-9a-f]{4,8}:[0-9a-f]{2}:[0-9a-f]{2}\.[0-7]")
_SUBFUNCTION: Final = re.compile(r"\w+\.sf\.\d+")
_UPLINK_PORT: Final = re.compile(r"p(?P<number>\d+)(s\d+)?")
_REPRESENTOR_PORT: Final = re.compile(r"(?:c0)?pf(?P<physical>\d+)(?P<function>[vs]f\d+)")
"""Another controller than `c0` is another host of a SmartNIC."""


class DeviceError(OSError):
    """A virtual function cannot be used. The message is shown to users."""


class VirtualFunction(NamedTuple):
    """A virtual function or a subfunction. `uplink`, `representor` and `link` are interface indexes."""

    number: int
    driver: str
    uplink: int
    representor: int
    link: int | None
    """None if the driver creates no interface, or if the interface is in another network namespace."""
    is_subfunction: bool = False


class _Port(NamedTuple):
    """A function's port on the NIC's switch. `physical` is the PCI device in sysfs, and `kind` is `vf` or `sf`."""

    physical: Path
    kind: str
    number: int


def find(device: str) -> VirtualFunction:
    """Return the function with a PCI address, or with the name of an auxiliary device. Raises DeviceError."""
    if _PCI_ADDRESS.fullmatch(device):
        directory = SYSFS / "bus/pci/devices" / device
        port = _port_of_virtual_function(directory)
    elif _SUBFUNCTION.fullmatch(device):
        directory = SYSFS / "bus/auxiliary/devices" / device
        port = _port_of_subfunction(directory)
    else:
        raise DeviceError(f"deviceID {device!r} is no PCI address such as 0000:3b:00.2, and no subfunction")
    uplink = _uplink(port.physical)
    representor = uplink and (_from_devlink(port) or _below_device(port, uplink) or _without_device(port, uplink))
    if uplink is None or representor is None:
        raise DeviceError(_why_no_representor(port, device))
    links = [_index(interface) for pattern in ("net/*", "virtio*/net/*") for interface in directory.glob(pattern)]
    return VirtualFunction(
        number=port.number,
        driver=(directory / "driver").resolve().name if (directory / "driver").exists() else "",
        uplink=_index(uplink),
        representor=_index(representor),
        link=min(links, default=None),
        is_subfunction=port.kind == "sf",
    )


def _port_of_virtual_function(directory: Path) -> _Port:
    device = directory.name
    if not (directory / "physfn").exists():
        raise DeviceError(f"this node has no virtual function {device}: check the resource of the device plug-in")
    physical = (directory / "physfn").resolve()
    for link in physical.glob("virtfn*"):
        if link.resolve().name == device:
            return _Port(physical, "vf", int(link.name.removeprefix("virtfn")))
    raise DeviceError(f"{physical.name} no longer has the virtual function {device}")


def _port_of_subfunction(directory: Path) -> _Port:
    number = _attribute(directory, "sfnum")
    if not is_whole(number):
        raise DeviceError(f"this node has no subfunction {directory.name}: check the resource of the device plug-in")
    return _Port(directory.resolve().parent, "sf", int(number))


def _uplink(physical: Path) -> Path | None:
    """Return the interface of the physical port. Representors can be beside it, and some drivers name no port."""
    of_switch = [interface for interface in sorted(physical.glob("net/*")) if _attribute(interface, "phys_switch_id")]
    named = [interface for interface in of_switch if _UPLINK_PORT.fullmatch(_port_name(interface))]
    unnamed = [interface for interface in of_switch if not _port_name(interface)]
    return next(iter(named + unnamed), None)


def _from_devlink(port: _Port) -> Path | None:
    for handle, entry in _devlink("port", "show").get("port", {}).items():
        is_local = entry.get("controller", 0) == 0 and not entry.get("external")
        is_function = entry.get("flavour") == f"pci{port.kind}" and entry.get(f"{port.kind}num") == port.number
        if handle.startswith(f"pci/{port.physical.name}/") and is_local and is_function and "netdev" in entry:
            return SYSFS / "class/net" / str(entry["netdev"])
    return None


def _below_device(port: _Port, uplink: Path) -> Path | None:
    candidates = _with_number_of(port, port.physical.glob("net/*"))
    if len(candidates) > 1:  # one PCI device serves several physical functions
        return _of_physical_function(candidates, port, uplink)
    return next(iter(candidates), None)


def _without_device(port: _Port, uplink: Path) -> Path | None:
    switch = _attribute(uplink, "phys_switch_id")
    of_switch = (
        interface
        for interface in (SYSFS / "class/net").glob("*")
        if _attribute(interface, "phys_switch_id") == switch and not _has_pci_device(interface)
    )
    return _of_physical_function(_with_number_of(port, of_switch), port, uplink)


def _has_pci_device(interface: Path) -> bool:
    return any(_PCI_ADDRESS.fullmatch(part) for part in interface.resolve().parts)


def _with_number_of(port: _Port, interfaces: Iterable[Path]) -> dict[Path, int]:
    """Return the representors that have a function's kind and number, each with its physical function's number."""
    names = {interface: _REPRESENTOR_PORT.fullmatch(_port_name(interface)) for interface in interfaces}
    wanted = f"{port.kind}{port.number}"
    return {
        interface: int(name["physical"]) for interface, name in names.items() if name and name["function"] == wanted
    }


def _of_physical_function(candidates: dict[Path, int], port: _Port, uplink: Path) -> Path | None:
    """Return the candidate that has the uplink's number. Of several, any could belong to another pod's function."""
    uplink_name = _UPLINK_PORT.fullmatch(_port_name(uplink))
    number = int(uplink_name["number"] if uplink_name else port.physical.name.rpartition(".")[2])
    matching = [interface for interface, physical in candidates.items() if physical == number]
    return matching[0] if len(matching) == 1 else None


def _why_no_representor(port: _Port, device: str) -> str:
    """Some drivers have a switch ID in legacy mode too, so only devlink knows the mode."""
    nic = port.physical.name
    mode = _devlink("dev", "eswitch", "show", f"pci/{nic}").get("dev", {}).get(f"pci/{nic}", {}).get("mode")
    remedy = f"run `devlink dev eswitch set pci/{nic} mode switchdev` on the node"
    if mode == "switchdev":
        return f"{device} has no representor, though the NIC {nic} is in switchdev mode: check the NIC's driver"
    if mode:
        return f"the NIC {nic} is in {mode} mode: {remedy}"
    return f"{device} has no representor, and the NIC {nic} reports no mode: {remedy}, or check the NIC's driver"


def _devlink(*words: str) -> Any:
    """Return devlink's answer, or nothing if the kernel or the driver lacks devlink."""
    try:
        return commands.listing("devlink", "-j", *words) or {}
    except commands.SetupError:
        return {}


def _port_name(interface: Path) -> str:
    return _attribute(interface, "phys_port_name")


def _index(interface: Path) -> int:
    return int((interface / "ifindex").read_text())


def _attribute(directory: Path, name: str) -> str:
    try:
        return (directory / name).read_text().strip()
    except OSError:  # Most drivers answer EOPNOTSUPP.
        return ""
