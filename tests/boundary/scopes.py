"""Says for each table what scopes its keys, and so decides whether a row or an element is a tenant's own.

A table or a set that is missing here belongs to everyone, and a tenant must not change it.
"""

from __future__ import annotations

import ipaddress
import re
from typing import Any, NamedTuple

from ovnbridge.engine.items import Member, Row
from ovnbridge.node.dataplane.tables import wanted_rows
from tests.boundary import neighbours
from tests.boundary.hostile_tenant import NAMES, NUMBERS

_OF_CLUSTER = (
    *(*neighbours.NODE_NETWORK, *neighbours.PODS, *neighbours.JOIN, *neighbours.SERVICES, *neighbours.EXTERNAL),
    "169.254.0.0/16",
)
_PUBLIC_POOL = {f"172.30.0.{number}" for number in range(200, 255)}


class Fact(NamedTuple):
    """A row with its parent and columns, or one member of a row."""

    table: str
    key: Any
    member: Any
    text: str
    parent: Any = None


def facts_of(engine):
    found = set()
    for items in engine.desired.snapshot().values():
        for item in items:
            if isinstance(item, Member) and engine.desired.row(item.table, item.key) is not None:
                found.add(Fact(item.table, item.key, item.value, str(item.entry)))
            elif isinstance(item, Row) and "closes-cluster" not in item.columns.get("external_ids", ()):
                columns = {name: _ordered(value) for name, value in item.columns.items()}
                found.add(Fact(item.table, item.key, None, str(columns), item.parent))
    return found


def _ordered(value):
    return sorted(map(str, value)) if isinstance(value, frozenset) else value


def is_in(host, cidrs):
    return any(ipaddress.ip_address(host) in ipaddress.ip_network(cidr) for cidr in cidrs)


def _host(endpoint):
    return endpoint.rpartition(":")[0].strip("[]")


class Property:
    """What the API server and the allocators have given to the tenant."""

    def __init__(self, cluster):
        objects = cluster.api.objects
        leases = [found["spec"] for (kind, _), found in objects.items() if kind == "IP"]
        leased = {
            host for lease in leases if lease.get("namespace") == "evil" for host in lease["ipAddress"].split(",")
        }
        self.published = leased & _PUBLIC_POOL
        self.addresses = self.published | {host for number in NUMBERS for host in neighbours.cluster_ips(number)}
        self.private = leased - _PUBLIC_POOL
        self.unique = {host for host in leased if is_in(host, ("10.128.0.0/12", "fd00:10:128::/96"))}
        self.addresses |= self.unique
        self.node_ports = {str(30000 + number) for number in NUMBERS}

    def is_closed(self, host):
        return is_in(host, _OF_CLUSTER) and host not in self.published

    def has_frontend(self, host, port):
        return host in self.addresses or str(port) in self.node_ports


def _is_named(name):
    """Only the tenant's objects have its namespace, or the generated name of its VPC, in the names of their rows."""
    return re.search(r"tn-evil-main|[.]evil\b", str(name)) is not None


