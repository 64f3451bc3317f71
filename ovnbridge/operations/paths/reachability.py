"""Decides whether the controller's desired ACLs allow a connection, for `ovnbridge policy`.

ACLs are evaluated in OVN's order: at the source port before load balancing, there again after load balancing, and at
the destination port. Each stage goes tier by tier, highest priority first.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Set
from ipaddress import ip_address
from typing import Final

import msgspec

from ovnbridge.compile.policies.flow_records import only_records
from ovnbridge.compile.policies.sets import named_ports
from ovnbridge.compile.workloads.holder import alive, holder
from ovnbridge.compile.workloads.networks import pod_nets
from ovnbridge.engine.desired import UnitKey
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.items import Row
from ovnbridge.engine.reader import Reader
from ovnbridge.model.kube import Node, Pod
from ovnbridge.model.names import node_port_name, port_name
from ovnbridge.model.ovn import Ref
from ovnbridge.operations.paths.evaluate import Packet, compiled


class End(msgspec.Struct, frozen=True):
    """An endpoint of a connection. `port` and `switch` are "" for an endpoint outside OVN."""

    name: str
    addresses: tuple[str, ...]
    port: str = ""
    switch: str = ""
    ports: tuple[tuple[str, int], ...] = ()
    """The protocol and number of each port that its containers declare."""
    node: str = ""
    """The node itself, or the node that the pod runs on."""

    def address(self, version: int) -> str:
        """Return the endpoint's address of an IP version, or ""."""
        return next((text for text in self.addresses if ip_address(text).version == version), "")


class Verdict(msgspec.Struct, frozen=True):
    """Whether a connection is allowed. `row` is the deciding ACL, or None if no ACL matches."""

    allowed: bool
    where: str = ""
    row: Row | None = None
    units: tuple[UnitKey, ...] = ()


_STAGES: Final = (
    ("from-lport", False, "leaving {0}"),
    ("from-lport", True, "leaving {0}, after load balancing"),
    ("to-lport", False, "entering {1}"),
)


