"""Takes everything off a node that the network has put there: the part of `ovnbridge uninstall` that runs on each.

The daemons and the agent have ended before. What they leave is found by its marks, so a second run finds nothing. Only
the tools of the image are used: nothing here may depend on a working network.
"""

from __future__ import annotations

import json
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

from ovnbridge.node.cni.install import PLUGIN_NAME, STANDARD, STANDARD_DIRECTORY
from ovnbridge.node.compile.provider_network import CARRIED, INTERFACE, NETWORK, ProviderBridge
from ovnbridge.node.compile.rows import PROTOCOL
from ovnbridge.node.ipsec.keys import KEYS
from ovnbridge.node.provider.bridges import give_back
from ovnbridge.node.provider.uplink import restore
from ovnbridge.ovn.databases import directory
from ovnbridge.ovn.node import database_directory, run_directory

TABLE: Final = "ovnbridge"
_MARK: Final = "ovnbridge"
"""Comment of rules that are in others' chains."""
_LINKS: Final = ("ovn0", "br-int", "br-phy", "ovs-netdev", "genev_sys_6081", "vxlan_sys_4789")


def clean_node(configuration: Path, plugins: Path) -> list[str]:
    """Remove it all; returns what was removed, in words. What fails is told there too and does not stop the rest."""
    steps = (
        _network_configuration(configuration),
        _plugins(plugins),
        _moved_addresses(),
        return_interfaces(database_directory() / "conf.db"),
        _links(),
        _names(),
        _rules(),
        _state(),
    )
    return [told for step in steps for told in step]


def clean_rules() -> list[str]:
    """Remove only what Kube-OVN would not replace with its own: our rules. Returns what was removed, in words."""
    return list(_rules())


def _network_configuration(directory: Path) -> Iterator[str]:
    """First of all: from then on the node takes no new pods."""
    for path in directory.glob("*-kube-ovn.conflist*"):
        path.unlink()
        yield f"{path.name}: network configuration"


def _plugins(directory: Path) -> Iterator[str]:
    """Ours, and the standard ones that are the very files that we brought."""
    for name in (PLUGIN_NAME, *STANDARD):
        path, brought = directory / name, STANDARD_DIRECTORY / name
        if path.exists() and (name == PLUGIN_NAME or _same(path, brought)):
            path.unlink()
            yield f"{name}: CNI plug-in"


def _same(one: Path, other: Path) -> bool:
    return other.exists() and one.read_bytes() == other.read_bytes()


def _moved_addresses() -> Iterator[str]:
    """Give back the addresses that `br-phy` had taken over (see `ovn/node.py`)."""
    note = database_directory() / "moved-addresses.json"
    if not note.exists():
        return
    for interface, addresses in json.loads(note.read_text()).items():
        for address in addresses:
            _run("ip", "address", "del", address, "dev", "br-phy")
            yield _told(f"{address}: given back to {interface}", "ip", "address", "replace", address, "dev", interface)
    note.unlink()


def return_interfaces(database: Path) -> Iterator[str]:
    """Give back what bridges of provider networks carry for the host; what they are for is in their rows."""
    query = ["Open_vSwitch", {"op": "select", "table": "Bridge", "where": [], "columns": ["name", "external_ids"]}]
    found = json.loads(_run("ovsdb-tool", "query", str(database), json.dumps(query)) or "[]")
    for row in (row for answer in found for row in answer.get("rows", ())):
        ids = dict(row["external_ids"][1])
        if NETWORK not in ids:
            continue
        try:
            told = give_back(ProviderBridge(row["name"], ids[INTERFACE], carried=ids.get(CARRIED, "")))
        except OSError as error:
            told = f"{row['name']}: addresses STAY: {error}"
        if told:
            yield told


def _links() -> Iterator[str]:
    """The switch's datapath in the kernel with all its ports, then what had a life of its own; routes go with them."""
    if "ovs-system" in _run("ovs-dpctl", "dump-dps"):
        yield _told("ovs-system: datapath", "ovs-dpctl", "del-dp", "ovs-system")
    there = {link["ifname"] for link in json.loads(_run("ip", "-j", "link") or "[]")}
    for name in sorted(there):
        if name in _LINKS or name.endswith("_h"):  # the node's ends of pods' interfaces
            yield _told(f"{name}: link", "ip", "link", "del", name)


def _names() -> Iterator[str]:
    """Interfaces that were renamed for provider networks, and VLAN interfaces that were made for them."""
    try:
        yield from restore(())[0]
    except OSError as error:
        yield f"names of interfaces STAY: {error}"


def _rules() -> Iterator[str]:
    """Our own table, our rules in the chains of others, and routes and ip rules for external gateways."""
    for family in ("-4", "-6"):
        if _run("ip", family, "rule", "show", "protocol", str(PROTOCOL)):
            yield _told(f"ip {family}: rules", "ip", family, "rule", "flush", "protocol", str(PROTOCOL))
            _run("ip", family, "route", "flush", "table", "all", "proto", str(PROTOCOL))
    listed: list[dict[str, Any]] = json.loads(_run("nft", "-j", "list", "ruleset") or "{}").get("nftables", [])
    for entry in listed:
        table, rule = entry.get("table"), entry.get("rule")
        if table and table["name"] == TABLE:
            yield _told(f"{TABLE}: firewall table", "nft", "delete", "table", table["family"], TABLE)
        elif rule and rule["table"] != TABLE and rule.get("comment") == _MARK:
            place = (rule["family"], rule["table"], rule["chain"])
            yield _told(f"{' '.join(place)}: rule", "nft", "delete", "rule", *place, "handle", str(rule["handle"]))


def _state() -> Iterator[str]:
    """Also files whose names begin with a dot: locks."""
    folders = (database_directory(), directory(), run_directory(), KEYS)
    for path in (path for folder in folders if folder.is_dir() for path in folder.iterdir()):
        if path.is_dir():
            shutil.rmtree(path, ignore_errors=True)
        else:
            path.unlink(missing_ok=True)
    yield "files of Open vSwitch and OVN"


def _run(*command: str) -> str:
    """A tool's output; empty when it fails, or is not there."""
    try:
        done = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
    except (OSError, subprocess.TimeoutExpired):
        return ""
    return done.stdout if done.returncode == 0 else ""


def _told(what: str, *command: str) -> str:
    done = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
    return what if done.returncode == 0 else f"{what} STAYS: {done.stderr.strip()}"
