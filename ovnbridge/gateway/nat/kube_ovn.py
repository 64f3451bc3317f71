"""Removes what Kube-OVN's script has written in a gateway pod. All functions block, and raise OSError."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from ovnbridge.node.linux.commands import batch, listing, run

_CHAIN: Final = "DNAT_FILTER"
_DEFAULT_CLASS: Final = 0x9999


def nftables_removal() -> str:
    """Return the `nft` commands that delete its tables, if it used iptables-nft or shared DNAT."""
    chains = [item["chain"] for item in listing("nft", "-j", "list chains ip")["nftables"] if "chain" in item]
    tables = {chain["table"] for chain in chains}
    if "kube-ovn" not in tables and all(chain["name"] != _CHAIN for chain in chains):
        return ""
    return "".join(f"delete table ip {name}\n" for name in ("nat", "mangle", "kube-ovn") if name in tables)


def clear_legacy_tables() -> None:
    """Empty its tables, if it used iptables-legacy."""
    names = Path("/proc/thread-self/net/ip_tables_names")  # Listing a table with iptables would create it.
    tables = names.read_text(encoding="ascii").split() if names.exists() else []
    if "nat" in tables and _CHAIN in run("iptables-legacy", "-w", "-t", "nat", "-S"):
        for name in sorted({"mangle", "nat"}.intersection(tables)):
            run("iptables-legacy", "-w", "-t", name, "-F")
            run("iptables-legacy", "-w", "-t", name, "-X")


def remove_qdiscs(link: str, *, has_ifb: bool) -> None:
    """Delete its HTB qdisc on a link, and the redirection to the link's ifb device."""
    for qdisc in listing("tc", "-j", "qdisc", "show", "dev", link):
        if qdisc["kind"] == "ingress" and has_ifb:
            batch("tc", [f"qdisc delete dev {link} ingress"])
        elif qdisc["kind"] == "htb" and int(str(qdisc["options"].get("default", 0)), 0) == _DEFAULT_CLASS:
            batch("tc", [f"qdisc delete dev {link} root"])
    if has_ifb:
        batch("ip", [f"link delete ifb-{link}"])
