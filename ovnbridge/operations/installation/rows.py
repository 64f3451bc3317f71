"""Prepares NB for the other project's controller, while no controller runs.

Each controller deletes only the rows that it recognises. Any other row stays in force for ever, although no object
describes it. So this module marks such rows for the successor, or deletes them:

- To ovnbridge: Kube-OVN before 1.15 has static routes without any external_ids. They get the vendor mark.
- To Kube-OVN: the rows of `Feature.not_in_kube_ovn` are deleted. The port groups of policies stay, because pods
  would be unprotected until Kube-OVN has written its own. They are disguised as the groups of NetworkPolicies that do
  not exist, which Kube-OVN deletes at its start. It finds a group by the name NAME.NAMESPACE, so `sel1f` becomes
  `sel1f.ovnbridge` with `np=ovnbridge/sel1f`.

The functions return groups of OVSDB operations, and each group is one consistent step. A second call returns what is
still to do.
"""

from __future__ import annotations

import re
from collections.abc import Container, Iterator
from typing import Any, Final

from ovnbridge.compile import ecmp
from ovnbridge.engine.stored import StoredRow
from ovnbridge.features import FEATURES
from ovnbridge.model.ovn import VENDOR
from ovnbridge.operations.installation.cluster import Json
from ovnbridge.ovsdb.commit import fence
from ovnbridge.ovsdb.log import WireTables, read_log, standalone_record

DISGUISE: Final = "ovnbridge"
"""The namespace in the key `np` of disguised groups and sets."""
_OWN_OPTIONS: Final = ("bfd-min-rx", "bfd-min-tx")
_POLICY_KEYS: Final = frozenset({"selects", "cidrs"})
_SECURITY_GROUP: Final = "ovn.sg."
_REFERENCE: Final = re.compile(r"(?<=[@$])[\w.]+?(?=(?:_ip[46])?(?:[^\w.]|$))")
"""The name of a group in a match: `@NAME`, or `$NAME_ip4` for the address set that OVN derives from it."""


def ids_of(row: Json) -> dict[str, str]:
    """Return the external_ids of a row in OVSDB's JSON."""
    return dict(row.get("external_ids", ["map", []])[1])


def _elements(value: Any) -> list[Any]:
    """Return the elements of a set, which may be written as its only element."""
    if value is None:
        return []
    return list(value[1]) if isinstance(value, list) and value[0] == "set" else [value]


def _children(tables: WireTables, parent: Json, column: str, table: str) -> Iterator[tuple[str, Json]]:
    for _, uuid in _elements(parent.get(column)):
        yield uuid, tables[table][uuid]


def _marked(tables: WireTables, table: str) -> Iterator[tuple[str, Json]]:
    return ((uuid, row) for uuid, row in tables.get(table, {}).items() if ids_of(row).get("vendor") == VENDOR)


def _operation(verb: str, table: str, uuid: str, **fields: Any) -> Json:
    return {"op": verb, "table": table, "where": [["_uuid", "==", ["uuid", uuid]]], **fields}


def _detach(table: str, uuid: str, column: str, child: str) -> Json:
    """Remove a child from its parent. The server then deletes the child."""
    return _operation("mutate", table, uuid, mutations=[[column, "delete", ["uuid", child]]])


def _with_ids(row: Json, **ids: str) -> Json:
    return {"external_ids": ["map", sorted({**ids_of(row), **ids}.items())]}


# -- To ovnbridge


def _unmarked_routes(tables: WireTables) -> list[str]:
    """Return the UUIDs of Kube-OVN's static routes without a mark. Since 1.15, such a route is an administrator's."""
    if any(ids_of(row).keys() & {"kube-ovn-version", fence.KEY} for row in tables.get("NB_Global", {}).values()):
        return []
    return [
        uuid
        for _, router in _marked(tables, "Logical_Router")
        for uuid, route in _children(tables, router, "static_routes", "Logical_Router_Static_Route")
        if not ids_of(route)
    ]


def for_ovnbridge(tables: WireTables) -> Iterator[list[Json]]:
    """Yield the changes after which ovnbridge recognises all of Kube-OVN's rows."""
    for uuid in _unmarked_routes(tables):
        yield [_operation("update", "Logical_Router_Static_Route", uuid, row=_with_ids({}, vendor=VENDOR))]


def with_marked_routes(backup: bytes) -> bytes:
    """Return a backup of NB with the changes of `for_ovnbridge`, for a dry run."""
    routes = dict.fromkeys(_unmarked_routes(read_log(backup)[1]), _with_ids({}, vendor=VENDOR))
    return backup + standalone_record({"Logical_Router_Static_Route": routes}) if routes else backup


# -- To Kube-OVN


def for_kube_ovn(tables: WireTables) -> Iterator[list[Json]]:
    """Yield the changes after which Kube-OVN recognises every row with the vendor mark."""
    yield from _own_children(tables)
    for uuid, router in _marked(tables, "Logical_Router"):
        yield from _router_policies(tables, uuid, router)
    yield from _own_rows(tables)
    yield from _disguised_policies(tables)
    for uuid, row in tables.get("NB_Global", {}).items():
        if fence.KEY in ids_of(row):
            mutations = [["external_ids", "delete", fence.KEY], ["options", "delete", ["set", list(_OWN_OPTIONS)]]]
            yield [_operation("mutate", "NB_Global", uuid, mutations=mutations)]


