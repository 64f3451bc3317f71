"""The OVSDB tables that we write, as data: columns, natural keys, parents, order.

One declared natural key per table is the identity of a row for the whole program: `engine/` matches desired with
actual rows by it, `ovsdb/` indexes the replica by it, `explain` names rows with it. There are no private ids, which is
what makes taking over a database that Kube-OVN wrote possible.

Column values everywhere above `ovsdb/` are plain Python: str, int, float, bool; None for an empty optional column;
frozenset for sets; dict for maps; `Ref` where the database holds a UUID.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, TypeAlias

import msgspec

Key: TypeAlias = str | tuple[str | int, ...]
"""Natural key of a row: its name, or the tuple that `TableFacts.key` declares."""


class Ref(msgspec.Struct, frozen=True, gc=False):
    """A reference to another row by its natural key."""

    table: str
    key: Key


Atom: TypeAlias = str | int | float | bool | Ref
Value: TypeAlias = Atom | frozenset[Atom] | Mapping[str, str] | None
Columns: TypeAlias = Mapping[str, Value]


class TableFacts(msgspec.Struct, frozen=True, kw_only=True):
    """What the engine and the committer must know about one table.

    `key`: how the natural key is made. Each entry is a column name, `"@parent"` (the natural key of the parent row) or
    `"map:subkey"` (one entry of a map column). One entry gives a str key, several a tuple; none: the table has one row.
    `parents`: (parent table, column that holds the references to this table's rows). Rows of such tables live only
    while a parent refers to them; those of root tables only cannot go before.
    `columns`: all columns that we read or write.
    `own_entries`: by map column, the only keys in it that are ours; the others stand.
    `parent_hint`: `"map:subkey"` that names the parent when following the parent's set would be too dear.
    `write_only`: set columns whose content is not replicated (their changes are implied by other rows).
    `inserted`: whether its rows are ours to insert; otherwise what is wanted of a row waits until somebody makes it.
    `replaced`: whether a row that differs is replaced by a new one instead of being edited.
    `rank`: order in which rows are inserted (low first); deletes go the other way round.
    """

    name: str
    key: tuple[str, ...]
    columns: tuple[str, ...]
    parents: tuple[tuple[str, str], ...] = ()
    parent_hint: str = ""
    own_entries: Mapping[str, tuple[str, ...]] = {}
    write_only: tuple[str, ...] = ()
    inserted: bool = True
    replaced: bool = False
    rank: int = 50


VENDOR: Final = "kube-ovn"
"""`external_ids:vendor` of every row of ours."""

_NB: Final = (
    TableFacts(
        name="NB_Global",
        key=(),
        columns=("name", "external_ids", "options", "ipsec", "nb_cfg"),
        inserted=False,
        rank=0,
    ),
    TableFacts(
        name="Chassis_Template_Var",
        key=("chassis",),
        columns=("chassis", "variables", "external_ids"),
        rank=9,
    ),
    TableFacts(
        name="Load_Balancer",
        key=("name",),
        columns=(
            "name",
            "vips",
            "protocol",
            "options",
            "external_ids",
            "selection_fields",
            "ip_port_mappings",
            "health_check",
        ),
        own_entries={"external_ids": ("vendor",)},
        rank=10,
    ),
    TableFacts(
        name="Load_Balancer_Health_Check",
        key=("@parent", "vip"),
        columns=("vip", "options", "external_ids"),
        parents=(("Load_Balancer", "health_check"),),
        rank=15,
    ),
    TableFacts(
        name="DHCP_Options",
        key=("external_ids:ls", "external_ids:protocol", "external_ids:port"),
        columns=("cidr", "options", "external_ids"),
        rank=10,
    ),
    # A meter cannot be without its band: they are beside each other in the queue, and the band goes with the meter.
    TableFacts(
        name="Meter_Band",
        key=("external_ids:meter",),
        columns=("action", "rate", "burst_size", "external_ids"),
        rank=11,
    ),
    TableFacts(name="Meter", key=("name",), columns=("name", "unit", "bands", "fair", "external_ids"), rank=11),
    TableFacts(name="Address_Set", key=("name",), columns=("name", "addresses", "external_ids"), rank=12),
    TableFacts(
        name="Logical_Switch",
        key=("name",),
        columns=("name", "ports", "acls", "load_balancer", "other_config", "external_ids"),
        write_only=("ports",),
        own_entries={"other_config": ("mcast_snoop", "mcast_querier", "mcast_ip4_src", "mcast_eth_src")},
        rank=20,
    ),
    TableFacts(
        name="Logical_Router",
        key=("name",),
        columns=(
            "name",
            "ports",
            "static_routes",
            "policies",
            "nat",
            "load_balancer",
            "options",
            "external_ids",
        ),
        rank=20,
    ),
    TableFacts(
        name="Logical_Router_Port",
        key=("name",),
        columns=(
            "name",
            "mac",
            "networks",
            "options",
            "ipv6_ra_configs",
            "external_ids",
            "peer",
            "gateway_chassis",
            "ha_chassis_group",
        ),
        parents=(("Logical_Router", "ports"),),
        own_entries={"options": ("route_table", "bfd-only")},
        rank=30,
    ),
    TableFacts(
        name="HA_Chassis_Group",
        key=("name",),
        columns=("name", "ha_chassis", "external_ids"),
        parents=(("Logical_Router_Port", "ha_chassis_group"),),
        rank=35,
    ),
    TableFacts(
        name="HA_Chassis",
        key=("@parent", "chassis_name"),
        columns=("chassis_name", "priority", "external_ids"),
        parents=(("HA_Chassis_Group", "ha_chassis"),),
        rank=38,
    ),
    TableFacts(
        name="Gateway_Chassis",
        key=("name",),
        columns=("name", "chassis_name", "priority", "external_ids"),
        parents=(("Logical_Router_Port", "gateway_chassis"),),
        rank=38,
    ),
    TableFacts(
        name="BFD",
        key=("logical_port", "dst_ip"),
        columns=("logical_port", "dst_ip", "min_tx", "min_rx", "detect_mult", "status", "external_ids"),
        rank=42,
    ),
    TableFacts(
        name="Logical_Switch_Port",
        key=("name",),
        columns=(
            "name",
            "type",
            "addresses",
            "port_security",
            "options",
            "external_ids",
            "dhcpv4_options",
            "dhcpv6_options",
            "tag",
            "up",
        ),
        parents=(("Logical_Switch", "ports"),),
        parent_hint="external_ids:ls",
        rank=40,
    ),
    # Rules of traffic are there before the ports that they are about.
    TableFacts(
        name="Port_Group",
        key=("name",),
        columns=("name", "ports", "acls", "external_ids"),
        rank=36,
    ),
    TableFacts(
        name="ACL",
        key=("@parent", "direction", "priority", "match", "tier"),
        columns=(
            "name",
            "direction",
            "priority",
            "match",
            "action",
            "tier",
            "log",
            "severity",
            "meter",
            "options",
            "external_ids",
        ),
        parents=(("Port_Group", "acls"), ("Logical_Switch", "acls")),
        rank=37,
    ),
    TableFacts(
        name="Logical_Router_Static_Route",
        key=("@parent", "route_table", "policy", "ip_prefix", "nexthop"),
        columns=(
            "ip_prefix",
            "nexthop",
            "policy",
            "route_table",
            "output_port",
            "bfd",
            "selection_fields",
            "options",
            "external_ids",
        ),
        parents=(("Logical_Router", "static_routes"),),
        rank=50,
    ),
    TableFacts(  # only read: EIPs have routes that are not ours while it is there
        name="NAT",
        key=("@parent", "type", "external_ip", "logical_ip"),
        columns=("type", "external_ip", "logical_ip"),
        parents=(("Logical_Router", "nat"),),
        rank=50,
    ),
    TableFacts(
        name="Logical_Router_Policy",
        key=("@parent", "priority", "match"),
        columns=("priority", "match", "action", "nexthops", "nexthop", "options", "bfd_sessions", "external_ids"),
        parents=(("Logical_Router", "policies"),),
        rank=50,
    ),
)

_SB: Final = (
    TableFacts(name="SB_Global", key=(), columns=("external_ids",), inserted=False, rank=0),
    TableFacts(
        name="Chassis",
        key=("name",),
        columns=("name", "hostname", "external_ids", "other_config"),
        inserted=False,
        rank=20,
    ),
    TableFacts(name="Chassis_Private", key=("name",), columns=("name",), inserted=False, rank=30),
)

_OVS: Final = (
    TableFacts(
        name="Open_vSwitch",
        key=(),
        columns=("bridges", "external_ids"),
        own_entries={
            "external_ids": (
                "ovn-bridge-mappings",
                "ovn-encap-csum",
                "ovn-encap-ip",
                "ovn-encap-ip-default",
                "ovn-is-interconn",
            )
        },
        inserted=False,
        rank=0,
    ),
    TableFacts(
        name="Bridge",
        key=("name",),
        columns=("name", "ports", "mirrors", "datapath_type", "fail_mode", "other_config", "external_ids"),
        parents=(("Open_vSwitch", "bridges"),),
        own_entries={
            "external_ids": ("vendor", "provider-network", "provider-interface", "provider-carried"),
            "other_config": ("hwaddr",),
        },
        rank=10,
    ),
    # A port cannot be without its interface, nor an interface without a port: they are always written together.
    TableFacts(
        name="Interface",
        key=("name",),
        columns=(
            "name",
            "type",
            "mtu_request",
            "options",
            "external_ids",
            "ofport",
            "ifindex",
            "mac_in_use",
            "error",
            "link_state",
            "ingress_policing_rate",
        ),
        parents=(("Port", "interfaces"),),
        own_entries={
            "external_ids": (
                "iface-id",
                "vendor",
                "pod_name",
                "pod_namespace",
                "pod_netns",
                "ip",
                "encap-ip",
                "traffic",
            ),
        },
        rank=20,
    ),
    TableFacts(
        name="Port",
        key=("name",),
        columns=("name", "interfaces", "trunks", "qos", "external_ids"),
        parents=(("Bridge", "ports"),),
        own_entries={"external_ids": ("vendor",)},
        rank=30,
    ),
    # Kube-OVN makes these two for the limits of a pod, and names the pod.
    TableFacts(
        name="QoS",
        key=("external_ids:pod", "type"),
        columns=("type", "queues", "external_ids"),
        parents=(("Port", "qos"),),
        rank=25,
    ),
    TableFacts(name="Queue", key=("external_ids:pod", "external_ids:iface-id"), columns=("external_ids",), rank=24),
    # Open vSwitch 3.1 leaves the flows of running connections as they are when a mirror is edited.
    TableFacts(
        name="Mirror",
        key=("name",),
        columns=("name", "select_all", "select_src_port", "select_dst_port", "output_port"),
        parents=(("Bridge", "mirrors"),),
        replaced=True,
        rank=40,
    ),
)

NORTHBOUND: Final[Mapping[str, TableFacts]] = {t.name: t for t in _NB}
"""OVN_Northbound tables."""

TRAFFIC_RULES: Final = frozenset({"Address_Set", "Port_Group", "ACL"})
"""Tables whose rows decide together who may talk to whom: a change of them is in force at one moment or not at all."""

REFERENCES: Final[Mapping[tuple[str, str], str]] = {
    ("Port_Group", "ports"): "Logical_Switch_Port",
    ("Logical_Router_Port", "gateway_chassis"): "Gateway_Chassis",
}
"""(table, column) → table that its references point to, for columns that members fill."""

SOUTHBOUND: Final[Mapping[str, TableFacts]] = {t.name: t for t in _SB}
"""OVN_Southbound tables: nodes' chassis. None has the name of a table of OVN_Northbound."""

OPEN_VSWITCH: Final[Mapping[str, TableFacts]] = {t.name: t for t in _OVS}
"""Open_vSwitch tables of one node."""
