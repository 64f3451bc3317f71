"""What a PublicAddress and a TenantVPN have in common: a network, an address outside, and generated objects.

The OvnEip is the record of the grant. So the class is consulted only for a holder without one, and a holder keeps its
address while its network or its target is gone. Each other generated object exists only while its holder lists it.
A holder has no finalizer: `holder_removal.py` deletes the objects of one that is gone.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final, NamedTuple

from ovnbridge.compile import delays
from ovnbridge.compile.addresses.claim import REFUSED
from ovnbridge.compile.messages import Message, Text
from ovnbridge.compile.tenants import classes, existing, problems
from ovnbridge.compile.tenants.existing import Network
from ovnbridge.compile.tenants.problems import ASK, Problem
from ovnbridge.compile.vpcs.external import uplink_failure
from ovnbridge.compile.workloads import tenant_namespaces
from ovnbridge.engine.items import Annotations, Item, Object, Spec, presentable, warning
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import IndexName
from ovnbridge.model import public_objects
from ovnbridge.model.access_messages import PUBLIC_ADDRESSES
from ovnbridge.model.crd.base import Condition
from ovnbridge.model.crd.ovn_nat import OvnEip
from ovnbridge.model.crd.tenant import NetworkClassSpec
from ovnbridge.model.crd.tenant_access import PublicAddress, TenantVPN
from ovnbridge.model.public_objects import GRANTED_IN, Holder, holder_of
from ovnbridge.model.tenant_objects import without_none

_ADDRESSES: Final[IndexName[str]] = IndexName("public-addresses")
_EXTERNAL_SUBNETS: Final[IndexName[str]] = IndexName("public-subnets")
"""The external subnets of the generated OvnEips, by their annotation `GRANTED_IN`."""


class Generated(NamedTuple):
    """An object of `kubeovn.io` that a holder needs. A value of None is absent."""

    kind: str
    name: str
    spec: Mapping[str, Any]
    annotations: Mapping[str, str | None] = {}


class Grant(NamedTuple):
    """What a holder has.

    - `network`: its network, if that can use the address now.
    - `eip`: its OvnEip, once that exists.
    - `request`: the OvnEip to create.
    """

    network: Network | None = None
    eip: OvnEip | None = None
    request: Generated | None = None
    problem: Problem | None = None

    @property
    def addresses(self) -> tuple[str, ...]:
        """The public address of each family."""
        return tuple(filter(None, (self.eip.status.v4_ip, self.eip.status.v6_ip))) if self.eip is not None else ()


def _granted_in(network: Network) -> str:
    return f"{network.key} {network.class_name}"


def external_subnets(reader: Reader, network: Network) -> list[str]:
    """Return the subnets on which a network's router needs a port for its holders."""
    return reader.by(_EXTERNAL_SUBNETS, _granted_in(network))


def own_eip(reader: Reader, holder: Holder) -> OvnEip | None:
    """Return a holder's OvnEip."""
    eip = reader.get(OvnEip, holder.name)
    return eip if holder_of(eip) == holder else None


def network_key(reader: Reader, resource: PublicAddress | TenantVPN) -> str:
    """Return the key of the network that a holder has, or else requests, or ""."""
    if eip := own_eip(reader, public_objects.identity(resource)):
        return eip.metadata.annotation(GRANTED_IN).partition(" ")[0]
    namespace = resource.metadata.namespace
    name = resource.spec.network or reader.query(tenant_namespaces.first_primary, namespace)
    return f"{namespace}/{name}" if name else ""


def grant(reader: Reader, resource: PublicAddress | TenantVPN) -> Grant:
    """Decide about a holder's address."""
    holder = public_objects.identity(resource)
    eip = own_eip(reader, holder)
    key = network_key(reader, resource)
    network = _usable_network(reader, key)
    if isinstance(network, Problem):
        return Grant(eip=eip, problem=network)
    if eip is None:
        request = _request(reader, holder, network)
        if isinstance(request, Problem):
            return Grant(problem=request)
        return Grant(request=request, problem=problems.pending("the address is being allocated"))
    if eip.metadata.annotation(GRANTED_IN) != _granted_in(network):
        message = f"the address is from another class than TenantNetwork {key} has now: create another {holder.kind}"
        return Grant(eip=eip, problem=problems.blocked(problems.CONFLICT, "spec.network", message))
    if network.vpc is None:
        return Grant(eip=eip, problem=_no_vpc(key))
    return Grant(network, eip, problem=_edit_problem(resource, key) or _address_problem(eip))


def requested_network(reader: Reader, resource: PublicAddress | TenantVPN) -> Network | None:
    """Return the network against which a holder's spec is validated, also before it has an address."""
    network = _usable_network(reader, network_key(reader, resource))
    return None if isinstance(network, Problem) else network


def _usable_network(reader: Reader, key: str) -> Network | Problem:
    network = reader.query(existing.network_of, key) if key else None
    if not key:
        message = "the namespace has no TenantNetwork with a primary subnet: create one, or set network"
        return problems.pending(message, problems.NO_NETWORK)
    if network is None or network.resource.metadata.deleting:
        return problems.pending(f"TenantNetwork {key} does not exist: create it", problems.NO_NETWORK)
    if network.is_guest:
        message = f"TenantNetwork {key} has only joined a network: ask that network's namespace to order this"
        return problems.rejected(problems.NOT_PERMITTED, "spec.network", message)
    return network


def _no_vpc(key: str) -> Problem:
    return problems.pending(f"TenantNetwork {key} has no VPC yet: see its conditions")