def _own_children(tables: WireTables) -> Iterator[list[Json]]:
    """Remove ovnbridge's ACLs and ports from the switches and groups that Kube-OVN keeps."""
    for table in ("Logical_Switch", "Port_Group"):
        for uuid, parent in _marked(tables, table):
            for child, acl in _children(tables, parent, "acls", "ACL"):
                if ids_of(acl).get("vendor") != VENDOR:
                    continue
                if FEATURES.kube_ovn_lacks(_stored("ACL", acl, _stored(table, parent))):
                    yield [_detach(table, uuid, "acls", child)]
                elif parent["name"].startswith(_SECURITY_GROUP) and acl.get("options", ["map", []])[1]:
                    # Kube-OVN applies all ACLs of security groups before load balancing.
                    yield [_operation("update", "ACL", child, row={"options": ["map", []]})]
    for uuid, switch in _marked(tables, "Logical_Switch"):
        for child, port in _children(tables, switch, "ports", "Logical_Switch_Port"):
            if FEATURES.kube_ovn_lacks(_stored("Logical_Switch_Port", port, _stored("Logical_Switch", switch))):
                yield [_detach("Logical_Switch", uuid, "ports", child)]


def _stored(table: str, row: Json, parent: StoredRow | None = None, routers: Container[str] = ()) -> StoredRow:
    ids = {name: value for name, value in ids_of(row).items() if name != "vendor"}
    columns = {
        name: row[name] for name in ("name", "priority", "match", "action") if isinstance(row.get(name), str | int)
    }
    return StoredRow(table=table, ids=ids, parent=parent, routers=routers, **columns)


def _router_policies(tables: WireTables, uuid: str, router: Json) -> Iterator[list[Json]]:
    """Remove ovnbridge's own policies, and join the policies of one entry of `policyRoutes` again."""
    divided: dict[tuple[int, str], dict[str, Json]] = {}
    for child, policy in _children(tables, router, "policies", "Logical_Router_Policy"):
        if ids_of(policy).get("vendor") != VENDOR:
            continue
        priority = policy.get("priority", 0)
        if FEATURES.kube_ovn_lacks(_stored("Logical_Router_Policy", policy, _stored("Logical_Router", router))):
            yield [_detach("Logical_Router", uuid, "policies", child)]
        elif whole := ecmp.undivided(policy["match"]):
            divided.setdefault((priority, whole), {})[child] = policy
    for (_, match), policies in divided.items():
        first, *others = policies
        hops = sorted({hop for policy in policies.values() for hop in _elements(policy.get("nexthops"))})
        joined = _operation("update", "Logical_Router_Policy", first, row={"match": match, "nexthops": ["set", hops]})
        yield [joined, *(_detach("Logical_Router", uuid, "policies", other) for other in others)]


def _own_rows(tables: WireTables) -> Iterator[list[Json]]:
    """Delete ovnbridge's own routers, load balancers, groups and sets."""
    routers = {router["name"] for _, router in _marked(tables, "Logical_Router")}
    for table in ("Logical_Router", "Load_Balancer", "Port_Group", "Address_Set"):
        for uuid, row in _marked(tables, table):
            if FEATURES.kube_ovn_lacks(_stored(table, row, routers=routers)):
                yield [_operation("delete", table, uuid)]


def _disguised_policies(tables: WireTables) -> Iterator[list[Json]]:
    """Rename each policy group, and the references to it. Kube-OVN deletes the address sets with the last group."""
    groups = {uuid: group for uuid, group in _marked(tables, "Port_Group") if ids_of(group).keys() & _POLICY_KEYS}
    matches = {uuid: acl["match"] for uuid, acl in _marked(tables, "ACL")}
    referrers: dict[str, list[str]] = {}
    for uuid, match in matches.items():
        for name in set(_REFERENCE.findall(match)):
            referrers.setdefault(name, []).append(uuid)
    policy = ""
    for uuid, group in groups.items():
        name = group["name"].removesuffix(f".{DISGUISE}")
        policy = f"{DISGUISE}/{name}"
        if name != group["name"]:
            continue
        columns = {"name": f"{name}.{DISGUISE}", **_with_ids(group, np=policy)}
        changes = [_operation("update", "Port_Group", uuid, row=columns)]
        for acl in referrers.get(name, ()):
            matches[acl] = _renamed(matches[acl], name, columns["name"])
            changes.append(_operation("update", "ACL", acl, row={"match": matches[acl]}))
        yield changes
    for uuid, addresses in _marked(tables, "Address_Set"):
        if not ids_of(addresses).keys() & _POLICY_KEYS or "np" in ids_of(addresses):
            continue
        is_of_large_layout = addresses["name"].endswith(("_ip4", "_ip6"))  # Kube-OVN's group will have that set
        if policy and not is_of_large_layout:
            yield [_operation("update", "Address_Set", uuid, row=_with_ids(addresses, np=f"{policy}/ingress"))]
        else:
            yield [_operation("delete", "Address_Set", uuid)]


def _renamed(match: str, old: str, new: str) -> str:
    return _REFERENCE.sub(lambda found: new if found[0] == old else found[0], match)


def disguised_leftovers(tables: WireTables) -> Iterator[list[Json]]:
    """Yield the deletion of each disguised row. Kube-OVN leaves them if `--gc-interval=0` turns its clean-up off."""
    for table in ("Port_Group", "Address_Set"):
        for uuid, row in _marked(tables, table):
            if ids_of(row).keys() & _POLICY_KEYS:
                yield [_operation("delete", table, uuid)]


def enforced_policies(tables: WireTables) -> set[str]:
    """Return NAMESPACE/NAME of the NetworkPolicies for which Kube-OVN has a port group."""
    return {ids_of(group).get("np", "") for group in tables.get("Port_Group", {}).values()}
