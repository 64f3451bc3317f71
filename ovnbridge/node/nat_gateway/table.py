"""Keeps the nftables table of one gateway pod, and replaces Kube-OVN's rules with it. Blocking, inside the pod."""

from __future__ import annotations

import socket
import struct
from contextlib import suppress
from pathlib import Path
from typing import Final

from ovnbridge.node.nat_gateway import ruleset
from ovnbridge.node.nat_gateway.commands import listing, run
from ovnbridge.node.nat_gateway.ruleset import TABLE, Counters, Ruleset
from ovnbridge.programs import ToolError

_NETLINK_NETFILTER: Final = 12
_GET_GENERATION: Final = struct.pack("=IHHIIBBH", 20, 10 << 8 | 16, 1, 0, 0, 0, 0, 0)
"""The request NFT_MSG_GETGEN. The first attribute of its reply is the generation."""
_KUBE_OVN_CHAIN: Final = "DNAT_FILTER"
_KUBE_OVN_TABLES: Final = ("nat", "mangle", "kube-ovn")


class Table:
    """Writes only the difference, unless another program has changed nftables since the last write."""

    def __init__(self) -> None:
        self._written: Ruleset | None = None
        self._generation = 0

    def write(self, new: Ruleset) -> bool:
        """Make the table equal to `new` in one transaction. Return whether it was replaced. Raises ToolError."""
        generation = _generation()
        old, self._written = self._written if generation == self._generation else None, None
        script = ruleset.replacement(new, counters()) + _kube_ovn_tables() if old is None else ruleset.change(old, new)
        if script:
            run("nft", "-f", "-", stdin=script)
        if old is None:
            _clear_legacy_tables()
        self._written, self._generation = new, generation + bool(script)
        return old is None


def close() -> None:
    """Stop forwarding in a pod that has no table yet. Raises ToolError."""
    run("nft", "-f", "-", stdin=ruleset.CLOSED)


def counters() -> Counters:
    """Return the counters of the EIPs. A missing set has none."""
    found = {}
    for direction in ruleset.DIRECTIONS:
        for name in (f"{direction}_ip", f"{direction}_ip6"):
            with suppress(ToolError):
                sets = (item["set"] for item in listing("nft", "-j", f"list set {TABLE} {name}")["nftables"][1:])
                for element in (one["elem"] for each in sets for one in each.get("elem", ()) if isinstance(one, dict)):
                    if counter := element.get("counter"):
                        found[direction, str(element["val"])] = counter["packets"], counter["bytes"]
    return found


def _generation() -> int:
    """Return the number that the kernel increments with each nftables transaction in this namespace."""
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_NETFILTER) as sock:
        sock.settimeout(5)
        sock.send(_GET_GENERATION)
        return int.from_bytes(sock.recv(4096)[24:28])


def _kube_ovn_tables() -> str:
    """Return the commands that delete the tables of Kube-OVN's script, if it used iptables-nft or shared DNAT."""
    chains = [item["chain"] for item in listing("nft", "-j", "list chains ip")["nftables"] if "chain" in item]
    if not any(chain["name"] == _KUBE_OVN_CHAIN or chain["table"] == "kube-ovn" for chain in chains):
        return ""
    tables = {chain["table"] for chain in chains}
    return "".join(f"delete table ip {name}\n" for name in _KUBE_OVN_TABLES if name in tables)


def _clear_legacy_tables() -> None:
    """Empty the tables of Kube-OVN's script if it used iptables-legacy. Listing a table would create it."""
    try:
        tables = Path("/proc/thread-self/net/ip_tables_names").read_text(encoding="ascii").split()
    except FileNotFoundError:
        return
    if "nat" in tables and _KUBE_OVN_CHAIN in run("iptables-legacy", "-w", "-t", "nat", "-S"):
        for name in ("mangle", "nat"):
            for action in ("-F", "-X") if name in tables else ():
                run("iptables-legacy", "-w", "-t", name, action)
