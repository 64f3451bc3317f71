"""Computes a Vlan's status, and whether underlay subnets can use it. Its deletion waits for those subnets."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import msgspec

from ovnbridge.compile import deletion
from ovnbridge.compile.indexes import VLANS_BY_NETWORK
from ovnbridge.compile.options import options
from ovnbridge.compile.subnets.spec import SubnetProblem
from ovnbridge.engine.admission import DELETE, Caution, Check, Denial, Request
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Fault, Finalizer, Item, Spec, Status, warning
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Index
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.underlay import ProviderNetwork, Vlan
from ovnbridge.model.names import FINALIZER
from ovnbridge.model.resource import VLAN

VLAN_FAILED: Final = "ValidateSubnetVlanFailed"


class VlanView(msgspec.Struct, frozen=True):
    """A Vlan with its deprecated fields resolved. `conflict` is an older Vlan with the same tag, or ""."""

    name: str
    tag: int
    network: str
    conflict: str


class Waiting(msgspec.Struct, frozen=True):
    """A subnet's unmet dependency that is expected to appear soon."""

    message: str


@memoised
def vlan_view(reader: Reader, name: str) -> VlanView | None:
    """Return a Vlan's view, or None if it does not exist."""
    vlan = reader.get(Vlan, name)
    if vlan is None:
        return None
    tag = _tag(vlan)
    network = _network(vlan)
    rank = (vlan.metadata.creation_timestamp, name)
    if not tag:  # Untagged Vlans can share a network.
        return VlanView(name, tag, network, "")
    for other in reader.by("vlan-tag", _tag_key(vlan)):
        if other != name and (reader.query(_created, other), other) < rank:
            return VlanView(name, tag, network, other)
    return VlanView(name, tag, network, "")


@memoised
def vlan_problem(reader: Reader, name: str) -> SubnetProblem | Waiting | None:
    """Return why a subnet cannot use a Vlan or must wait for it, or None."""
    view = reader.query(vlan_view, name)
    if view is None:
        missing = Fault("spec.vlan", f"vlan {name} does not exist", waits=True)
        return SubnetProblem(VLAN_FAILED, missing)
    if not view.network:
        return Waiting(f"vlan {name} gets the default provider network")  # `_vlan` writes that default.
    if view.conflict:
        message = f"vlan {name} has the id {view.tag} of vlan {view.conflict} on {view.network}"
        return SubnetProblem(VLAN_FAILED, Fault("spec.vlan", message, waits=True))
    # The network's `status.vlans` is computed from the same inputs, so it need not be read.
    if reader.get(ProviderNetwork, view.network) is None:
        return Waiting(f"provider network {view.network} does not exist yet")
    return None


def _tag(vlan: Vlan) -> int:
    return vlan.spec.id or vlan.spec.vlan_id


def _network(vlan: Vlan) -> str:
    return vlan.spec.provider or vlan.spec.provider_interface_name


def _tag_key(vlan: Vlan) -> str:
    return f"{_network(vlan)}|{_tag(vlan)}"


@memoised
def _created(reader: Reader, name: str) -> str:
    """Return a Vlan's creation timestamp."""
    vlan = reader.get(Vlan, name)
    return vlan.metadata.creation_timestamp if vlan is not None else ""


def _vlan(reader: Reader, name: str) -> Iterator[Item]:
    vlan = reader.get(Vlan, name)
    view = reader.query(vlan_view, name)
    if vlan is None or view is None:
        return
    if vlan.spec.vlan_id or vlan.spec.provider_interface_name:
        fields = {"id": view.tag, "provider": view.network, "vlanId": None, "providerInterfaceName": None}
        yield Spec("Vlan", name, fields)
    elif not view.network:
        yield Spec("Vlan", name, {"provider": options(reader).default_provider_name})
    if view.conflict:
        message = f"id {view.tag} on provider network {view.network} is already used by vlan {view.conflict}"
        yield warning("Vlan", name, "VlanConflict", Fault("spec.id", message, yields=True))
    subnets = subnets_on(reader, name)
    yield Finalizer("Vlan", name, FINALIZER, present=bool(subnets))
    if subnets and vlan.metadata.deleting:
        yield deletion.waits("Vlan", name, deletion.in_use(f"vlan {name}", "subnet", subnets))
    yield Status("Vlan", name, msgspec.structs.replace(vlan.status, subnets=subnets, conflict=bool(view.conflict)))


def subnets_on(reader: Reader, vlan: str) -> tuple[str, ...]:
    """Return the subnets that name a Vlan."""
    return tuple(sorted(reader.by("subnet-vlan", vlan)))


def _check(reader: Reader, request: Request) -> Iterator[Denial]:
    """Warn that a Vlan's deletion waits for its subnets, and reject an invalid tag."""
    if request.operation == DELETE:
        if users := subnets_on(reader, request.key):
            yield Caution("", deletion.in_use(f"vlan {request.key}", "subnet", users))
        return
    new = request.value
    if isinstance(new, Vlan) and not 0 <= _tag(new) <= 4095:
        yield Denial("spec.id", f"{_tag(new)} is not between 0 and 4095")


def _by_tag(vlan: Vlan) -> tuple[str, ...]:
    return (_tag_key(vlan),)


def _by_network(vlan: Vlan) -> tuple[str, ...]:
    return (_network(vlan),)


def _by_vlan(subnet: Subnet) -> tuple[str, ...]:
    return (subnet.spec.vlan,) if subnet.spec.vlan else ()


INDEXES = (
    Index("vlan-tag", "Vlan", _by_tag),
    Index(VLANS_BY_NETWORK, "Vlan", _by_network),
    Index("subnet-vlan", "Subnet", _by_vlan),
)


FEATURE = Feature(
    name="vlan",
    kinds=(Kind(VLAN, Vlan),),
    units=(Unit("vlan", "Vlan", _vlan),),
    indexes=INDEXES,
    checks=(Check("Vlan", _check),),
)
