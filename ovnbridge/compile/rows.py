"""Constructors of NB rows. Each sets the row's key, its parent and the vendor mark.

The argument `ids` has additional external_ids.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from ovnbridge.engine.items import Member, Row
from ovnbridge.model.ovn import VENDOR, Columns, Ref, Value


def marked(ids: Mapping[str, str] | None = None) -> dict[str, str]:
    """Return `ids` with the vendor mark added."""
    return {"vendor": VENDOR, **(ids or {})}


def port_group(name: str, ids: Mapping[str, str]) -> Row:
    """Return a Port_Group. `Member` items fill its `ports` column."""
    return Row("Port_Group", name, {"name": name, "external_ids": marked(ids)}, members=("ports",))


def address_set(
    name: str, ids: Mapping[str, str], addresses: Iterable[str] | None = None, *, complete: bool = True
) -> Row:
    """Return an Address_Set with these addresses. If `addresses` is None, `Member` items fill the column.

    `complete` means that all members are known, so any other address is removed.
    """
    columns: dict[str, Value] = {"name": name, "external_ids": marked(ids)}
    if addresses is None:
        return Row("Address_Set", name, columns, members=("addresses",) if complete else ())
    return Row("Address_Set", name, {**columns, "addresses": frozenset(addresses)})


def acl(
    parent: Ref,
    direction: str,
    priority: int,
    match: str,
    action: str,
    *,
    tier: int = 0,
    ids: Mapping[str, str] | None = None,
    **columns: Value,
) -> Row:
    """Return an ACL of a port group or switch. `columns` can set name, log, severity, meter and options."""
    return Row(
        "ACL",
        (str(parent.key), direction, priority, match, tier),
        {
            "direction": direction,
            "priority": priority,
            "match": match,
            "action": action,
            "tier": tier,
            "external_ids": marked(ids),
            **columns,
        },
        parent=parent,
    )


def meter(name: str, rate: int, *, burst: int = 0, fair: bool = True) -> Iterator[Row]:
    """Yield a Meter and its band, for `rate` packets per second and, by default, per burst.

    Each ACL that uses a `fair` meter has that rate for itself.
    """
    band: Columns = {"action": "drop", "rate": rate, "burst_size": burst or rate}
    yield Row("Meter_Band", name, {**band, "external_ids": {"meter": name}})
    bands = frozenset({Ref("Meter_Band", name)})
    columns: dict[str, Value] = {"name": name, "unit": "pktps", "fair": fair, "bands": bands}
    yield Row("Meter", name, {**columns, "external_ids": marked()})


def logical_router(name: str, options: Mapping[str, str], more: Columns | None = None) -> Row:
    """Return the Logical_Router of a VPC."""
    return Row("Logical_Router", name, {"name": name, "options": options, "external_ids": marked(), **(more or {})})


def router_policy(
    router: str,
    priority: int,
    match: str,
    action: str,
    nexthops: Iterable[str] = (),
    ids: Mapping[str, str] | None = None,
) -> Row:
    """Return a Logical_Router_Policy. `nexthops` applies to the action `reroute`."""
    columns: dict[str, Value] = {
        "priority": priority,
        "match": match,
        "action": action,
        "nexthops": frozenset(nexthops),
        "external_ids": marked(ids),
    }
    parent = Ref("Logical_Router", router)
    return Row("Logical_Router_Policy", (router, priority, match), columns, parent=parent)


def static_route(
    router: str,
    prefix: str,
    nexthop: str,
    *,
    policy: str = "dst-ip",
    table: str = "",
    ids: Mapping[str, str] | None = None,
    **columns: Value,
) -> Row:
    """Return a static route. `policy` is `dst-ip` or `src-ip`. `table` is the route table, "" for the main one."""
    return Row(
        "Logical_Router_Static_Route",
        (router, table, policy, prefix, nexthop),
        {
            "ip_prefix": prefix,
            "nexthop": nexthop,
            "policy": policy,
            "route_table": table,
            "external_ids": marked(ids),
            **columns,
        },
        parent=Ref("Logical_Router", router),
    )


def switch_port(
    name: str,
    switch: str,
    columns: Mapping[str, Value],
    ids: Mapping[str, str] | None = None,
    *,
    initial: tuple[str, ...] = (),
) -> Row:
    """Return a Logical_Switch_Port. `columns` can set type, addresses, port_security, options, tag and so on."""
    given = {"name": name, **columns, "external_ids": marked({"ls": switch, **(ids or {})})}
    parent = Ref("Logical_Switch", switch)
    return Row("Logical_Switch_Port", name, given, parent=parent, initial=initial)


def uplink_port(name: str, switch: str, towards: str, answers_for: tuple[str, ...] = ()) -> Row:
    """Return the switch port that connects to the router port `towards`. It proxies ARP for `answers_for`."""
    options = {"router-port": towards}
    if answers_for:
        options["arp_proxy"] = " ".join(answers_for)
    columns: dict[str, Value] = {"type": "router", "addresses": frozenset({"router"}), "options": options}
    return switch_port(name, switch, columns)


def router_port(
    name: str,
    router: str,
    mac: str,
    columns: Mapping[str, Value],
    ids: Mapping[str, str] | None = None,
    *,
    members: tuple[str, ...] = (),
) -> Row:
    """Return a Logical_Router_Port. Get `mac` from `options.router_mac`. `columns` can set networks and options."""
    given = {"name": name, "mac": mac, **columns, "external_ids": marked({"lr": router, **(ids or {})})}
    parent = Ref("Logical_Router", router)
    return Row("Logical_Router_Port", name, given, parent=parent, members=members)


def gateway_chassis(port: str, chassis: Iterable[str]) -> Iterator[Row | Member]:
    """Yield a router port's Gateway_Chassis rows, highest priority first. These rows have no vendor mark."""
    for place, name in enumerate(chassis):
        key = f"{port}-{name}"
        columns: Columns = {"name": key, "chassis_name": name, "priority": 100 - place, "external_ids": {"lrp": port}}
        yield Row("Gateway_Chassis", key, columns, parent=Ref("Logical_Router_Port", port))
        yield Member("Logical_Router_Port", port, "gateway_chassis", Ref("Gateway_Chassis", key))


def load_balancer(
    name: str,
    protocol: str,
    options: Mapping[str, str],
    ids: Mapping[str, str] | None = None,
    *,
    complete: bool = True,
    **columns: Value,
) -> Row:
    """Return a Load_Balancer. `Member` items fill its `vips` and `ip_port_mappings` columns.

    `complete` means that all entries are known, so any other entry is removed.
    """
    given: dict[str, Value] = {"name": name, "protocol": protocol, "options": options, "external_ids": marked(ids)}
    members = ("vips", "ip_port_mappings") if complete else ()
    return Row("Load_Balancer", name, {**given, **columns}, members=members)


def nat(
    router: str, kind: str, external: str, logical: str, ids: Mapping[str, str] | None = None, **columns: Value
) -> Row:
    """Return a NAT row. `kind` is `snat`, `dnat` or `dnat_and_snat`. `logical` is an address or a CIDR."""
    return Row(
        "NAT",
        (router, kind, external, logical),
        {"type": kind, "external_ip": external, "logical_ip": logical, "external_ids": marked(ids), **columns},
        parent=Ref("Logical_Router", router),
    )
