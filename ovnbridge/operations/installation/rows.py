"""Prepares NB for the other project's controller, while no controller runs.

Each controller deletes only the rows that it recognises. Any other row stays in force for ever, although no object
describes it. So this module marks such rows for the successor, or deletes them:

- To ovnbridge: Kube-OVN before 1.15 has static routes without any external_ids. They get the vendor mark.
- To Kube-OVN: rows that only ovnbridge writes are deleted. The port groups of policies are the exception, because pods
  would be unprotected until Kube-OVN has written its own. They are disguised as the groups of NetworkPolicies that do
  not exist, which Kube-OVN deletes at its start. It finds a group by the name NAME.NAMESPACE, so `sel1f` becomes
  `sel1f.ovnbridge` with `np=ovnbridge/sel1f`.

The functions return groups of OVSDB operations, and each group is one consistent step. A second call returns what is
still to do.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any, Final

from ovnbridge.compile import priorities
from ovnbridge.model.evpn import is_segment_router
from ovnbridge.model.ovn import VENDOR
from ovnbridge.operations.installation.cluster import Json
from ovnbridge.ovsdb.commit import fence
from ovnbridge.ovsdb.log import WireTables, read_log, standalone_record

DISGUISE: Final = "ovnbridge"
"""The namespace in the key `np` of disguised groups and sets."""
_OWN_OPTIONS: Final = ("bfd-min-rx", "bfd-min-tx")
_OWN_KEYS: Final = frozenset(
    {"ovn-workaround", "ovn-nat", "submariner", "isolates", "flow-records", "fragments-of-vpc", "evpn"}
)
"""The external_ids of features that Kube-OVN lacks, or implements with other rows."""
_POLICY_KEYS: Final = frozenset({"selects", "cidrs"})
_KUBE_OVN_POLICIES: Final = frozenset(
    {31000, 30060, 30050, 30000, 29500, 29400, 29250, 29200, 29190, 29150, 29100, 29090, 29000}
)
"""The priorities of the router policies that Kube-OVN writes for its own purposes."""
_KUBE_OVN_SWITCH_ACLS: Final = frozenset({1000, 1001, 1900, 2100})
"""The priorities of a private subnet's ACLs, of `allowEWTraffic`, and of the gateway's ACLs."""
_SECURITY_GROUP: Final = "ovn.sg."
_DENY_ALL: Final = "ovn.sg.kubeovn_deny_all"
_DENY_ALL_DROP: Final = 2003
_DENY_LAST: Final = "ovn.sg.kubeovn_deny_last"
_VPC_BALANCER: Final = re.compile(r"vpc-(.+?)-(?:tcp|udp|sctp)(?:-sess)?-load")
_ONE_HOP_OF_SEVERAL: Final = re.compile(r"\((.*)\) && ip[46]\.src\[0\.\.\d+\] == \{[\d,]+\}")
"""The match of `compile/ecmp.py`."""
_SOURCE_ROUTE: Final = re.compile(r"\(?ip[46]\.src == \{[^}]*\} && ip[46]\.dst == \{.*")
"""The match of `compile/source_routes.py`."""
_TO_PEER: Final = re.compile(r"(inport == \{[^}]*\} && )?ip[46]\.dst == [\da-f.:/]+")
"""The match of `compile/vpcs/peering.py`."""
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
                if _is_own_acl(table, parent, acl):
                    yield [_detach(table, uuid, "acls", child)]
                elif parent["name"].startswith(_SECURITY_GROUP) and acl.get("options", ["map", []])[1]:
                    # Kube-OVN applies all ACLs of security groups before load balancing.
                    yield [_operation("update", "ACL", child, row={"options": ["map", []]})]
    for uuid, switch in _marked(tables, "Logical_Switch"):
        for child, port in _children(tables, switch, "ports", "Logical_Switch_Port"):
            if ids_of(port).keys() & _OWN_KEYS:
                yield [_detach("Logical_Switch", uuid, "ports", child)]


def _is_own_acl(table: str, parent: Json, acl: Json) -> bool:
    priority = acl.get("priority", 0)
    if ids_of(acl).keys() & _OWN_KEYS or acl["match"].startswith("flags.loopback"):
        return True
    if table == "Logical_Switch":
        is_for_nodes = priority == 3000 and "{" not in acl["match"]
        return "subnet" not in ids_of(acl) and priority not in _KUBE_OVN_SWITCH_ACLS and not is_for_nodes
    if parent["name"] == _DENY_ALL:
        return bool(priority != _DENY_ALL_DROP)
    return "node" in ids_of(parent) and "{" in acl["match"]  # Kube-OVN's ACLs for a node have one address each


def _router_policies(tables: WireTables, uuid: str, router: Json) -> Iterator[list[Json]]:
    """Remove ovnbridge's own policies, and join the policies of one entry of `policyRoutes` again."""
    divided: dict[tuple[int, str], dict[str, Json]] = {}
    for child, policy in _children(tables, router, "policies", "Logical_Router_Policy"):
        ids = ids_of(policy)
        if ids.pop("vendor", "") != VENDOR:
            continue
        priority = policy.get("priority", 0)
        if _is_own_policy(policy, ids):
            yield [_detach("Logical_Router", uuid, "policies", child)]
        elif whole := _ONE_HOP_OF_SEVERAL.fullmatch(policy["match"]):
            divided.setdefault((priority, whole[1]), {})[child] = policy
    for (_, match), policies in divided.items():
        first, *others = policies
        hops = sorted({hop for policy in policies.values() for hop in _elements(policy.get("nexthops"))})
        joined = _operation("update", "Logical_Router_Policy", first, row={"match": match, "nexthops": ["set", hops]})
        yield [joined, *(_detach("Logical_Router", uuid, "policies", other) for other in others)]


def _is_own_policy(policy: Json, ids: dict[str, str]) -> bool:
    priority, match = policy.get("priority", 0), policy["match"]
    if not ids:  # from a Vpc's spec
        if priority == priorities.TO_PEER:
            return policy["action"] == "allow" and _TO_PEER.fullmatch(match) is not None
        return priority == priorities.SOURCE_ROUTE and _SOURCE_ROUTE.fullmatch(match) is not None
    is_of_large_layout = priority == priorities.SUBNET_EGRESS and "subnet" not in ids
    return bool(ids.keys() & _OWN_KEYS) or priority not in _KUBE_OVN_POLICIES or is_of_large_layout


def _own_rows(tables: WireTables) -> Iterator[list[Json]]:
    """Delete ovnbridge's own routers, load balancers, groups and sets."""
    routers = {router["name"] for _, router in _marked(tables, "Logical_Router")}
    for table in ("Logical_Router", "Load_Balancer", "Port_Group", "Address_Set"):
        for uuid, row in _marked(tables, table):
            name = row["name"]
            is_placeholder = name.startswith("arp_workaround.") or is_segment_router(name)
            is_own = bool(ids_of(row).keys() & _OWN_KEYS) or name == _DENY_LAST or is_placeholder
            if table == "Load_Balancer" and name.startswith("vpc-") and name.endswith("-load"):
                of_vpc = _VPC_BALANCER.fullmatch(name)
                is_own = of_vpc is None or of_vpc[1] not in routers  # such as vpc-blue-eips-tcp-load
            if is_own:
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
