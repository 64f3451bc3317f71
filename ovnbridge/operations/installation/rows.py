"""Prepares NB for the other project's controller, while no controller runs.

Each controller deletes only the rows that it recognises. Any other row stays in force for ever, although no object
describes it. So this module marks such rows for the successor, or deletes them:

- To ovnbridge: Kube-OVN before 1.15 has static routes, ACLs and load balancers without external_ids. They get a mark.
  A router port gets a record of the order of its gateway chassis (`compile/inherited.py`).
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
from typing import Final

from ovnbridge.compile import ecmp
from ovnbridge.compile.nat.translations import DNAT_MARK
from ovnbridge.engine.stored import StoredRow
from ovnbridge.features import FEATURES
from ovnbridge.model.ovn import GATEWAY_ORDER, VENDOR
from ovnbridge.model.vendor import is_marked
from ovnbridge.operations.installation import own_options
from ovnbridge.operations.installation.cluster import Json
from ovnbridge.operations.installation.wire_rows import children, detach, elements, entries, ids_of, marked, operation
from ovnbridge.ovsdb.commit import fence
from ovnbridge.ovsdb.log import WireTables, read_log, standalone_record

DISGUISE: Final = "ovnbridge"
"""The namespace in the key `np` of disguised groups and sets."""
_POLICY_KEYS: Final = frozenset({"selects", "cidrs"})
_SECURITY_GROUP: Final = "ovn.sg."
_REFERENCE: Final = re.compile(r"(?<=[@$])[\w.]+?(?=(?:_ip[46])?(?:[^\w.]|$))")
"""The name of a group in a match: `@NAME`, or `$NAME_ip4` for the address set that OVN derives from it."""


def _with_ids(row: Json, **ids: str) -> Json:
    return {"external_ids": ["map", sorted({**ids_of(row), **ids}.items())]}


# -- To ovnbridge


def chassis_of(tables: WireTables, port: Json) -> dict[str, int]:
    """Return the priority of each chassis that can have a router port."""
    members = [row for _, row in children(tables, port, "gateway_chassis", "Gateway_Chassis")]
    for _, group in children(tables, port, "ha_chassis_group", "HA_Chassis_Group"):
        members += (row for _, row in children(tables, group, "ha_chassis", "HA_Chassis"))
    return {row["chassis_name"]: row.get("priority", 0) for row in members}


def _gateway_orders(tables: WireTables) -> WireTables:
    """Return new external_ids for Kube-OVN's gateway ports."""
    if any(fence.KEY in ids_of(row) for row in tables.get("NB_Global", {}).values()):
        return {}
    changed = {}
    for _, router in marked(tables, "Logical_Router"):
        for uuid, port in children(tables, router, "ports", "Logical_Router_Port"):
            priorities = chassis_of(tables, port) if elements(port.get("gateway_chassis")) else {}
            order = ",".join(sorted(priorities, key=lambda name: (-priorities[name], name)))
            if order and ids_of(port).get(GATEWAY_ORDER) != order:
                changed[uuid] = _with_ids(port, **{GATEWAY_ORDER: order})
    return {"Logical_Router_Port": changed} if changed else {}


def _missing_marks(tables: WireTables) -> WireTables:
    """Return new external_ids for Kube-OVN's rows that have none. Since 1.15, such a row is an administrator's."""
    marks: WireTables = {}
    if any(ids_of(row).keys() & {"kube-ovn-version", fence.KEY} for row in tables.get("NB_Global", {}).values()):
        return marks

    def mark(parent: Json, column: str, table: str, /, **ids: str) -> None:
        for uuid, row in children(tables, parent, column, table):
            if not ids_of(row) and not is_marked({**row, "external_ids": {}}):
                marks.setdefault(table, {})[uuid] = _with_ids({}, vendor=VENDOR, **ids)

    for _, router in marked(tables, "Logical_Router"):
        mark(router, "static_routes", "Logical_Router_Static_Route")
        mark(router, "load_balancer", "Load_Balancer", **{DNAT_MARK: router["name"]})
    for group in tables.get("Port_Group", {}).values():
        if is_marked({"external_ids": ids_of(group)}):
            mark(group, "acls", "ACL", parent=group["name"])
    return marks


def for_ovnbridge(tables: WireTables) -> Iterator[list[Json]]:
    """Yield the changes after which ovnbridge recognises all of Kube-OVN's rows."""
    for table, changed in (_missing_marks(tables) | _gateway_orders(tables)).items():
        for uuid, columns in changed.items():
            yield [operation("update", table, uuid, row=columns)]


def with_marked_routes(backup: bytes) -> bytes:
    """Return a backup of NB with the changes of `for_ovnbridge`, for a dry run."""
    tables = read_log(backup)[1]
    marks = _missing_marks(tables) | _gateway_orders(tables)
    return backup + standalone_record(marks) if marks else backup


# -- To Kube-OVN


def for_kube_ovn(tables: WireTables, before: WireTables | None = None) -> Iterator[list[Json]]:
    """Yield the changes after which Kube-OVN recognises every marked row. `before` is NB under Kube-OVN."""
    yield from _own_children(tables)
    for uuid, router in marked(tables, "Logical_Router"):
        yield from _router_policies(tables, uuid, router)
    yield from _own_switches(tables)
    yield from _own_rows(tables)
    yield from _disguised_policies(tables)
    yield from own_options.removed(tables, before or {})


