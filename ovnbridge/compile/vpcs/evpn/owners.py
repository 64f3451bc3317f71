"""Decides which Vpc or Subnet gets the VNI that its annotation asks for.

Two owners of one VNI would join two tenants. A switch that has the VNI in NB keeps it, so that the annotation of an
older object takes nothing away. Nobody else gets the VNI until that switch has lost it. Without such a switch, egress
gateways come first, because several of them may share a VNI. Then the oldest object wins.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

from ovnbridge.compile import ovn_defects
from ovnbridge.compile.options import STRICT, options
from ovnbridge.compile.subnets.foreign import is_external
from ovnbridge.compile.subnets.view import leaving, subnet_view
from ovnbridge.engine.feature import Fact
from ovnbridge.engine.items import Fault
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Catalogue, Index, IndexName, filtered_index
from ovnbridge.model.crd.bgp import EvpnConf, EvpnConfSpec
from ovnbridge.model.egress_plan import LARGEST_VNI, is_route_target
from ovnbridge.model.evpn import EVPN, vpc_of_fabric
from ovnbridge.model.grants import grants_of
from ovnbridge.model.kube import Namespace
from ovnbridge.model.ovn import Key

VNI_OPTION: Final = "dynamic-routing-vni"
_FIELD: Final = f"metadata.annotations[{EVPN}]"
_GATEWAY: Final = "VpcEgressGateway"
_SWITCH_VNI: Final = "SwitchVni"
"""World table: the VNI of each switch in NB that has one. Key: name."""
_USERS: Final[IndexName[Owner]] = IndexName("evpn-conf-users")
_SWITCHES: Final = Index("switches-by-vni", _SWITCH_VNI, lambda vni: (vni,))
_CONFS: Final = Index("evpn-confs-by-vni", "EvpnConf", lambda conf: (str(conf.spec.vni),))
ASKING_VPCS: Final = filtered_index("evpn-vpcs", "Vpc", lambda vpc: vpc.metadata.annotation(EVPN))
ASKING_SUBNETS: Final = filtered_index("evpn-subnets", "Subnet", lambda subnet: subnet.metadata.annotation(EVPN))


class Owner(NamedTuple):
    """An object that asks for a VNI."""

    kind: str
    name: str

    def __str__(self) -> str:
        return f"{self.kind} {self.name}"


class Membership(NamedTuple):
    """The settings of an EvpnConf."""

    vni: int
    route_targets: tuple[str, ...]


def conf_faults(spec: EvpnConfSpec) -> Iterator[Fault]:
    """Yield the errors of an EvpnConf."""
    if not 0 < spec.vni <= LARGEST_VNI:
        yield Fault("spec.vni", f"vni {spec.vni} is not valid: write 1 to {LARGEST_VNI}")
    if not spec.route_targets:
        yield Fault("spec.routeTargets", "routeTargets is empty: list those of the VPN, such as 65000:100")
    for text in spec.route_targets:
        if not is_route_target(text):
            advice = "write AS:NUMBER or IPV4:NUMBER, with at most one part above 65535"
            yield Fault("spec.routeTargets", f"{text!r} is not a route target: {advice}")


@memoised
def conf_name(reader: Reader, owner: Owner) -> str:
    """Return the annotation of a Vpc or a Subnet."""
    resource = reader.get(owner.kind, owner.name)
    return resource.metadata.annotation(EVPN) if resource is not None else ""


def _vpc_fault(reader: Reader, name: str) -> Fault | None:
    if name == options(reader).cluster_router:
        return Fault(_FIELD, f"the default VPC cannot join an EVPN fabric: put annotation {EVPN} on a custom VPC")
    if reader.query(is_external, name):
        return Fault(_FIELD, f"another program owns the router, so annotation {EVPN} has no effect: remove it")
    return None


def _subnet_fault(reader: Reader, name: str) -> Fault | None:
    view = reader.query(subnet_view, name)
    if view is None:  # The switch of an invalid subnet stays as it is.
        has_vni = reader.get(_SWITCH_VNI, name) is not None
        return None if has_vni else Fault(_FIELD, "the subnet is not valid: see its condition Ready", waits=True)
    if not view.is_ovn or view.vlan or not view.cidr_block:
        return Fault(_FIELD, f"only an overlay subnet of OVN can be a segment of an EVPN fabric: remove {EVPN}")
    if view.vpc == options(reader).cluster_router:
        return Fault(_FIELD, "a subnet of the default VPC cannot join an EVPN fabric: use a subnet of a custom VPC")
    return None


@memoised
def _request(reader: Reader, owner: Owner) -> Membership | Fault | None:
    """Return what an object asks for, whether or not another one has the VNI."""
    name = reader.query(conf_name, owner)
    if not name or (owner.kind == "Subnet" and reader.query(leaving, owner.name)):
        return None
    if fault := _vpc_fault(reader, owner.name) if owner.kind == "Vpc" else _subnet_fault(reader, owner.name):
        return fault
    if ovn_defects.lacks_evpn(reader):
        return Fault(_FIELD, "this OVN has no EVPN: upgrade to OVN 26.03", waits=True)
    conf = reader.get(EvpnConf, name)
    if conf is None:
        return Fault(_FIELD, f"EvpnConf {name} does not exist: create it, or name another one", waits=True)
    if fault := next(conf_faults(conf.spec), None):
        return Fault(_FIELD, f"EvpnConf {name}: {fault.message}", waits=True)
    return Membership(conf.spec.vni, tuple(sorted(set(map(_without_zeros, conf.spec.route_targets)))))


def _without_zeros(target: str) -> str:
    """Return a route target without leading zeros. FRR rejects one that it has in another spelling."""
    return ":".join(part if "." in part else str(int(part)) for part in target.split(":"))


def _may_use_evpn(reader: Reader, namespace: str) -> bool:
    """Return whether a namespace's egress gateways may name an EvpnConf. The others must not block a VNI."""
    resource = reader.get(Namespace, namespace)
    return options(reader).tenancy != STRICT or (resource is not None and grants_of(resource).unrestricted)


