"""Finds the interfaces of an SR-IOV virtual function in sysfs. Blocking.

In switchdev mode, the NIC's own switch has a port for each virtual function. The host sees that port as an interface,
the representor. The kernel's Documentation/networking/representors.rst describes the attributes used here.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final, NamedTuple

SYSFS = Path("/sys")
_PCI_ADDRESS: Final = re.compile(r"[0-9a-f]{4}:[0-9a-f]{2}:[0-9a-f]{2}\.[0-7]")
_REPRESENTOR_PORT: Final = re.compile(r"(?:c0)?pf(?P<physical>\d+)vf(?P<virtual>\d+)")
"""Another controller than `c0` is another host of a SmartNIC."""


class DeviceError(OSError):
    """A virtual function cannot be used. The message is shown to users."""


class VirtualFunction(NamedTuple):
    """A virtual function. `uplink`, `representor` and `link` are interface indexes."""

    number: int
    driver: str
    uplink: int
    representor: int
    link: int | None
    """None if the driver creates no interface, or if the interface is in another network namespace."""


def find(device: str) -> VirtualFunction:
    """Return the virtual function with a PCI address. Raises DeviceError."""
    if not _PCI_ADDRESS.fullmatch(device):
        raise DeviceError(f"deviceID {device!r} is no PCI address such as 0000:3b:00.2")
    directory = SYSFS / "bus/pci/devices" / device
    if not (directory / "physfn").exists():
        raise DeviceError(f"this node has no virtual function {device}: check the resource of the device plug-in")
    physical = (directory / "physfn").resolve()
    number = _number(physical, device)
    uplink = _uplink(physical)
    links = [_index(interface) for interface in directory.glob("net/*")]
    return VirtualFunction(
        number=number,
        driver=(directory / "driver").resolve().name if (directory / "driver").exists() else "",
        uplink=_index(uplink),
        representor=_index(_representor(uplink, int(physical.name.rpartition(".")[2]), number)),
        link=min(links, default=None),
    )


def _number(physical: Path, device: str) -> int:
    for link in physical.glob("virtfn*"):
        if link.resolve().name == device:
            return int(link.name.removeprefix("virtfn"))
    raise DeviceError(f"{physical.name} no longer has the virtual function {device}")


def _uplink(physical: Path) -> Path:
    """Return the interface of the physical port. Some drivers list the representors beside it."""
    for interface in sorted(physical.glob("net/*")):
        if _attribute(interface, "phys_switch_id") and "vf" not in _attribute(interface, "phys_port_name"):
            return interface
    remedy = f"devlink dev eswitch set pci/{physical.name} mode switchdev"
    raise DeviceError(f"the NIC {physical.name} is not in switchdev mode: run `{remedy}` on the node")


def _representor(uplink: Path, physical_number: int, virtual_number: int) -> Path:
    switch = _attribute(uplink, "phys_switch_id")
    for interface in sorted((SYSFS / "class/net").iterdir()):
        port = _REPRESENTOR_PORT.fullmatch(_attribute(interface, "phys_port_name"))
        if port is None or _attribute(interface, "phys_switch_id") != switch:
            continue
        if (int(port["physical"]), int(port["virtual"])) == (physical_number, virtual_number):
            return interface
    raise DeviceError(f"virtual function {virtual_number} of {uplink.name} has no representor: check the NIC's driver")


def _index(interface: Path) -> int:
    return int((interface / "ifindex").read_text())


def _attribute(interface: Path, name: str) -> str:
    try:
        return (interface / name).read_text().strip()
    except OSError:  # Most drivers answer EOPNOTSUPP.
        return ""
