"""Describes the OVSDB tables that ovnbridge writes: columns, natural keys, parents and write order.

A table's natural key identifies its rows throughout the program. `engine/` uses it to match desired and actual rows,
`ovsdb/` to index the replica, and `explain` to name rows. Rows carry no private IDs, so ovnbridge can take over a
database that Kube-OVN wrote.

Outside `ovsdb/`, column values are plain Python: str, int, float, bool, None for an empty optional column, frozenset
for a set, dict for a map, and `Ref` for a UUID.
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
    """The description of one table for the engine and the committer.

    - `key`: the parts of the natural key. Each is a column name, `"@parent"` (the parent's natural key) or
      `"map:subkey"` (one entry of a map column). One part gives a str and several give a tuple. A single-row table has
      none.
    - `columns`: all columns that are read or written.
    - `parents`: (parent table, column that refers to this table's rows). OVSDB deletes a non-root row when no parent
      refers to it. A root row cannot be deleted while a parent does.
    - `parent_hint`: a `"map:subkey"` that names the parent, where replicating the parent's set would cost too much.
    - `own_entries`: by map column, the only keys that ovnbridge manages. Other keys are preserved.
    - `write_only`: set columns that are not replicated, because other rows imply their content.
    - `inserted`: whether ovnbridge inserts the rows. If not, changes wait until another process creates the row.
    - `replaced`: whether a row that differs is deleted and inserted again instead of updated.
    - `never_reuses_uuid`: whether a row that is created again gets another UUID. ovn-northd tracks these rows by UUID.
      If it processes a deletion together with a creation of the same UUID, it loses logical flows or crashes.
    - `requires`: a table in which the first column of the key names a row. A row is inserted only with or after that
      row, and is deleted with it.
    - `partner`: a table whose row of the same key must be inserted in the same transaction. One of the two rows must
      refer to the other, and OVSDB deletes that other row while nothing refers to it.
    - `rank`: the order of inserts, lowest first. Deletes use the reverse order.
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
    requires: str = ""
    never_reuses_uuid: bool = False
    partner: str = ""


VENDOR: Final = "kube-ovn"
"""The vendor mark: the value of `external_ids:vendor` in the rows that ovnbridge owns."""

GATEWAY_ORDER: Final = "ovnbridge-gateway-order"
NODES_WAIT: Final = "ovnbridge-nodes-wait"
"""The external IDs that a migration gives to a router port and to NB_Global (`compile/inherited.py`)."""

RECOMPUTE_OPTION: Final = "controller_event"
"""The option of NB_Global that the controller changes to make ovn-northd recompute.

It must be one that ovn-northd knows. This one is deprecated, and every value but `true` means that it is off.
"""

_NB: Final = (
    TableFacts(
        name="NB_Global",
        key=(),
        columns=("name", "external_ids", "options", "ipsec", "nb_cfg", "sb_cfg"),
        own_entries={"options": (RECOMPUTE_OPTION,)},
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
        never_reuses_uuid=True,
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
    TableFacts(
        name="Meter_Band",
        key=("external_ids:meter",),
        columns=("action", "rate", "burst_size", "external_ids"),
        partner="Meter",
        rank=11,
    ),
    TableFacts(
        name="Meter",
        key=("name",),
        columns=("name", "unit", "bands", "fair", "external_ids"),
        partner="Meter_Band",
        rank=11,
    ),
    TableFacts(name="Copp", key=("name",), columns=("name", "meters", "external_ids"), rank=12),
    TableFacts(name="Address_Set", key=("name",), columns=("name", "addresses", "external_ids"), rank=12),
    TableFacts(
        name="Logical_Switch",
        key=("name",),
        columns=("name", "ports", "acls", "load_balancer", "copp", "other_config", "external_ids"),
        write_only=("ports",),
        own_entries={
            "other_config": (
                "enable-stateless-acl-with-lb",
                "mcast_snoop",
                "mcast_querier",
                "mcast_ip4_src",
                "mcast_eth_src",
                "dynamic-routing-vni",
                "dynamic-routing-bridge-ifname",
                "dynamic-routing-vxlan-ifname",
                "dynamic-routing-advertise-ifname",
                "dynamic-routing-redistribute",
            )
        },
        never_reuses_uuid=True,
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
            "copp",
            "options",
            "external_ids",
        ),
        never_reuses_uuid=True,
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
            "status",
        ),
        parents=(("Logical_Router", "ports"),),
        own_entries={"options": ("route_table", "bfd-only", "gateway_mtu")},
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
        requires="Logical_Router_Port",  # ovn-northd 26.03 crashes, also at each restart, while a session has no port.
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
    # Port groups and ACLs are inserted before the ports that they apply to.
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
            "sample_new",
        ),
        parents=(("Port_Group", "acls"), ("Logical_Switch", "acls")),
        rank=37,
    ),
    TableFacts(name="Sampling_App", key=("type",), columns=("type", "id", "external_ids"), rank=8),
    TableFacts(
        name="Sample_Collector", key=("id",), columns=("id", "name", "probability", "set_id", "external_ids"), rank=8
    ),
    # OVSDB deletes a Sample with the last ACL that refers to it. `controller/samples.py` inserts it with an ACL.
    TableFacts(name="Sample", key=("metadata",), columns=("metadata", "collectors"), rank=37),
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
    # A new pod's egress policy and NAT row precede its port, so that no packet leaves with the node's address.
    TableFacts(
        name="NAT",
        key=("@parent", "type", "external_ip", "logical_ip"),
        columns=(
            "type",
            "external_ip",
            "logical_ip",
            "logical_port",
            "external_mac",
            "gateway_port",
            "options",
            "external_ids",
        ),
        parents=(("Logical_Router", "nat"),),
        rank=39,
    ),
    TableFacts(
        name="Logical_Router_Policy",
        key=("@parent", "priority", "match"),
        columns=("priority", "match", "action", "nexthops", "nexthop", "options", "bfd_sessions", "external_ids"),
        parents=(("Logical_Router", "policies"),),
        rank=39,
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
    TableFacts(
        name="Datapath_Binding", key=("tunnel_key",), columns=("tunnel_key", "external_ids"), inserted=False, rank=40
    ),
)

_OVS: Final = (
    TableFacts(
        name="Open_vSwitch",
        key=(),
        columns=("bridges", "external_ids"),
        own_entries={
            "external_ids": (
                "ct-zone-range",
                "ovn-bridge-mappings",
                "ovn-chassis-mac-mappings",
                "ovn-encap-csum",
                "ovn-encap-ip",
                "ovn-encap-ip-default",
                "ovn-evpn-local-ip",
                "ovn-evpn-vxlan-ports",
                "ovn-is-interconn",
                "ovnbridge-evpn-port",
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
            "ingress_policing_burst",
        ),
        parents=(("Port", "interfaces"),),
        partner="Port",
        own_entries={
            "external_ids": (
                "iface-id",
                "vendor",
                "pod_name",
                "pod_namespace",
                "pod_netns",
                "pod_subnet",
                "pod_mac",
                "ip",
                "encap-ip",
                "traffic",
                "vhost-user",
                "vhost-mtu",
            ),
        },
        rank=20,
    ),
    TableFacts(
        name="Port",
        key=("name",),
        columns=("name", "interfaces", "trunks", "qos", "external_ids", "other_config"),
        parents=(("Bridge", "ports"),),
        partner="Interface",
        own_entries={"external_ids": ("vendor",), "other_config": ("ovnbridge-trunks",)},
        rank=30,
    ),
    # Kube-OVN creates QoS and Queue rows for a pod's rate limits, with the pod's name in external_ids.
    TableFacts(
        name="QoS",
        key=("external_ids:pod", "type"),
        columns=("type", "queues", "external_ids", "other_config"),
        parents=(("Port", "qos"),),
        rank=25,
    ),
    TableFacts(name="Queue", key=("external_ids:pod", "external_ids:iface-id"), columns=("external_ids",), rank=24),
    # Open vSwitch 3.1 does not update the flows of existing connections when a Mirror is modified.
    TableFacts(
        name="Mirror",
        key=("name",),
        columns=("name", "select_all", "select_src_port", "select_dst_port", "output_port"),
        parents=(("Bridge", "mirrors"),),
        replaced=True,
        rank=40,
    ),
    TableFacts(
        name="Flow_Sample_Collector_Set", key=("id",), columns=("id", "bridge", "ipfix", "external_ids"), rank=45
    ),
    TableFacts(
        name="IPFIX",
        key=("@parent",),
        columns=("targets", "cache_active_timeout", "cache_max_flows", "template_interval"),
        parents=(("Flow_Sample_Collector_Set", "ipfix"),),
        rank=46,
    ),
)

NORTHBOUND: Final[Mapping[str, TableFacts]] = {t.name: t for t in _NB}
"""OVN_Northbound tables."""

TRAFFIC_RULES: Final = frozenset({"Address_Set", "Port_Group", "ACL", "Sample"})
"""The tables that together define the ACL rules. Related changes to them are committed atomically."""

NAMED_SETS: Final = frozenset({"Address_Set", "Port_Group"})
"""The tables whose rows a match refers to by name."""

TEMPLATE_TABLES: Final = frozenset({"Chassis_Template_Var", "Load_Balancer"})
"""The tables that define and use template variables. ovn-controller skips a VIP whose variable is missing."""

SERVICE_TABLES: Final = TEMPLATE_TABLES | {"Logical_Switch"}
"""The tables that define which VIPs a switch has. A full comparison writes them atomically, because VIPs can move."""

OPTIONAL_TABLES: Final = frozenset({"Sampling_App", "Sample_Collector", "Sample", "Datapath_Binding"})
"""The tables that only flow records need. An older OVN or a dump may lack them."""

REFERENCES: Final[Mapping[tuple[str, str], str]] = {
    ("Port_Group", "ports"): "Logical_Switch_Port",
    ("Logical_Router_Port", "gateway_chassis"): "Gateway_Chassis",
}
"""The table that each member column refers to, by (table, column)."""

SOUTHBOUND: Final[Mapping[str, TableFacts]] = {t.name: t for t in _SB}
"""OVN_Southbound tables. None has the same name as an OVN_Northbound table."""

OPEN_VSWITCH: Final[Mapping[str, TableFacts]] = {t.name: t for t in _OVS}
"""Open_vSwitch tables of one node."""


def same_named(table: str, name: str) -> tuple[tuple[str, str], ...]:
    """Return the rows that give SB an address set of the same name as this port group or address set does.

    ovn-northd writes nothing to SB while both exist.
    """
    if table == "Port_Group":
        return ("Address_Set", f"{name}_ip4"), ("Address_Set", f"{name}_ip6")
    if table == "Address_Set" and name.endswith(("_ip4", "_ip6")):
        return (("Port_Group", name.rpartition("_")[0]),)
    return ()
