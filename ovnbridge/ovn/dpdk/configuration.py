"""Reads the DPDK settings of a node, from the environment and from Kube-OVN's two files.

Kube-OVN runs `ovs-dpdk-config` as a shell script. This module only reads its assignments.
"""

from __future__ import annotations

import ipaddress
import json
import os
import re
import shlex
from pathlib import Path
from typing import Final, NamedTuple

from ovnbridge.model.numbers import is_whole
from ovnbridge.ovn.tools import ToolError

_ASSIGNMENT: Final = re.compile(
    r"""[ \t]*(?:export[ \t]+)?(?P<name>\w+)=
    (?: \((?P<array>[^()]*)\) | (?P<word>(?:"[^"]*"|'[^']*'|[^\s"'();&|<>])*) )
    (?:[ \t]+\#.*)?[ \t\r]*(?:\n|\Z)""",
    re.VERBOSE,
)
_IGNORED_LINE: Final = re.compile(r"[ \t\r]*(?:#.*)?(?:\n|\Z)")
_VARIABLES: Final = ("DPDK_DEV", "ENCAP_IP", "BOND_TYPE", "VLAN_TAG", "DPDK_QUEUES", "DPDK_MTU")
_BOND_MODES: Final = {
    **dict.fromkeys(("active-backup", "1"), "active-backup"),
    **dict.fromkeys(("balance-slb", "0"), "balance-slb"),
    **dict.fromkeys(("lacp", "4"), "balance-tcp"),
}


class Configuration(NamedTuple):
    """The DPDK settings of one node."""

    bridge: str
    devices: tuple[str, ...]
    """The `dpdk-devargs` of each NIC."""
    address: str
    """The tunnel address with its prefix length."""
    bond_mode: str
    vlan: int
    queues: int
    mtu: int
    """The MTU of the NICs and the bridge, or 0 for the default of Open vSwitch."""
    settings: dict[str, str]
    """Entries of `other_config` in the Open_vSwitch row."""


def read() -> Configuration:
    """Return this node's configuration. Raises ToolError with the remedy."""
    directory = Path(os.environ.get("DPDK_CONFIG_DIR", "/opt/ovs-config"))
    file = directory / "ovs-dpdk-config"
    if not file.is_file():
        raise ToolError(f"{file} does not exist: create it on the node, with DPDK_DEV=PCI-ADDRESS and ENCAP_IP=CIDR")
    try:
        return _checked(assignments(file.read_text()), _settings(directory / "config.cfg"))
    except ValueError as error:
        raise ToolError(f"{file}: {error}") from None


def assignments(text: str) -> dict[str, list[str]]:
    """Return the words of each variable of a shell fragment. Raises ValueError for anything but a literal value."""
    variables = {}
    position = 0
    while position < len(text):
        if ignored := _IGNORED_LINE.match(text, position):
            position = ignored.end()
            continue
        assignment = _ASSIGNMENT.match(text, position)
        value = (assignment["array"] or assignment["word"] or "") if assignment else ""
        if assignment is None or "$" in value or "`" in value:
            line = text.count("\n", 0, position) + 1
            raise ValueError(f"line {line} is not NAME=VALUE or NAME=(VALUE …). Write values literally: nothing is run")
        variables[assignment["name"]] = [word for word in shlex.split(value, comments=True) if word]
        position = assignment.end()
    return variables


def _checked(variables: dict[str, list[str]], settings: dict[str, str]) -> Configuration:
    """Return the configuration that the file's variables describe. Raises ValueError with the remedy."""
    if unknown := sorted(variables.keys() - set(_VARIABLES)):
        raise ValueError(f"{unknown[0]} has no effect. Remove it, or use one of {', '.join(_VARIABLES)}")
    devices = tuple(variables.get("DPDK_DEV", ()))
    texts = {name: " ".join(words) for name, words in variables.items()}
    if not devices:
        raise ValueError("DPDK_DEV is missing. Set it to the PCI address of the NIC for tunnels")
    bond_type = texts.get("BOND_TYPE", "")
    if bond_type and bond_type not in _BOND_MODES:
        raise ValueError(f"BOND_TYPE is {bond_type!r}. Use active-backup, balance-slb or lacp")
    if bool(bond_type) != (len(devices) > 1):
        raise ValueError("a bond needs both BOND_TYPE and several devices in DPDK_DEV=(…). Set both or neither")
    queues = texts.get("DPDK_QUEUES") or os.environ.get("DPDK_QUEUES", "1")
    return Configuration(
        bridge=os.environ.get("DPDK_TUNNEL_IFACE") or "br-phy",
        devices=devices,
        address=_address(texts.get("ENCAP_IP", "")),
        bond_mode=_BOND_MODES.get(bond_type, ""),
        vlan=_number("VLAN_TAG", texts.get("VLAN_TAG") or "0", 0, 4094),
        queues=_number("DPDK_QUEUES", queues, 1, 1024),
        mtu=_number("DPDK_MTU", texts["DPDK_MTU"], 576, 9702) if texts.get("DPDK_MTU") else 0,
        settings=settings,
    )


def _address(text: str) -> str:
    problem = f"ENCAP_IP is {text!r}. Write the tunnel address with its network's prefix length, as in 192.0.2.5/24"
    try:
        address = ipaddress.ip_interface(text)
    except ValueError:
        raise ValueError(problem) from None
    if address.network.num_addresses == 1:
        raise ValueError(problem)
    return str(address)


def _number(name: str, text: str, least: int, most: int) -> int:
    if not is_whole(text, least, most):
        raise ValueError(f"{name} is {text!r}. Write a number from {least} to {most}")
    return int(text)


def _settings(file: Path) -> dict[str, str]:
    """Return the settings of the chart, overridden by the lines of the node's file. Raises ToolError."""
    given = json.loads(os.environ.get("DPDK_SETTINGS") or "{}")
    settings = {key: value if isinstance(value, str) else json.dumps(value) for key, value in given.items()}
    lines = file.read_text().splitlines() if file.exists() else []
    for line in map(str.strip, lines):
        if not line or line.startswith("#"):
            continue
        setting = re.fullmatch(r"([\w-]+)=(.+)", line)
        if setting is None:
            raise ToolError(f"{file}: {line!r} is not KEY=VALUE. Write one entry of other_config on each line")
        settings[setting[1]] = setting[2].strip('"')
    if settings.setdefault("dpdk-init", "true") != "true":
        raise ToolError("dpdk-init must be true. Remove the setting, or the node's label ovn.kubernetes.io/ovs_dp_type")
    return settings