class Northbound:
    def __init__(self, owned, added):
        self.owned = owned
        self.new_rows = {(fact.table, fact.key) for fact in added if fact.member is None}
        members = (fact for fact in added if fact.table == "Port_Group" and fact.member is not None)
        self.groups_with_others = {fact.key for fact in members if not _is_named(fact.member.key)}

    def is_own(self, fact):
        by_name = (
            *("Logical_Router", "Logical_Switch", "Logical_Switch_Port", "HA_Chassis_Group", "DHCP_Options"),
            *("Copp", "Meter", "Meter_Band"),
        )
        by_parent = (
            *("Logical_Router_Port", "Logical_Router_Policy", "Logical_Router_Static_Route"),
            *("NAT", "Gateway_Chassis", "HA_Chassis"),
        )
        if fact.table in by_name:
            return _is_named(fact.key)
        if fact.table in by_parent:
            return _is_named(fact.parent.key if fact.parent else fact.key)
        scope = {"ACL": self._acl, "Port_Group": self._set, "Address_Set": self._set, "Load_Balancer": self._balancer}
        return fact.table in scope and scope[fact.table](fact)

    def _set(self, fact):
        """A new set has an effect only through a new ACL or policy."""
        return (fact.table, fact.key) in self.new_rows or _is_named(fact.member) or fact.member in self.owned.addresses

    def _acl(self, fact):
        parent, _, _, match, _ = fact.key
        if _is_named(parent) or match == "0":
            return True
        if ("Port_Group", parent) in self.new_rows and parent not in self.groups_with_others:
            return True
        return "||" not in match and any(f".dst == {host} " in match for host in self.owned.addresses)

    def _balancer(self, fact):
        if fact.member is None:
            return True
        if _is_named(fact.key):
            return not any(self.owned.is_closed(_host(backend)) for backend in fact.text.split(","))
        leads_out = not any(self.owned.is_closed(_host(backend)) for backend in filter(None, fact.text.split(",")))
        host, port = _host(fact.member), fact.member.rpartition(":")[2]
        return leads_out and (self.owned.has_frontend(host, port) or is_in(host, ["127.0.0.0/8"]))


