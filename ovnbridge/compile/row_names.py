"""Rejects an object whose port, port group or address set would have the name of another object's.

These names are joined from the names of objects, as in Kube-OVN. So Vpc `team` with Subnet `a-web`, and Vpc `team-a`
with Subnet `web`, both arrive at the router port `team-a-web`. Switch ports and router ports even share one name space,
because each becomes a Port_Binding in SB.

An index lists the objects that need each name. The object whose row is in NB keeps the name, and without such a row the
oldest one gets it. The webhook has no NB and takes the submitted object for the newest, so it rejects that one. Pods
are too many for the index: their IP objects already have the names of their ports.

A Subnet or a pod that does not get a name is not compiled. Any other object loses only the rows that need the name
(`guarded`). `group_names.py` and `balancer_names.py` have the names that no single object determines, and
`engine/disputes.py` decides about all others.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from typing import Any, Final, NamedTuple

import msgspec

from ovnbridge.compile.lease import ip_object, of_pod
from ovnbridge.compile.options import Options, options
from ovnbridge.engine.disputes import NAME_IN_USE
from ovnbridge.engine.feature import Fact, Feature
from ovnbridge.engine.items import Fault, Item, Member, Row, warning
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import IndexName
from ovnbridge.model import names
from ovnbridge.model.crd.address import IPPool, Vip
from ovnbridge.model.crd.ovn_nat import OvnEip
from ovnbridge.model.crd.security import SecurityGroup
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Node
from ovnbridge.model.ovn import Key, Ref

_INDEX: Final[IndexName[tuple[str, str, Need]]] = IndexName("row-names")
_SWITCH_PORT: Final = "Logical_Switch_Port"
_ROUTER_PORT: Final = "Logical_Router_Port"
_SPACES: Final = {_SWITCH_PORT: "port", _ROUTER_PORT: "port", "Port_Group": "port group", "Address_Set": "address set"}
_OWNER_IDS: Final = {_SWITCH_PORT: "ls", _ROUTER_PORT: "lr", "Address_Set": "ippool"}
"""By table, the key of `external_ids` that tells whose an existing row is."""
_IN_LEDGER: Final = ("Node", "Vip")
"""The kinds whose units settle a conflict with a pod themselves (`lease.others_lease`, `vip_with_port`)."""


class Need(NamedTuple):
    """A row that an object needs.

    - `owner`: the value of the row's key in `_OWNER_IDS`. It is "" if the object needs the row for all its life, so
      that its age alone decides.
    - `field`: the field that asks for the row. An object gets all rows of a field, or none.
    - `is_link`: the row is one end of a link. The objects at both ends need it, and do not compete for it.
    """

    table: str
    name: str
    owner: str = ""
    field: str = "metadata.name"
    is_link: bool = False

    @property
    def index_key(self) -> str:
        """The name, with its name space."""
        return f"{_SPACES[self.table]} {self.name}"


class _Contender(NamedTuple):
    """An object that needs a name. The smallest one gets it."""

    is_absent: bool
    created: str
    kind: str
    key: str
    need: Need


# -- What each kind needs. `opts` is None for the index, which lists only the names that depend on no flag.


def _link(vpc: str, subnet: str, field: str) -> Iterator[Need]:
    yield Need(_ROUTER_PORT, names.router_port_name(vpc, subnet), vpc, field, is_link=True)
    yield Need(_SWITCH_PORT, names.switch_router_port_name(subnet, vpc), subnet, field, is_link=True)


def _of_subnet(subnet: Subnet, opts: Options | None) -> Iterator[Need]:
    name = subnet.metadata.name
    spec = subnet.spec
    if not names.is_ovn(spec.provider):
        return
    vpc = spec.vpc or (opts.cluster_router if opts else "")  # The controller then writes it to the spec.
    if vpc and (not spec.vlan or spec.logical_gateway or spec.u2o_interconnection):
        yield from _link(vpc, name, "metadata.name")
    if spec.vlan:
        yield Need(_SWITCH_PORT, names.localnet_port_name(name))
    for vip in spec.vips:
        yield Need(_SWITCH_PORT, names.vip_port_name(name, vip), name, "spec.vips")


def _external_link(vpc: str, subnet: str, field: str) -> Iterator[Need]:
    yield from _link(vpc, subnet, field)
    # ovn-northd derives a second port from a router port that has gateway chassis.
    yield Need(_ROUTER_PORT, f"cr-{names.router_port_name(vpc, subnet)}", "", field, is_link=True)


def _of_vpc(vpc: Vpc, opts: Options | None) -> Iterator[Need]:
    name = vpc.metadata.name
    spec = vpc.spec
    for number, peering in enumerate(spec.vpc_peerings):
        # The local port names the remote one as its `peer`, which must not be a third router's port.
        for near, far in ((name, peering.remote_vpc), (peering.remote_vpc, name)):
            port = names.router_port_name(near, far)
            yield Need(_ROUTER_PORT, port, near, f"spec.vpcPeerings[{number}]", is_link=True)
    if not spec.enable_external:
        return
    for number, subnet in enumerate(spec.extra_external_subnets):
        yield from _external_link(name, subnet, f"spec.extraExternalSubnets[{number}]")
    if opts and not spec.extra_external_subnets:  # The port's OvnEip then enters these names in the index.
        yield from _external_link(name, opts.external_gateway_switch, "spec.enableExternal")


def _of_eip(eip: OvnEip, _: Options | None) -> Iterator[Need]:
    name = eip.metadata.name
    subnet = eip.spec.external_subnet
    if eip.spec.type == "lsp":
        yield Need(_SWITCH_PORT, name)
    elif eip.spec.type == "lrp" and name.endswith(f"-{subnet}"):
        yield from _external_link(name.removesuffix(f"-{subnet}"), subnet, "metadata.name")


def _of_node(node: Node, _: Options | None) -> Iterator[Need]:
    yield Need(_SWITCH_PORT, names.node_port_name(node.metadata.name))
    yield Need("Port_Group", names.node_group(node.metadata.name))


def _of_vip(vip: Vip, _: Options | None) -> Iterator[Need]:
    if port := names.vip_object_port_name(vip.metadata.name, vip.spec.namespace, vip.spec.type):
        yield Need(_SWITCH_PORT, port, vip.spec.subnet)


def _of_security_group(group: SecurityGroup, _: Options | None) -> Iterator[Need]:
    yield Need("Port_Group", names.security_group_name(group.metadata.name))
    for version in (4, 6):
        yield Need("Address_Set", names.security_group_set(group.metadata.name, version))


def _of_pool(pool: IPPool, _: Options | None) -> Iterator[Need]:
    if pool.spec.enable_address_set:
        yield Need("Address_Set", names.set_name(pool.metadata.name), pool.metadata.name, "spec.enableAddressSet")


_NEEDS: Final[Mapping[str, Callable[[Any, Options | None], Iterable[Need]]]] = {
    "Subnet": _of_subnet,
    "Vpc": _of_vpc,
    "OvnEip": _of_eip,
    "Node": _of_node,
    "Vip": _of_vip,
    "SecurityGroup": _of_security_group,
    "IPPool": _of_pool,
}


# -- Who gets a name


@memoised
def _created(reader: Reader, kind: str, key: str) -> str:
    """Return an object's creation time."""
    found = reader.get(kind, key)
    return str(found.metadata.creation_timestamp) if found is not None else ""