def _own_children(tables: WireTables) -> Iterator[list[Json]]:
    """Remove ovnbridge's ACLs and ports from the switches and groups that Kube-OVN keeps."""
    for table in ("Logical_Switch", "Port_Group"):
        for uuid, parent in marked(tables, table):
            for child, acl in children(tables, parent, "acls", "ACL"):
                if ids_of(acl).get("vendor") != VENDOR:
                    continue
                if FEATURES.kube_ovn_lacks(_stored("ACL", acl, _stored(table, parent))):
                    yield [detach(table, uuid, "acls", child)]
                elif parent["name"].startswith(_SECURITY_GROUP) and acl.get("options", ["map", []])[1]:
                    # Kube-OVN applies all ACLs of security groups before load balancing.
                    yield [operation("update", "ACL", child, row={"options": ["map", []]})]
    for uuid, switch in marked(tables, "Logical_Switch"):
        for child, port in children(tables, switch, "ports", "Logical_Switch_Port"):
            if FEATURES.kube_ovn_lacks(_stored("Logical_Switch_Port", port, _stored("Logical_Switch", switch))):
                yield [detach("Logical_Switch", uuid, "ports", child)]


def _stored(table: str, row: Json, parent: StoredRow | None = None, routers: Container[str] = ()) -> StoredRow:
    ids = {name: value for name, value in ids_of(row).items() if name != "vendor"}
    columns = {
        name: row[name] for name in ("name", "priority", "match", "action") if isinstance(row.get(name), str | int)
    }
    return StoredRow(table=table, ids=ids, parent=parent, routers=routers, **columns)


def _router_policies(tables: WireTables, uuid: str, router: Json) -> Iterator[list[Json]]:
    """Remove ovnbridge's own policies, and join the policies of one entry of `policyRoutes` again."""
    divided: dict[tuple[int, str], dict[str, Json]] = {}
    for child, policy in children(tables, router, "policies", "Logical_Router_Policy"):
        if ids_of(policy).get("vendor") != VENDOR:
            continue
        priority = policy.get("priority", 0)
        if FEATURES.kube_ovn_lacks(_stored("Logical_Router_Policy", policy, _stored("Logical_Router", router))):
            yield [detach("Logical_Router", uuid, "policies", child)]
        elif whole := ecmp.undivided(policy["match"]):
            divided.setdefault((priority, whole), {})[child] = policy
    for (_, match), policies in divided.items():
        first, *others = policies
        hops = sorted({hop for policy in policies.values() for hop in elements(policy.get("nexthops"))})
        joined = operation("update", "Logical_Router_Policy", first, row={"match": match, "nexthops": ["set", hops]})
        yield [joined, *(detach("Logical_Router", uuid, "policies", other) for other in others)]


def _own_switches(tables: WireTables) -> Iterator[list[Json]]:
    """Delete ovnbridge's own switches, each with the router ports that lead to it."""
    detachments = {
        port["name"]: detach("Logical_Router", uuid, "ports", child)
        for uuid, router in marked(tables, "Logical_Router")
        for child, port in children(tables, router, "ports", "Logical_Router_Port")
    }
    for uuid, switch in marked(tables, "Logical_Switch"):
        if FEATURES.kube_ovn_lacks(_stored("Logical_Switch", switch)):
            ports = children(tables, switch, "ports", "Logical_Switch_Port")
            peers = {entries(port, "options").get("router-port") for _, port in ports} & detachments.keys()
            yield [operation("delete", "Logical_Switch", uuid), *(detachments[name] for name in peers)]


def _own_rows(tables: WireTables) -> Iterator[list[Json]]:
    """Delete ovnbridge's own routers, load balancers, groups, sets and meters."""
    routers = {router["name"] for _, router in marked(tables, "Logical_Router")}
    for table in ("Logical_Router", "Load_Balancer", "Port_Group", "Address_Set", "Copp", "Meter"):
        for uuid, row in marked(tables, table):
            if FEATURES.kube_ovn_lacks(_stored(table, row, routers=routers)):
                yield [operation("delete", table, uuid)]


def _disguised_policies(tables: WireTables) -> Iterator[list[Json]]:
    """Rename each policy group, and the references to it. Kube-OVN deletes the address sets with the last group."""
    groups = {uuid: group for uuid, group in marked(tables, "Port_Group") if ids_of(group).keys() & _POLICY_KEYS}
    matches = {uuid: acl["match"] for uuid, acl in marked(tables, "ACL")}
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
        changes = [operation("update", "Port_Group", uuid, row=columns)]
        for acl in referrers.get(name, ()):
            matches[acl] = _renamed(matches[acl], name, columns["name"])
            changes.append(operation("update", "ACL", acl, row={"match": matches[acl]}))
        yield changes
    for uuid, addresses in marked(tables, "Address_Set"):
        if not ids_of(addresses).keys() & _POLICY_KEYS or "np" in ids_of(addresses):
            continue
        is_of_large_layout = addresses["name"].endswith(("_ip4", "_ip6"))  # Kube-OVN's group will have that set
        if policy and not is_of_large_layout:
            yield [operation("update", "Address_Set", uuid, row=_with_ids(addresses, np=f"{policy}/ingress"))]
        else:
            yield [operation("delete", "Address_Set", uuid)]


def _renamed(match: str, old: str, new: str) -> str:
    return _REFERENCE.sub(lambda found: new if found[0] == old else found[0], match)


def disguised_leftovers(tables: WireTables) -> Iterator[list[Json]]:
    """Yield the deletion of each disguised row. Kube-OVN leaves them if `--gc-interval=0` turns its clean-up off."""
    for table in ("Port_Group", "Address_Set"):
        for uuid, row in marked(tables, table):
            if ids_of(row).keys() & _POLICY_KEYS:
                yield [operation("delete", table, uuid)]


def enforced_policies(tables: WireTables) -> set[str]:
    """Return NAMESPACE/NAME of the NetworkPolicies for which Kube-OVN has a port group."""
    return {ids_of(group).get("np", "") for group in tables.get("Port_Group", {}).values()}
