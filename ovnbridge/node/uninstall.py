"""Removes ovnbridge's state from a node. `ovnbridge uninstall` runs this on each node.

The daemons and the agent must have stopped. State is found by its names and markers, so a second run finds nothing.
Only the image's tools are used, and nothing needs a working network.
"""

from __future__ import annotations

import json
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

from ovnbridge.model.evpn import links_of, vni_of_link
from ovnbridge.node.cni import runtime
from ovnbridge.node.cni.install import PLUGIN_NAME, STANDARD, STANDARD_DIRECTORY
from ovnbridge.node.compile.provider_network import CARRIED, INTERFACE, NETWORK, ProviderBridge
from ovnbridge.node.compile.rows import PROTOCOL
from ovnbridge.node.dataplane import host_tables
from ovnbridge.node.ipsec.keys import KEYS
from ovnbridge.node.names import link_number
from ovnbridge.node.provider.bridges import give_back
from ovnbridge.node.provider.uplink import restore
from ovnbridge.ovn.databases import directory
from ovnbridge.ovn.local_ovs import database_directory, run_directory

TABLE: Final = "ovnbridge"
_LINKS: Final = ("ovn0", "br-int", "br-phy", "ovs-netdev", "genev_sys_6081", "vxlan_sys_4789")


def clean_node(configuration: Path, plugins: Path) -> list[str]:
    """Remove everything, and return a description of each step. A failed step does not stop the others."""
    steps = (
        _network_configuration(configuration),
        *map(_plugins, (plugins, *runtime.plugin_directories())),
        _moved_addresses(),
        return_interfaces(database_directory() / "conf.db"),
        _links(),
        _names(),
        _rules(),
        _state(),
    )
    return [result for step in steps for result in step]


def clean_rules() -> list[str]:
    """Remove only what Kube-OVN would not replace. Return a description of each step.

    That is ovnbridge's rules. On the userspace datapath, Kube-OVN also expects a provider NIC's addresses on the NIC.
    """
    return [*_rules(), *return_interfaces(database_directory() / "conf.db", datapath="netdev")]


def _network_configuration(directory: Path) -> Iterator[str]:
    """Remove the CNI configuration. This comes first, so that the node accepts no new pods."""
    for path in directory.glob("*-kube-ovn.conflist*"):
        path.unlink()
        yield f"{path.name}: network configuration"


def _plugins(directory: Path) -> Iterator[str]:
    """Remove ovnbridge's plug-in, and the standard plug-ins that are identical to those in the image."""
    for name in (PLUGIN_NAME, *STANDARD):
        path = directory / name
        brought = STANDARD_DIRECTORY / name
        if path.exists() and (name == PLUGIN_NAME or _has_same_content(path, brought)):
            path.unlink()
            yield f"{name}: CNI plug-in"


def _has_same_content(path: Path, other: Path) -> bool:
    return other.exists() and path.read_bytes() == other.read_bytes()


def _moved_addresses() -> Iterator[str]:
    """Move the addresses of `br-phy` back to their interfaces (see `ovn/node.py`)."""
    record = database_directory() / "moved-addresses.json"
    if not record.exists():
        return
    for interface, addresses in json.loads(record.read_text()).items():
        for address in addresses:
            _run("ip", "address", "del", address, "dev", "br-phy")
            yield _attempt(
                f"{address}: moved back to {interface}", "ip", "address", "replace", address, "dev", interface
            )
    record.unlink()


def return_interfaces(database: Path, *, datapath: str | None = None) -> Iterator[str]:
    """Move the host's addresses from the provider bridges in the database file back to their interfaces.

    `datapath` selects the bridges of one type.
    """
    where = [] if datapath is None else [["datapath_type", "==", datapath]]
    query = ["Open_vSwitch", {"op": "select", "table": "Bridge", "where": where, "columns": ["name", "external_ids"]}]
    answers = json.loads(_run("ovsdb-tool", "query", str(database), json.dumps(query)) or "[]")
    rows = [row for answer in answers for row in answer.get("rows", ())]
    for row in rows:
        ids = dict(row["external_ids"][1])
        if NETWORK not in ids:
            continue
        try:
            result = give_back(ProviderBridge(row["name"], ids[INTERFACE], carried=ids.get(CARRIED, "")))
        except OSError as error:
            result = f"{row['name']}: addresses NOT RESTORED: {error}"
        if datapath is not None:  # Open vSwitch goes on, and a later agent must move the addresses again.
            _run("ovs-vsctl", "--no-wait", "remove", "Bridge", row["name"], "external_ids", CARRIED)
        if result:
            yield result