class Node:
    def __init__(self, owned, name, engine, without_kube_proxy):
        self.owned = owned
        self.without_kube_proxy = without_kube_proxy
        self.name = name
        self.engine = engine
        interfaces = wanted_rows(engine.desired, "Interface")
        links = [key for key, row in interfaces.items() if "access.tn-evil-main" in str(row["external_ids"])]
        self.interfaces = {*links, *(neighbours.host_interface(f"evil/{pod}") for pod in NAMES)}
        self.zones = {str(60000 + int(link.removeprefix("ovnvpc"))) for link in links}
        self.marks = {int(link.removeprefix("ovnvpc")) << 16 | 0x4F for link in links}

    def is_own(self, fact):
        scope = {
            **dict.fromkeys(("Interface", "Port", "Link"), lambda: fact.key in self.interfaces),
            "Sysctl": lambda: fact.key.split(".")[3] in self.interfaces,
            "NftCounter": lambda: fact.key.split(".")[1] in self.interfaces,
            # Only a mark leads to these tables, and only a chain sets one.
            "Route": lambda: fact.key[0] >> 16 in (0x4E, 0x4F),
            "Rule": lambda: fact.key[2] >> 16 in (0x4E, 0x4F) and "'mask'" in fact.text,
            "LocalAddress": lambda: fact.key in self.owned.published,
            "UdpService": lambda: self.owned.has_frontend(*fact.key),
            "NftChain": lambda: self._chain(fact) if fact.member is None else self._guard(fact),
            **dict.fromkeys(("NftSet", "NftMap"), lambda: fact.member is None or self._element(fact)),
        }
        return (fact.table in scope and scope[fact.table]()) or self._replaces_kube_proxy(fact)

    def _replaces_kube_proxy(self, fact):
        """Beside a tenant's port, the node serves a Service itself: with the rules that it had without the tenant."""
        if fact.table == "NftSet" and fact.key[:-1] == "unapproved-cluster-ips":
            return any(str(other.member).startswith(f"{fact.member} . ") for other in self.without_kube_proxy)
        is_rule = fact.table.startswith("Nft")
        return is_rule and fact._replace(key=fact.key.removeprefix("unapproved-")) in self.without_kube_proxy

    def _denies_only_the_tenant(self, chain):
        pods = [element for version in (4, 6) for element in neighbours.elements(self.engine, f"{chain}.pods{version}")]
        return bool(pods) and all(element.partition(" . ")[0] in self.zones for element in pods)

    def _addresses_of(self, chain, map_name):
        maps = (self.engine.desired.members("NftMap", f"{map_name}{version}") for version in (4, 6))
        entries = (members["elements"] for members in maps if members)
        return {key.partition(" . ")[0] for found in entries for key in found if found.first(key) == f"jump {chain}"}

    def _chain(self, fact):
        """A chain has no hook, marks only for the tenant's link or a node, and leads to nothing that is closed."""
        if "'hook': ''" not in fact.text:
            return False
        for rule in fact.text.split("\\n"):
            marks = [int(mark, 16) for mark in re.findall(r"ct mark \| (0x[0-9a-f]{5,})", rule)]
            if any(mark & 0x7F == 0x4F and mark not in self.marks for mark in marks):
                return False
            for host, port in re.findall(r"dnat ip6? to \[?([0-9a-f.:]+?)\]?:(\d+)(?:'|$)", rule):
                is_foreign = self.owned.is_closed(host) or host in self.owned.private
                if is_foreign and not marks and port not in self.owned.node_ports:
                    return False
        return True

    def _guard(self, fact):
        """The guard of a probe has the same address and port as its element."""
        host, port = re.fullmatch(r"probes output -400 ip6? daddr (\S+) tcp dport (\d+)", fact.member).groups()
        return self._element(fact._replace(key="probes-closed", member=f"{host} . tcp . {port}"))

    def _element(self, fact):
        owned = self.owned
        parts = fact.member.split(" . ")
        first, last = parts[0], parts[-1]
        # The scheduler allocates host ports, but knows neither node ports nor those of OVN.
        is_free_port = last in ("53", "80") or parts[-2:] == ["udp", "6641"]
        scopes = {
            "an interface": (first in self.interfaces, "access-zones access-sources access-returning-links"),
            "a zone": (
                first in self.zones,
                "access-client-ways access-own access-own-node-ports access-own-local-ports access-own-health-ports"
                " access-left-to-ovn access-without-egress usage-clients usage-opening",
            ),
            "an allocated address": (
                first in owned.addresses,
                "services refused access-services access-refused access-balancers access-cluster-ips access-open"
                " vpc-services announced announced-ports unapproved-services unapproved-refused unapproved-cluster-ips"
                " access-platform-targets access-platform-pods access-endpoints access-endpoints-in-vpcs"
                " access-former-endpoints access-restricted access-outer-addresses local-services left-to-nodes",
            ),
            "a node port": (
                last in owned.node_ports,
                "node-ports refused-ports access-node-ports access-refused-ports local-node-ports vpc-node-ports"
                " unapproved-node-ports unapproved-refused-ports",
            ),
            "a grant": (first in self.zones or last in owned.addresses, "access-granted"),
            "an alias of one": (
                first.startswith(("250.96.0.1", "250.128.1.", "100::")),
                "access-aliases access-platform-targets",
            ),
            "the mark of its link, or of a node": (
                first.isdigit() and (int(first) in self.marks or int(first) & 0x7F == 0x4E),
                "access-ways usage-servers",
            ),
            "a host port": (is_free_port, "access-host-ports own-ports"),
            "one at an address": (is_free_port and first in neighbours.NODES[self.name], "access-addressed-host-ports"),
            "a CIDR that the class grants": (first in owned.private, "access-probes probes-closed"),
        }
        chain = fact.key.rpartition(".")[0]
        if fact.key.startswith("endpoints."):  # The clients of some endpoints.
            return first in self.zones or self._addresses_of(chain, "access-endpoints") <= owned.unique
        if fact.key.startswith("denied."):  # The clients that some policies deny.
            return first in self.zones or self._addresses_of(chain, "access-restricted") <= owned.addresses
        if fact.key[:-1] == "access-restricted" and first not in owned.addresses:
            return self._denies_only_the_tenant(fact.text.removeprefix("jump "))
        if fact.key[:-1] in ("endpoints-here", "endpoints-elsewhere"):  # Rules read them only for the default VPC.
            return not owned.is_closed(first)
        return any(holds for holds, names in scopes.values() if fact.key.rstrip("46") in names.split())
