"""Checks that a node has what its DPDK configuration needs. Nothing here changes the node."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

from ovnbridge.ovn.dpdk.configuration import Configuration
from ovnbridge.ovn.tools import run

SYSFS: Final = Path("/sys")
_LEAST_MEBIBYTES: Final = 512
_PCI_ADDRESS: Final = re.compile(r"(?:[0-9a-f]{4}:)?[0-9a-f]{2}:[0-9a-f]{2}\.[0-7]")
_DRIVERS: Final = ("vfio-pci", "uio_pci_generic", "igb_uio", "mlx4_core", "mlx5_core", "mana")
"""The kernel drivers under which DPDK can use a NIC. With the last three, the NIC also keeps its kernel interface."""


def hugepage_problems(settings: Mapping[str, str], sysfs: Path = SYSFS) -> Iterator[str]:
    """Yield a message if the node has too few free hugepages."""
    if "--no-huge" in settings.get("dpdk-extra", "").split():
        return
    needed = sum(map(int, re.findall(r"\d+", settings.get("dpdk-socket-mem", "")))) or _LEAST_MEBIBYTES
    free_kibibytes = 0
    for pool in (sysfs / "kernel/mm/hugepages").glob("hugepages-*kB"):
        page_kibibytes = int(pool.name.removeprefix("hugepages-").removesuffix("kB"))
        free_kibibytes += page_kibibytes * int((pool / "free_hugepages").read_text())
    if free_kibibytes // 1024 < needed:
        yield (
            f"DPDK needs {needed} MiB of hugepages, and {free_kibibytes // 1024} MiB are free. "
            "Raise the sysctl vm.nr_hugepages on the node, and restart its kubelet"
        )


def tun_problems(device: Path = Path("/dev/net/tun")) -> Iterator[str]:
    """Yield a message if the node cannot create tap devices. Each bridge of the userspace datapath has one."""
    try:
        os.close(os.open(device, os.O_RDWR))
    except OSError as error:
        yield f"cannot open {device}: {error.strerror}. Load the module tun on the node, and delete this pod"


def device_problem(device: str, sysfs: Path = SYSFS) -> str | None:
    """Return why DPDK cannot open a device of DPDK_DEV, or None. Only ovs-vswitchd can judge other kinds of devices."""
    name, *arguments = device.split(",")
    for argument in arguments:
        key, _, interface = argument.partition("=")
        if key == "iface" and not (sysfs / "class/net" / interface).exists():
            return f"the node has no interface {interface}. Correct DPDK_DEV"
    if not _PCI_ADDRESS.fullmatch(name.lower()):
        return None
    address = name.lower() if name.count(":") == 2 else f"0000:{name.lower()}"
    directory = sysfs / "bus/pci/devices" / address
    if not directory.exists():
        return f"the node has no PCI device {address}. Set DPDK_DEV to an address that `lspci -D` prints"
    link = directory / "driver"
    driver = link.readlink().name if link.is_symlink() else "no driver"
    if driver not in _DRIVERS:
        return f"{address} is bound to {driver}. If the node can spare it: driverctl set-override {address} vfio-pci"
    return None


def address_problems(configuration: Configuration) -> Iterator[str]:
    """Yield a message if another interface has the tunnel address. Raises ToolError."""
    ip = configuration.address.partition("/")[0]
    for link in json.loads(run("ip", "-json", "address")):
        has_address = any(entry.get("local") == ip for entry in link.get("addr_info", ()))
        if has_address and link["ifname"] != configuration.bridge:
            yield f"the interface {link['ifname']} has the address {ip}. Set ENCAP_IP to an unused address"
