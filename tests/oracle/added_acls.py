"""The ACLs that Kube-OVN does not write, and that the oracle therefore does not describe.

Some exempt a pod's own node. Some keep ARP requests for an external subnet from another switch of its VLAN: see
`tests/unit/compile/vpcs/test_isolation.py`. Some let a pod reach its own EIP: see `docs/reference/nat.md`. The
others accompany an ACL that drops: see `tests/cluster/test_denials.py`.
"""

from __future__ import annotations

import copy
from typing import Any

from tests.oracle.world import Json

_COMPANION_MATCHES = ("0", "ct_mark.blocked == 1")
_HAIRPIN_MATCHES = ("flags.loopback == 1 && ip4.src == {169.254.169.5}", "flags.loopback == 1 && ip6.src == {fd69::5}")


def _is_added(parent: str, priority: int, match: str) -> bool:
    if match.startswith(f'inport == "localnet.{parent}" && arp.op == 1 && arp.tpa == ') and "/" in match:
        return True
    if priority == 32765 and match.startswith("(icmp4.type == 0 || icmp6.type == 129) && "):
        return True
    return parent.startswith("node.") or match in _HAIRPIN_MATCHES or (priority == 0 and match in _COMPANION_MATCHES)


def without(tables: Any) -> Any:
    """Return a database without these ACLs."""
    tables = copy.deepcopy(tables)
    acls = tables["ACL"]
    for parent in (*tables["Port_Group"].values(), *tables["Logical_Switch"].values()):
        added = {
            uuid for uuid in parent["acls"] if _is_added(parent["name"], acls[uuid]["priority"], acls[uuid]["match"])
        }
        parent["acls"] = frozenset(parent["acls"]) - added
        for uuid in added:
            del acls[uuid]
    return tables


def other_operations(operations: list[Json]) -> list[Json]:
    """Return a plan's operations without those that insert these ACLs."""

    def inserts(operation: Json) -> bool:
        if (operation.get("table"), operation["operation"]) != ("ACL", "insert"):
            return False
        parent, _direction, priority, match, _tier = operation["key"]
        return _is_added(parent, priority, match)

    return [operation for operation in operations if not inserts(operation)]
