"""Claims addresses of a subnet for an object, and emits an event if the allocation fails.

Pods, Vips, nodes, and the routers and multicast queriers of subnets all use `claimed`. A unit for another kind, such as
a LoadBalancer Service, calls it like this:

    owner = f"lb.{name}.{namespace}"  # the name of the IP object
    request = AddressRequest(subnets=("public",), pool=pool, addresses=(static,) if static else (), pod=owner,
                             namespace=namespace)
    claim = claimed(reader, ("Service", key), owner, request)
    yield from claim.items
    if claim.lease is not None:
        yield …  # claim.lease.v4, claim.lease.v6

The object keeps the address for as long as its unit yields the claim. `pod=owner` marks the address as not a pod's.
`pool` selects an IPPool, and `addresses` lists static candidates (`v4`, `v6` or `v4,v6`). If the request changes, the
lease is replaced and is None in the meantime. `mode=Mode.AMEND` keeps the addresses that still fit.

An object that records its own address, as a Vip does in its status, has no IP object. Its owner name contains a slash
(`lease.vip_owner`). It uses mode GRANT until its status has the address, and then KEEP with that address as `recorded`.
Its feature lists the kind in `Feature.leases`, so that the allocator knows these addresses.
"""

from __future__ import annotations

import msgspec

from ovnbridge.compile.addresses.ippool import closing_pool, pool_facts
from ovnbridge.compile.lease import GRANT, lease_of, lease_value, others_lease
from ovnbridge.compile.options import options
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.engine.items import Claim, Event, Item
from ovnbridge.engine.reader import Reader
from ovnbridge.former import former_parameters
from ovnbridge.ipam import AddressRequest, Lease, Mode, Refusal, answers, is_ip_object
from ovnbridge.ipam.values import NO_SUBNET
from ovnbridge.model.crd.subnet import Subnet

REFUSED = "AcquireAddressFailed"
"""Reason of the event for a failed allocation."""


class Claimed(msgspec.Struct, frozen=True):
    """The result of `claimed`: the allocated addresses or None, and the items that the unit must yield.

    `refusal` is the reason why the allocation failed. It is "" while the allocation is pending.
    """

    lease: Lease | None
    items: tuple[Item, ...]
    refusal: str = ""


@former_parameters(wish="request")
def claimed(
    reader: Reader,
    about: tuple[str, str],
    owner: str,
    request: AddressRequest,
    *,
    recorded: Lease | None = None,
    part: str = "",
) -> Claimed:
    """Claim addresses for the object `about` (kind, key). A failed allocation causes an event on that object.

    `recorded` is the lease that the owner already has. `part` prefixes error messages, for objects with several
    addresses.
    """
    claim = Claim(owner, request)
    if request.mode is Mode.KEEP and recorded is not None:
        return Claimed(recorded, (claim,))
    error = others_lease(reader, owner, request.namespace, request.pod) if is_ip_object(owner) else ""
    if error:  # Yield no claim: it would apply to the other object's lease.
        return Claimed(None, (_event(about, error),), error)
    if request.mode is Mode.GRANT or not is_ip_object(owner):
        lease = recorded or reader.get(GRANT, owner)
    else:
        lease = _matching_lease(reader, owner, request)
    if lease is not None:
        return Claimed(lease, (claim,))
    if request.pool and reader.query(closing_pool, request.pool):
        error = f"ippool {request.pool} is being deleted: use another pool"
        return Claimed(None, (_event(about, error),), error)
    refusal = reader.get(Refusal, owner)
    if refusal is None:
        return Claimed(None, (claim,))
    error = ": ".join(filter(None, (part, refusal.reason, refusal.message)))
    if (
        refusal.reason == NO_SUBNET
        and request.subnets
        and all(_not_created_yet(reader, name) for name in request.subnets)
    ):
        return Claimed(None, (claim,), error)
    return Claimed(None, (claim, _event(about, error)), error)


def _not_created_yet(reader: Reader, subnet: str) -> bool:
    """Return whether the controller has yet to create this default subnet. This is expected at the first start."""
    opts = options(reader)
    return subnet in (opts.default_ls, opts.node_switch) and reader.get(Subnet, subnet) is None


def _event(about: tuple[str, str], error: str) -> Event:
    return Event(*about, "Warning", REFUSED, error)


def _matching_lease(reader: Reader, owner: str, request: AddressRequest) -> Lease | None:
    """Return the lease in the owner's IP object, or None if there is none or it does not satisfy the request."""
    ip = lease_of(reader, owner)
    if ip is None:
        return None
    lease = lease_value(ip)
    if request.mode is Mode.KEEP:
        return lease
    if request.mode is Mode.CHANGE:
        return None  # The claim has this mode only until the IP object has the requested values.
    view = reader.query(subnet_view, lease.subnet)
    pool = reader.query(pool_facts, request.pool) if request.pool else None
    cidr_block = view.cidr_block if view is not None else None
    return lease if answers(lease, request, cidr_block, pool) else None