def _request(reader: Reader, holder: Holder, network: Network) -> Generated | Problem:
    spec = reader.query(classes.permitted, network.class_name, holder.namespace)
    if isinstance(spec, Problem):
        return spec
    if not _is_allowed(spec, holder):
        message = f"NetworkClass {network.class_name} does not allow a {holder.kind}: {ASK}"
        return problems.rejected(problems.NOT_PERMITTED, "spec", message)
    if network.vpc is None:
        return _no_vpc(network.key)
    if delays.is_delayed(reader, holder.kind, holder.key):
        return problems.pending(delays.message(reader, holder.kind, holder.key), delays.REASON)
    fields = {"externalSubnet": spec.external_subnet, "type": "nat"}
    return Generated("OvnEip", holder.name, fields, {GRANTED_IN: _granted_in(network)})


def _is_allowed(spec: NetworkClassSpec, holder: Holder) -> bool:
    return spec.vpn if holder.kind == public_objects.VPN else spec.public_addresses


def _edit_problem(resource: PublicAddress | TenantVPN, key: str) -> Problem | None:
    if resource.spec.network in ("", key.partition("/")[2]):
        return None
    message = f"the address belongs to TenantNetwork {key}: restore network, and create another object"
    return problems.rejected(problems.INVALID, "spec.network", message)


def _address_problem(eip: OvnEip) -> Problem | None:
    if eip.status.v4_ip or eip.status.v6_ip:
        return None
    if any(condition.reason == REFUSED for condition in eip.status.conditions):
        return problems.blocked(problems.POOL_EXHAUSTED, "spec", f"no public address is free: {ASK} for more")
    return problems.pending(f"the address is being allocated. If this lasts, {ASK}")


def items(reader: Reader, holder: Holder, wanted: Iterable[Generated]) -> Iterator[Item]:
    """Yield the items that create and update a holder's objects. Those of a predecessor are deleted first."""
    for one in wanted:
        present = reader.get(one.kind, one.name)
        if holder_of(present) == holder:
            yield Spec(one.kind, one.name, one.spec)
            yield Annotations(one.kind, one.name, one.annotations)
        elif present is None:
            annotations = {public_objects.HOLDER: f"{holder.kind} {holder.key}", **without_none(one.annotations)}
            labels = {public_objects.HOLDER_UID: holder.uid}
            metadata = {"name": one.name, "labels": labels, "annotations": annotations}
            body = {
                "apiVersion": "kubeovn.io/v1",
                "kind": one.kind,
                "metadata": metadata,
                "spec": without_none(one.spec),
            }
            yield Object(one.kind, one.name, body)


def rule_spec(holder: Holder, vpc: str, v4: str, v6: str) -> dict[str, Any]:
    """Return the common fields of an OvnFip and an OvnDnatRule.

    They name addresses and not an IP object. So the rule never leaves the VPC with a pod of the same name. And the
    gateway node translates, whose conntrack entries stay where they are while a virtual machine migrates.
    """
    return {"ovnEip": holder.name, "vpc": vpc, "v4Ip": v4 or None, "v6Ip": v6 or None}


def rule_problem(reader: Reader, holder: Holder, rule: Generated) -> Problem | None:
    """Return why an OvnFip or an OvnDnatRule does not translate as wanted yet."""
    present = reader.get(rule.kind, rule.name)
    if delays.is_delayed(reader, rule.kind, rule.name):
        return problems.pending(delays.message(reader, rule.kind, rule.name), delays.REASON)
    status = present.status if present is not None and holder_of(present) == holder else None
    if status is not None and status.conditions and not status.ready:
        return problems.pending(f"the translation is not ready. If this lasts, {ASK}: {status.conditions[0].message}")
    wanted = {"", rule.spec["v4Ip"], rule.spec["v6Ip"]}
    if status is None or not status.ready or not {status.v4_ip, status.v6_ip} <= wanted:
        return problems.pending("the translation is being set up")
    eip = reader.get(OvnEip, holder.name)
    if eip is not None and (failure := reader.query(uplink_failure, eip.spec.external_subnet)):
        return problems.pending(f"the address is out of reach. If this lasts, {ASK}: {failure}")
    return None


def readiness(holder: Holder, found: list[Problem], reason: str, remark: str = "") -> tuple[Condition, list[Item]]:
    """Return a holder's condition `Ready`, and the event of its problems."""
    if not found:
        return Condition(type="Ready", status="True", reason=reason, message=presentable(remark)), []
    event = warning(holder.kind, holder.key, found[0].reason, *(problem.fault for problem in found))
    return Condition(type="Ready", status="False", reason=event.reason, message=event.message), [event]


def _subnet_entries(eip: OvnEip) -> Iterator[tuple[str, str]]:
    if holder_of(eip) is not None:
        yield eip.metadata.annotation(GRANTED_IN), eip.spec.external_subnet


def _address_entries(eip: OvnEip) -> Iterator[tuple[str, str]]:
    if holder_of(eip) is not None:
        yield from (("", host) for host in (eip.status.v4_ip, eip.status.v6_ip) if host)


@memoised
def _addresses_text(reader: Reader, most_bytes: int) -> Text:
    text = ",".join(reader.by(_ADDRESSES, ""))
    return Text(text if len(text) <= most_bytes else None)


INDEXES: Final = (
    _EXTERNAL_SUBNETS.catalogue("OvnEip", _subnet_entries),
    _ADDRESSES.catalogue("OvnEip", _address_entries),
)
MESSAGE: Final = Message(PUBLIC_ADDRESSES, _addresses_text, is_for_old_agents=False)
