"""The doctor's checks of OVN itself: its database servers, its versions and defects, and a Neutron that shares it."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.ovn_defects import DEFECTS, affects, northd_release, release_text
from ovnbridge.compile.subnets.foreign import NEUTRON_DROP_GROUP
from ovnbridge.model.names import VERSION_MISMATCH
from ovnbridge.operations.findings import Facts, Finding

_START: Final = "start it (ovn-central), or correct the address; running pods keep working, but new pods get no network"


def databases(facts: Facts) -> Iterator[Finding]:
    """Report NB and SB servers that are unreachable or not in a working Raft cluster."""
    for server in facts.databases:
        where = (f"{server.name} {server.remote}",)
        if not server.reached:
            yield Finding("database-unreachable", "error", where, server.reason or "no answer", _START)
        elif not server.connected:
            message = "the server is not connected to its cluster (no leader, or it was removed)"
            status_command = _raft_status_command(server.name)
            yield Finding("database-disconnected", "error", where, message, status_command)
    for name in sorted({server.name for server in facts.databases if server.clustered}):
        members = [server for server in facts.databases if server.name == name and server.clustered and server.reached]
        leaders = [server.remote for server in members if server.leader]
        if len(members) > 1 and len(leaders) != 1:
            message = f"{len(leaders)} of {len(members)} servers report that they are the leader"
            servers = tuple(f"{name} {server.remote}" for server in members)
            yield Finding("database-leader", "error", servers, message, _raft_status_command(name))


def _raft_status_command(name: str) -> str:
    """Return the command that shows a server's Raft status."""
    socket = "ovnnb_db" if name == "OVN_Northbound" else "ovnsb_db"
    return f"on each server: ovn-appctl -t /run/ovn/{socket}.ctl cluster/status {name}"


def version_mismatches(facts: Facts) -> Iterator[Finding]:
    """Report nodes whose ovn-controller ignores changes because its version differs from northd's."""
    for name, node in sorted(facts.all("Node").items()):
        if mismatch := node.metadata.annotation(VERSION_MISMATCH):
            message = f"{mismatch}: new pods and changes of Services and policies may wait there"
            action = "finish the rollout of ovn-central, ovs-ovn and ovn-controller with one image"
            yield Finding("ovn-version-mismatch", "error", (f"Node {name}",), message, action)


def has_neutron(facts: Facts) -> bool:
    """Return whether Neutron has ever started with this database."""
    return NEUTRON_DROP_GROUP in facts.rows.get("Port_Group", {})


def neutron_settings(facts: Facts) -> Iterator[Finding]:
    """Report the settings with which Neutron changes the cluster's network."""
    if not has_neutron(facts):
        return
    options = facts.rows.get("NB_Global", {}).get((), {}).get("options") or {}
    if options.get("ignore_lsp_down") == "false":
        message = "Neutron has set ignore_lsp_down=false, so OVN answers no ARP request for a Vip without a bound port"
        action = "in Neutron, set `[ovn_nb_global] ignore_lsp_down = true` and restart its maintenance worker"
        yield Finding("neutron-setting", "warning", ("NB_Global",), message, action)
    message = "Neutron uses this database. In repair mode, its synchronisation deletes the ACLs of every Subnet"
    action = "in Neutron, keep `[ovn] neutron_sync_mode = log`, and see docs/guide/openstack.md before a repair"
    yield Finding("neutron-setting", "note", ("Neutron",), message, action)


def active_workarounds(facts: Facts) -> Iterator[Finding]:
    """Report the workarounds that apply to the release of ovn-northd, in one note."""
    release = northd_release(facts.rows.get("NB_Global", {}).get((), {}))
    names = tuple(defect.name for defect in DEFECTS if release is not None and affects(defect, release))
    if release is not None and names:
        message = f"the controller works around these defects of OVN {release_text(release)}"
        yield Finding("ovn-workaround", "note", names, message, "no action is needed")