def _links() -> Iterator[str]:
    """Delete the kernel datapath with its ports, and then the remaining links. Their routes go with them."""
    if "ovs-system" in _run("ovs-dpctl", "dump-dps"):
        yield _attempt("ovs-system: datapath", "ovs-dpctl", "del-dp", "ovs-system")
    existing = {link["ifname"] for link in json.loads(_run("ip", "-j", "link") or "[]")}
    for name in sorted(existing):
        if (vni := vni_of_link(name)) is not None:
            if name != links_of(vni).peer:  # It goes with the other end of its veth pair.
                yield _attempt(f"{name}: link", "ip", "link", "del", name)
        elif name in _LINKS or link_number(name) is not None or name.endswith("_h"):  # the host ends of pod veth pairs
            yield _attempt(f"{name}: link", "ip", "link", "del", name)


def _names() -> Iterator[str]:
    """Restore interface names, and delete the VLAN interfaces that were created for provider networks."""
    try:
        yield from restore(())[0]
    except OSError as error:
        yield f"interface names NOT RESTORED: {error}"


def _rules() -> Iterator[str]:
    """Remove the nftables table, the rules in other programs' chains, and the policy routes and ip rules."""
    for family in ("-4", "-6"):
        if _run("ip", family, "rule", "show", "protocol", str(PROTOCOL)):
            yield _attempt(f"ip {family}: rules", "ip", family, "rule", "flush", "protocol", str(PROTOCOL))
            _run("ip", family, "route", "flush", "table", "all", "proto", str(PROTOCOL))
    listed: list[dict[str, Any]] = json.loads(_run("nft", "-j", "list", "ruleset") or "{}").get("nftables", [])
    for entry in listed:
        table = entry.get("table")
        rule = entry.get("rule")
        if table and table["name"] == TABLE:
            yield _attempt(f"{TABLE}: firewall table", "nft", "delete", "table", table["family"], TABLE)
        elif rule and rule["table"] != TABLE and rule.get("comment", "").partition(":")[0] == host_tables.COMMENT:
            place = (rule["family"], rule["table"], rule["chain"])
            yield _attempt(f"{' '.join(place)}: rule", "nft", "delete", "rule", *place, "handle", str(rule["handle"]))
    for chain in (entry["chain"] for entry in listed if entry.get("chain", {}).get("name") == host_tables.OWN_CHAIN):
        place = (chain["family"], chain["table"], chain["name"])
        yield _attempt(f"{' '.join(place)}: chain", "nft", "delete", "chain", *place)
    try:
        yield from [_attempt(" ".join(command), *command) for command in host_tables.legacy_removals()]
    except OSError as error:
        yield f"rules of iptables-legacy NOT REMOVED: {error}"


def _state() -> Iterator[str]:
    """Delete the contents of the state directories, including hidden lock files."""
    for volume in (run_directory() / "vhost_sockets").glob("*"):
        _run("umount", "--lazy", str(volume))  # the files in a pod's volume must stay
    folders = (database_directory(), directory(), run_directory(), KEYS)
    for folder in filter(Path.is_dir, folders):
        for path in folder.iterdir():
            if path.is_dir():
                shutil.rmtree(path, ignore_errors=True)
            else:
                path.unlink(missing_ok=True)
    yield "files of Open vSwitch and OVN"


def _run(*command: str) -> str:
    """Run a tool and return its output, or "" if it fails or is missing."""
    try:
        done = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
    except (OSError, subprocess.TimeoutExpired):
        return ""
    return done.stdout if done.returncode == 0 else ""


def _attempt(description: str, *command: str) -> str:
    done = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
    return description if done.returncode == 0 else f"{description} NOT REMOVED: {done.stderr.strip()}"