@memoised
def owner_of(reader: Reader, vni: int) -> Owner | None:
    """Return the object that has a VNI."""
    if switches := reader.by(_SWITCHES.name, str(vni)):
        switch = switches[0]
        if vpc := vpc_of_fabric(switch):
            return Owner("Vpc", vpc)
        return Owner("Subnet" if reader.get("Subnet", switch) is not None else "logical switch", switch)
    users: list[Owner] = [user for conf in reader.by(_CONFS.name, str(vni)) for user in reader.by(_USERS, conf)]
    for user in users:
        if user.kind == _GATEWAY and _may_use_evpn(reader, user.name.partition("/")[0]):
            return user
    valid = [user for user in users if user.kind != _GATEWAY and isinstance(reader.query(_request, user), Membership)]
    return min(valid, key=lambda user: (_created(reader, user), user), default=None)


def _created(reader: Reader, owner: Owner) -> str:
    resource = reader.get(owner.kind, owner.name)
    return resource.metadata.creation_timestamp if resource is not None else ""


def _taken(vni: int, owner: Owner | None) -> str:
    return f"VNI {vni} belongs to {owner}: name an EvpnConf with another VNI"


@memoised
def decision(reader: Reader, owner: Owner) -> Membership | Fault | None:
    """Return an object's VNI, why it has none, or None if it asks for none."""
    request = reader.query(_request, owner)
    if not isinstance(request, Membership):
        return request
    winner = reader.query(owner_of, request.vni)
    return request if winner == owner else Fault(_FIELD, _taken(request.vni, winner), yields=True)


def membership(reader: Reader, owner: Owner) -> Membership | None:
    """Return an object's VNI, or None."""
    if not reader.query(conf_name, owner):
        return None
    decided = reader.query(decision, owner)
    return decided if isinstance(decided, Membership) else None


def has_vrf(reader: Reader, vpc: str) -> bool:
    """Return whether a VPC has joined a VRF."""
    return membership(reader, Owner("Vpc", vpc)) is not None


def gateway_fault(reader: Reader, vni: int) -> Fault | None:
    """Return why an egress gateway cannot use a VNI."""
    winner = reader.query(owner_of, vni)
    if winner is None or winner.kind not in ("Vpc", "Subnet"):
        return None
    return Fault("spec.evpnConf", _taken(vni, winner), yields=True)


def _switch_vni(_uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, str | None]:
    return str(key), (row.get("other_config") or {}).get(VNI_OPTION)


def _users(kind: str) -> Catalogue:
    def mentions(value: Any) -> tuple[tuple[str, Owner], ...]:
        conf = value.spec.evpn_conf if kind == _GATEWAY else value.metadata.annotation(EVPN)
        return ((conf, Owner(kind, value.metadata.key)),) if conf else ()

    return _USERS.catalogue(kind, mentions)


INDEXES: Final[tuple[Index | Catalogue, ...]] = (
    ASKING_VPCS,
    ASKING_SUBNETS,
    _SWITCHES,
    _CONFS,
    *map(_users, ("Vpc", "Subnet", _GATEWAY)),
)
FACT: Final = Fact("Logical_Switch", _SWITCH_VNI, _switch_vni)
