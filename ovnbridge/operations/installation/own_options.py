"""Removes ovnbridge's options from the rows that Kube-OVN will use again.

Kube-OVN keeps an option that it does not know. A port with `requested-chassis` would then never bind on another node.
The list below has Kube-OVN's options and not ovnbridge's, so that a new option needs no entry. An option also stays if
the row had it before the migration, or if the controller leaves it to an administrator.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.model.ovn import GATEWAY_ORDER, NODES_WAIT, NORTHBOUND, RECOMPUTE_OPTION
from ovnbridge.operations.installation.cluster import Json
from ovnbridge.operations.installation.wire_rows import entries, ids_of, marked, removal
from ovnbridge.ovsdb.commit import fence
from ovnbridge.ovsdb.log import WireTables

_OF_KUBE_OVN: Final = {
    ("Logical_Switch", "other_config"): {"mcast_snoop", "mcast_querier", "mcast_ip4_src", "mcast_eth_src"},
    ("Logical_Switch_Port", "options"): {"network_name", "router-port", "virtual-ip", "virtual-parents", "arp_proxy"},
    ("Logical_Router", "options"): {
        "always_learn_from_arp_request",
        "dynamic_neigh_routers",
        "mac_binding_age_threshold",
    },
    ("Logical_Router_Port", "options"): {"route_table", "bfd-only"},
    ("Logical_Router_Policy", "options"): set(),
    ("Logical_Router_Static_Route", "options"): {"ecmp_symmetric_reply"},
    ("Load_Balancer", "options"): {"affinity_timeout", "ct_flush", "prefer_local_backend"},
    ("NAT", "options"): {"stateless", "staleless"},
}
_GLOBAL: Final = {"bfd-min-rx", "bfd-min-tx", "northd-backoff-interval-ms", RECOMPUTE_OPTION}
"""ovn-northd writes options of NB_Global too, so these are ovnbridge's."""


def removed(tables: WireTables, before: WireTables) -> Iterator[list[Json]]:
    """Yield the changes. `before` has the rows at the start of the migration, if they are known."""
    for (table, column), known in _OF_KUBE_OVN.items():
        managed = NORTHBOUND[table].own_entries.get(column)
        for uuid, row in marked(tables, table):
            options = entries(row, column)
            earlier = entries(before.get(table, {}).get(uuid, {}), column)
            added = {name for name, _ in options.items() - earlier.items() if managed is None or name in managed}
            is_migrating = "activation-strategy" in options  # Kube-OVN binds a machine's port in the same way.
            if added - known and not is_migrating:
                yield [removal(table, uuid, column, sorted(added - known))]
    for uuid, row in tables.get("Logical_Router_Port", {}).items():
        if GATEWAY_ORDER in ids_of(row):
            yield [removal("Logical_Router_Port", uuid, "external_ids", [GATEWAY_ORDER])]
    for uuid, row in tables.get("NB_Global", {}).items():
        if NODES_WAIT in ids_of(row):
            yield [removal("NB_Global", uuid, "external_ids", [NODES_WAIT])]
        if fence.KEY in ids_of(row):
            added = _GLOBAL - entries(before.get("NB_Global", {}).get(uuid, {}), "options").keys()
            yield [
                removal("NB_Global", uuid, "external_ids", [fence.KEY]),
                removal("NB_Global", uuid, "options", sorted(added)),
            ]