class Reach:
    """Evaluates the ACLs of one desired state. The state must not change while this object is in use."""

    def __init__(self, engine: Engine) -> None:
        self._desired = engine.desired
        self._world = engine.world
        self._reader = Reader(engine)
        self._ports: dict[str, Set[str]] = {}
        self._addresses: dict[str, tuple[Set[int], list[tuple[int, int]]]] = {}
        self._rows: dict[str, list[Row]] = {}
        """ACLs by the port group or switch that has them."""
        self._of_port: dict[str, list[str]] = {}
        for table, key in self._desired.row_keys():
            row = self._desired.row(table, key)
            if table == "ACL" and row is not None and row.parent is not None:
                self._rows.setdefault(str(row.parent.key), []).append(row)
        for group in self._rows:
            for port in self.ports(group):
                self._of_port.setdefault(port, []).append(group)
        self._everywhere: dict[str, list[Row]] = {}
        """By switch, the ACLs of port groups that name no port: OVN applies them wherever the group has a port."""
        self._tracking: set[str] = set()
        for place, rows in self._rows.items():
            ports = (self._desired.row("Logical_Switch_Port", port) for port in self.ports(place))
            switches = {str(row.parent.key) for row in ports if row is not None and row.parent is not None}
            general = [row for row in rows if "port == @" not in str(row.columns["match"])]
            for switch in switches:
                self._everywhere.setdefault(switch, []).extend(general)
            if any(row.columns["action"] == "allow-related" for row in rows):
                self._tracking |= {place, *switches}
        self._stages: dict[tuple[str, str, str, bool], list[Row]] = {}

    # -- evaluate.Sets

    def ports(self, group: str) -> Set[str]:
        """Return the names of a group's ports."""
        names = self._ports.get(group)
        if names is None:
            members = self._desired.members("Port_Group", group).get("ports", ())
            names = self._ports[group] = {str(member.key) for member in members if isinstance(member, Ref)}
        return names

    def contains(self, address_set: str, version: int, value: int) -> bool:
        """Return whether an address is in an address set."""
        members = self._addresses.get(address_set)
        if members is None:
            members = self._addresses[address_set] = self._read_address_set(address_set, version)
        single, ranges = members
        return value in single or any(low <= value <= high for low, high in ranges)

    def _read_address_set(self, name: str, version: int) -> tuple[Set[int], list[tuple[int, int]]]:
        """Return a set's single addresses and its ranges as numbers. `GROUP_ip4` and `GROUP_ip6` are OVN's own."""
        group = name.removesuffix(f"_ip{version}")
        if group != name and self._desired.row("Port_Group", group) is not None:
            hosts: list[str] = []
            for port in self.ports(group):
                hosts += self.addresses_of(port)
            return {int(host) for host in map(ip_address, hosts) if host.version == version}, []
        row = self._desired.row("Address_Set", name)
        members = self._desired.members("Address_Set", name)
        texts = [str(member) for member in members.get("addresses", ())]
        given = row.columns.get("addresses") if row is not None else None
        if isinstance(given, frozenset):
            texts += [str(value) for value in given]
        single = {int(ip_address(text)) for text in texts if "/" not in text}
        ranges = []
        for text in texts:
            address, slash, length = text.partition("/")
            if slash:
                low = int(ip_address(address))
                bits = (32 if version == 4 else 128) - int(length)
                ranges.append((low, low + (1 << bits) - 1))
        return single, ranges

    def addresses_of(self, port: str) -> tuple[str, ...]:
        """Return the addresses of a switch port."""
        row = self._desired.row("Logical_Switch_Port", port)
        entries = row.columns.get("addresses") if row is not None else None
        if not isinstance(entries, frozenset):
            return ()
        return tuple(word for entry in entries for word in str(entry).split()[1:])

    # -- endpoints

    def pods(self) -> Iterator[End]:
        """Yield all pods that have a port in OVN."""
        for key in sorted(self._world.keys("Pod")):
            if (end := self.pod(key)) is not None:
                yield end

    def pod(self, key: str) -> End | None:
        """Return a pod's endpoint on its first OVN network, or None if it has no port in OVN."""
        pod = self._world.get("Pod", key)
        if not isinstance(pod, Pod) or pod.spec.host_network or not alive(pod):
            return None
        name = holder(self._reader, pod)[0]
        nets = pod_nets(self._reader, pod)[0]
        ports = (port_name(name, pod.metadata.namespace, net.provider) for net in nets)
        port_rows = (self._desired.row("Logical_Switch_Port", port) for port in ports)
        row = next(filter(None, port_rows), None)
        if row is None or row.parent is None:
            return None
        port = str(row.key)
        serves = []
        for container in pod.spec.containers or ():
            serves += [(declared.protocol.lower(), declared.container_port) for declared in container.ports or ()]
        return End(key, self.addresses_of(port), port, str(row.parent.key), tuple(serves), pod.spec.node_name)

    def node(self, name: str) -> End | None:
        """Return a node's endpoint, with its join addresses."""
        if not isinstance(self._world.get("Node", name), Node):
            return None
        return End(name, self.addresses_of(node_port_name(name)))

    def port_number(self, target: End, protocol: str, name: str) -> int | None:
        """Return the number of a pod's named port, or None."""
        pod = self._world.get("Pod", target.name)
        if not isinstance(pod, Pod):
            return None
        return named_ports(pod.spec).get(f"{protocol.upper()}/{name}")

    # -- verdicts

    def verdict(self, source: End, target: End, protocol: str, port: int) -> Verdict:
        """Evaluate a connection in each address family that both endpoints have. The first denial is the result."""
        verdict: Verdict | None = None
        for version in (4, 6):
            ends = source.address(version), target.address(version)
            if all(ends):
                verdict = self._of_family(source, target, version, protocol, port)
                if not verdict.allowed:
                    return verdict
        return verdict or Verdict(False, "they have no address family in common")

    def _of_family(self, source: End, target: End, version: int, protocol: str, port: int) -> Verdict:
        """Evaluate the ACL stages in order. The first denial decides, and otherwise the last match."""
        if source.port and source.port == target.port:
            return Verdict(True, "a pod reaches itself")
        packet = Packet(
            inport=source.port,
            outport=target.port,
            version=version,
            source=int(ip_address(source.address(version))),
            target=int(ip_address(target.address(version))),
            protocol=protocol,
            port=port,
        )
        last = Verdict(True)
        for direction, behind, where in _STAGES:
            end = source if direction == "from-lport" else target
            if not end.port:
                continue
            row = self.deciding(packet, end.switch, end.port, direction, behind=behind)
            if row is not None:
                units = tuple(self._desired.units_of_row("ACL", row.key))
                allowed = str(row.columns["action"]).startswith("allow")
                last = Verdict(allowed, where.format(source.name, target.name), row, units)
                if not allowed:
                    return last
        return last

    def tracks(self, switch: str) -> bool:
        """Return whether an ACL enables connection tracking on a switch."""
        return switch in self._tracking

    def deciding(self, packet: Packet, switch: str, port: str, direction: str, *, behind: bool) -> Row | None:
        """Return the deciding ACL at a port, or None if none matches.

        `behind` selects the stage after load balancing.
        """
        passed = -1
        for row in self._stage(switch, port, direction, behind):
            tier = int(str(row.columns["tier"]))
            if tier > passed and compiled(str(row.columns["match"]))(packet, self):
                if row.columns["action"] != "pass":
                    return row
                passed = tier
        return None

    def _stage(self, switch: str, port: str, direction: str, behind: bool) -> list[Row]:
        """Return the ACLs of one stage for a port, in evaluation order."""
        key = (port, switch, direction, behind)
        stage = self._stages.get(key)
        if stage is None:
            rows: list[Row] = []
            for place in (switch, *self._of_port.get(port, ())):
                rows += self._rows.get(place, ())
            rows += self._everywhere.get(switch, ())
            unique = {row.key: row for row in rows if not only_records(row)}.values()
            stage = [
                row for row in unique if row.columns["direction"] == direction and _is_after_balancing(row) == behind
            ]
            stage.sort(key=lambda row: (row.columns["tier"], -int(str(row.columns["priority"]))))
            self._stages[key] = stage
        return stage


def _is_after_balancing(row: Row) -> bool:
    options = row.columns.get("options")
    return isinstance(options, Mapping) and options.get("apply-after-lb") == "true"
