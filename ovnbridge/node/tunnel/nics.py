"""Finds the NICs that carry the tunnel, and knows the hosts that break its offload. Blocking."""

from __future__ import annotations

import re
import socket
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from ovnbridge.node.linux import netns

_LINKS: Final = Path("/sys/class/net")
_LOWER: Final = "lower_"
_FIRST_SOUND_KERNEL: Final = (5, 7)


class Nic(NamedTuple):
    """A link that has no other below it."""

    name: str
    driver: str
    has_gro: bool


def below(interface: str, bridges: Mapping[str, str]) -> tuple[Nic, ...]:
    """Follow VLANs, bonds and bridges down from an interface. `bridges` has the OVS bridge of each port."""
    found = []
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as control:
        for name in sorted(set(_lowest(interface, bridges))):
            with suppress(OSError):  # A patch port is no link.
                found.append(Nic(name, netns.driver(control, name), netns.has_gro(control, name)))
    return tuple(found)


def _lowest(name: str, bridges: Mapping[str, str]) -> Iterator[str]:
    lower = [path.name.removeprefix(_LOWER) for path in (_LINKS / name).glob(f"{_LOWER}*")]
    lower += (port for port, bridge in bridges.items() if bridge == name)
    if not lower:
        yield name
    for other in lower:
        yield from _lowest(other, bridges)


def known_defect(kernel: str, nics: Iterable[Nic]) -> str:
    """Return why the offload must stay off with this kernel release and these NICs, or "".

    These defects depend on the peer's hypervisor or on the traffic, so a test can miss them.
    """
    for nic in nics:
        if nic.driver == "vmxnet3":
            return f"{nic.name} has the driver vmxnet3, which can corrupt offloaded tunnel packets"
    if re.search(r"\.ky\d|kylin", kernel, re.IGNORECASE):
        return f"Kylin's Linux {kernel} computes wrong checksums with some NICs"
    if tuple(map(int, re.findall(r"\d+", kernel)[:2])) < _FIRST_SOUND_KERNEL:
        return f"Linux {kernel} can corrupt the checksums of tunnel packets, which Linux 5.7 has corrected"
    return ""