def _contender(reader: Reader, kind: str, key: str, need: Need) -> _Contender:
    is_absent = bool(need.owner) and reader.get(_owner_table(need.table), need.name) != need.owner
    return _Contender(is_absent, reader.query(_created, kind, key), kind, key, need)


def _pod_with_port(reader: Reader, port: str) -> list[_Contender]:
    """Return the pod that has an IP object of this name, if there is one."""
    lease = ip_object(reader, port)
    if lease is None or not of_pod(lease):
        return []
    key = f"{lease.spec.namespace}/{lease.spec.pod_name}"
    return [_Contender(False, lease.metadata.creation_timestamp, "pod", key, Need(_SWITCH_PORT, port))]


def _rival(reader: Reader, kind: str, key: str, need: Need) -> _Contender | None:
    """Return the object that gets a name instead of this one."""
    others = [_contender(reader, *entry) for entry in reader.by(_INDEX, need.index_key) if entry[:2] != (kind, key)]
    if kind not in _IN_LEDGER and need.table in (_SWITCH_PORT, _ROUTER_PORT):
        others += _pod_with_port(reader, need.name)
    if not others:
        return None
    first = min(others)
    # A Vpc and a Subnet of one name also have equal owners. `vpcs/peering.py` rejects such a peering.
    is_other_end = need.is_link and first.need.is_link and first.need.owner == need.owner
    return None if is_other_end or _contender(reader, kind, key, need) < first else first


