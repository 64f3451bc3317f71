"""What Kube-OVN writes for features that are not compiled here, and what others write.

Each function adds to a `Site` the objects, rows and column values of one feature, as the specification describes
them. A takeover must leave all of it unchanged.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import Any

from tests.oracle.rows import Ref, Row, row
from tests.oracle.world import OVN, Json, World, name


class Site:
    """A world, and rows of others beside those of the oracle."""

    def __init__(self, world: World, rows: list[Row], rng: random.Random) -> None:
        self.world, self.rows, self.rng = world, rows, rng
        self.added: list[Row] = []

    def add(
        self, table: str, parent: tuple[str, str, str] | None = None, *, vendor: bool = True, **columns: Any
    ) -> None:
        ids = columns.pop("ids", {})
        made = row(table, parent, ids, **columns)
        self.added.append(made if vendor else made._replace(columns={**made.columns, "external_ids": ids}))

    def change(self, table: str, label: str, change: Callable[[dict[str, Any]], None]) -> None:
        """Change the columns of a row that the oracle made."""
        for index, known in enumerate(self.rows):
            if (known.table, known.label) == (table, label):
                columns = dict(known.columns)
                change(columns)
                self.rows[index] = known._replace(columns=columns)
                return
        raise AssertionError(f"no {table} {label}")

    def labels(self, table: str) -> list[str]:
        return [known.label for known in self.rows if known.table == table]

    def ports(self) -> list[str]:
        """Ports of pods."""
        own = (r for r in self.rows if r.table == "Logical_Switch_Port" and "pod" in r.columns["external_ids"])
        return [r.label for r in own if not r.label.startswith("mcast")]

    def some_ports(self) -> list[Ref]:
        known = self.ports()
        return [Ref("Logical_Switch_Port", port) for port in self.rng.sample(known, min(2, len(known)))]

    def acl(
        self, group: str, direction: str, priority: int, match: str, action: str, tier: int = 2, **more: Any
    ) -> None:
        columns = {"direction": direction, "priority": priority, "match": match, "action": action, "tier": tier, **more}
        self.add("ACL", ("Port_Group", group, "acls"), ids={"parent": group}, **columns)

    def policy(
        self, router: str, priority: int, match: str, hops: list[str], action: str = "reroute", **ids: str
    ) -> None:
        columns = {"priority": priority, "match": match, "action": action, **({"nexthops": hops} if hops else {})}
        self.add("Logical_Router_Policy", ("Logical_Router", router, "policies"), ids=ids, **columns)

    def bfd(self, port: str, *targets: str, **ids: str) -> None:
        if port.startswith("bfd@") and port not in self.labels("Logical_Router_Port"):
            return  # Kube-OVN creates sessions only on a BFD port that exists
        for target in targets:
            self.add("BFD", ids=ids, logical_port=port, dst_ip=target, min_rx=1000, min_tx=1000, detect_mult=3)


def services(site: Site) -> None:
    balancers = site.labels("Load_Balancer")
    if not balancers:
        return
    vips = {"10.96.5.5:80": "10.16.0.9:8080,10.16.0.8:8080", "[fd00:10:96::5]:80": "[fd00:10:16::9]:8080"}
    ids = {"kube-ovn.io/local-external-vip/192.0.2.99:443": "node-n-1"}

    def filled(columns: dict[str, Any]) -> None:
        columns |= {"vips": vips, "ip_port_mappings": {"10.16.0.9": "p.ns:10.16.0.250"}}
        columns |= {"external_ids": {**columns["external_ids"], **ids}}

    site.change("Load_Balancer", site.rng.choice(balancers), filled)


def destination_nat(site: Site) -> None:
    router = site.rng.choice(site.labels("Logical_Router"))
    site.add("Load_Balancer", name="dnat-1", protocol="udp", vips={"192.0.2.50:53": "10.16.0.9:53"})
    attached = [Ref("Load_Balancer", "dnat-1")]
    attached += [Ref("Load_Balancer", label) for label in site.labels("Load_Balancer")[:2]]
    site.change("Logical_Router", router, lambda columns: columns.update(load_balancer=attached))


def nat(site: Site) -> None:
    router = site.rng.choice(site.labels("Logical_Router"))
    place = ("Logical_Router", router, "nat")
    site.add("NAT", place, vendor=False, type="snat", external_ip="192.0.2.60", logical_ip="10.55.0.0/24")
    columns = {"type": "dnat_and_snat", "external_ip": "192.0.2.61", "logical_ip": "10.55.0.9", "logical_port": "p.ns"}
    site.add("NAT", place, vendor=False, external_mac="0a:00:00:00:00:61", options={"stateless": "true"}, **columns)


def nat_gateways(site: Site) -> None:
    router = site.rng.choice(site.labels("Logical_Router"))
    ids = {"vpc-nat-gateway": "gw-1", "af": "4"}
    site.bfd(f"bfd@{router}", "10.77.0.4", "10.77.0.5", **ids)


def interconnection(site: Site) -> None:
    router = site.world.flags.cluster_router
    for switch in ("ts", "ts0"):
        site.add("Logical_Switch", vendor=False, name=switch, other_config={"interconn-ts": switch})
        columns: Json = {"type": "router", "addresses": ["router"], "options": {"router-port": f"az-{switch}"}}
        place = ("Logical_Switch", switch, "ports")
        site.add("Logical_Switch_Port", place, ids={"ls": switch}, name=f"{switch}-az", **columns)
        columns = {"mac": "0a:00:00:00:00:64", "networks": ["169.254.100.1/24"]}
        site.add(
            "Logical_Router_Port",
            ("Logical_Router", router, "ports"),
            ids={"lr": router},
            name=f"az-{switch}",
            **columns,
        )
    site.policy(router, 29500, "ip4.dst == 10.79.0.0/24", [], "allow", origin="connected")
    learned = {"ip_prefix": "10.79.0.0/24", "nexthop": "169.254.100.2", "route_table": ""}
    ids = {"ic-learned-route": "11111111-2222-3333-4444-555555555555"}
    place = ("Logical_Router", router, "static_routes")
    site.add("Logical_Router_Static_Route", place, vendor=False, ids=ids, **learned)
    fields = {"ic-route-adv": "true", "ic-route-learn": "true", "ic-route-blacklist": "100.64.0.0/16"}
    columns = next(r.columns for r in site.rows if r.table == "NB_Global")
    columns["options"] = {**columns["options"], **fields}


def foreign_rows(site: Site) -> None:
    """Rows of other programs in the same database."""
    site.add("Logical_Switch", vendor=False, name="their-switch")
    place = ("Logical_Switch", "their-switch", "ports")
    site.add("Logical_Switch_Port", place, vendor=False, name="their-port", addresses=["dynamic"])
    place = ("Logical_Switch", "their-switch", "acls")
    acl = {"direction": "to-lport", "priority": 1, "match": "ip", "action": "drop"}
    site.add("ACL", place, vendor=False, **acl)
    site.add("Logical_Router", vendor=False, name="their-router")
    site.add("Address_Set", vendor=False, name="their_set", addresses=["192.0.2.9"])
    site.add("Port_Group", vendor=False, name="their_group", ports=[])
    site.add("DHCP_Options", vendor=False, cidr="192.0.2.0/24", options={"router": "192.0.2.1"})
    subnet = site.rng.choice(site.labels("Logical_Switch"))
    limit = {"priority": 1, "direction": "from-lport", "match": 'inport == "x"', "bandwidth": {"rate": 1000}}
    site.add("QoS", ("Logical_Switch", subnet, "qos_rules"), vendor=False, **limit)
    site.add("DNS", vendor=False, records={"a.example": "192.0.2.9"})


FEATURES: list[Callable[[Site], None]] = [
    services,
    destination_nat,
    nat,
    nat_gateways,
    interconnection,
    foreign_rows,
]


def mixed_in(world: World, rows: list[Row], rng: random.Random) -> Site:
    """Some features, in any combination."""
    site = Site(world, list(rows), rng)
    for feature in FEATURES:
        if rng.random() < 0.4:
            feature(site)
    return site


def eips(world: World, rng: random.Random) -> None:
    """OvnEips of NAT rules, which have addresses of a subnet; before anything is made of it."""
    places = [s for s in world.of("subnets") if name(s) == "ext-1"]
    for number in range(rng.randint(0, 3)) if places else ():
        fields = {"v4Ip": f"10.240.0.{100 + number}", "macAddress": f"02:00:00:00:05:{number:02x}"}
        fields["type"] = "nat"
        marks = {f"{OVN}/subnet": "ext-1", f"{OVN}/ovn_eip_type": fields["type"], f"{OVN}/eip_v4_ip": fields["v4Ip"]}
        marks[f"{OVN}/eip_v6_ip"] = ""
        meta = {"name": f"eip-{number}", "labels": marks, "finalizers": ["kubeovn.io/kube-ovn-controller"]}
        eip = {"kind": "OvnEip", "metadata": meta, "spec": {**fields, "externalSubnet": "ext-1"}}
        world.add({**eip, "status": {**fields, "ready": True}})
