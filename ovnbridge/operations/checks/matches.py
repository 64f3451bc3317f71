"""The doctor's check for ACLs and router policies that ovn-controller discards because of a name in their match."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Set
from typing import Any

from ovnbridge.compile.options import external_id
from ovnbridge.model import match
from ovnbridge.model.ovn import Key
from ovnbridge.operations.findings import Facts, Finding
from ovnbridge.ovsdb.replica import Replica

Rows = Mapping[str, Mapping[Key, Mapping[str, Any]]]


def switches_of_ports(replica: Replica) -> dict[str, str]:
    """Return the switch of each port by the port's UUID, as far as the ports name it."""
    switches = {}
    for key in replica.keys("Logical_Switch_Port"):
        port = replica.find("Logical_Switch_Port", key)
        if port is None:
            continue
        if switch := external_id(port, "ls"):
            switches[port.uuid] = switch
    return switches


def discarded(rows: Rows, switch_of: Mapping[str, str]) -> Iterator[tuple[str, Key, str]]:
    """Yield the table, key and reason of each NB rule with a name that OVN cannot resolve, including foreign rules.

    OVN resolves a port group on each switch separately, and only where the group has a port.
    """
    groups = {str(name): row.get("ports", ()) for name, row in rows.get("Port_Group", {}).items()}
    unknown = {name for name, ports in groups.items() if any(port not in switch_of for port in ports)}
    present = {name: {switch_of[port] for port in ports if port in switch_of} for name, ports in groups.items()}
    sets = {*map(str, rows.get("Address_Set", {})), *match.OWN_SETS}
    for table in ("ACL", "Logical_Router_Policy"):
        for key, row in rows.get(table, {}).items():
            parent = str(key[0]) if isinstance(key, tuple) else ""
            names = match.names(row.get("match", ""))
            applied: Set[str] = present.get(parent, {parent}) if table == "ACL" else {parent}
            for name in names.address_sets:
                if applied and name not in sets and match.group_of_set(name) not in groups:
                    yield table, key, f"address set ${name} does not exist"
            for name in names.port_groups:
                lacking = sorted(applied - present.get(name, set()))
                if lacking and name not in unknown:
                    why = f"has no port on {', '.join(lacking)}" if name in groups else "does not exist"
                    yield table, key, f"port group @{name} {why}"


def unresolved_matches(facts: Facts) -> Iterator[Finding]:
    """Report the rules that have no effect."""
    for table, key, reason in discarded(facts.rows, facts.switches):
        parent = key[0] if isinstance(key, tuple) else key
        message = f"OVN ignores the rule {facts.rows[table][key]['match']!r}: {reason}"
        action = "create the set or group, or correct the match in the object that defines this rule"
        yield Finding("match-not-resolved", "warning", (f"{table} of {parent}",), message, action)