def _message(need: Need, rival: _Contender) -> str:
    user = f"{rival.kind.lower()} {rival.key}"
    return f"the {_SPACES[need.table]} name {need.name} is already used by {user}: rename one of them"


class Refused(NamedTuple):
    """The rows that an object does not get, with an error for each field that asks for one."""

    rows: frozenset[Ref] = frozenset()
    faults: tuple[Fault, ...] = ()


@memoised
def refused(reader: Reader, kind: str, key: str) -> Refused:
    """Return what an object does not get, because other objects have the names."""
    found = reader.get(kind, key)
    needs = list(_NEEDS[kind](found, options(reader))) if found is not None else []
    faults: dict[str, Fault] = {}
    for need in needs:
        if need.field not in faults and (rival := _rival(reader, kind, key, need)):
            faults[need.field] = Fault(need.field, _message(need, rival))
    rows = frozenset(Ref(need.table, need.name) for need in needs if need.field in faults)
    return Refused(rows, tuple(faults.values()))


def pod_port_problem(reader: Reader, port: str) -> str:
    """Return an error if an object other than a workload has the name of a pod's port, otherwise ""."""
    need = Need(_SWITCH_PORT, port)
    others = [_contender(reader, *entry) for entry in reader.by(_INDEX, need.index_key) if entry[0] not in _IN_LEDGER]
    if not others:
        return ""
    first = min([*others, *_pod_with_port(reader, port)])
    return _message(need, first) if first in others else ""


def user_of_group(reader: Reader, group: str) -> str:
    """Return the node or SecurityGroup that needs a port group, or ""."""
    users = reader.by(_INDEX, Need("Port_Group", group).index_key)
    return next((f"{kind.lower()} {key}" for kind, key, _ in users), "")


# -- The effect


def report(kind: str, reader: Reader, key: str) -> Iterator[Item]:
    """Yield the warning of an object that does not get a name."""
    if faults := reader.query(refused, kind, key).faults:
        yield warning(kind, key, NAME_IN_USE, *faults)


def _concerns(item: Item, rows: frozenset[Ref]) -> bool:
    """Return whether an item is one of these rows, a part of one, or a reference to one."""
    if isinstance(item, Row):
        return Ref(item.table, item.key) in rows or item.parent in rows
    return isinstance(item, Member) and (Ref(item.table, item.key) in rows or item.value in rows)


def _without_refused(unit: Unit, reader: Reader, key: str) -> Iterable[Item]:
    rows = reader.query(refused, unit.table, key).rows
    items = unit.run(reader, key)
    return (item for item in items if not _concerns(item, rows)) if rows else items


def guarded(feature: Feature) -> Feature:
    """Return a feature whose units leave out the rows that their object does not get."""
    units = (
        msgspec.structs.replace(unit, run=partial(_without_refused, unit)) if unit.table in _NEEDS else unit
        for unit in feature.units
    )
    return msgspec.structs.replace(feature, units=tuple(units))


def _index_entries(kind: str, value: Any) -> Iterator[tuple[str, tuple[str, str, Need]]]:
    for need in _NEEDS[kind](value, None):
        yield need.index_key, (kind, value.metadata.key, need)


def _owner_table(table: str) -> str:
    """Return the World table that has the `Need.owner` of each existing row of an NB table."""
    return f"{table}.owner"


def _owner_of_row(table: str, _uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, str | None]:
    ids = row.get("external_ids") or {}
    return str(key), None if "pod" in ids else ids.get(_OWNER_IDS[table])


_REPORTED_HERE: Final = tuple(kind for kind in _NEEDS if kind not in ("Subnet", "Vpc", "Node"))
"""A cluster can have very many of the other kinds, so their own units report the error."""

FEATURE: Final = Feature(
    name="row-names",
    units=tuple(Unit(f"{kind.lower()}-names", kind, partial(report, kind)) for kind in _REPORTED_HERE),
    indexes=tuple(_INDEX.catalogue(kind, partial(_index_entries, kind)) for kind in _NEEDS),
    facts=tuple(Fact(table, _owner_table(table), partial(_owner_of_row, table)) for table in _OWNER_IDS),
)
