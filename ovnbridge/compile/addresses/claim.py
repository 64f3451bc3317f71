"""An object that holds an address: its claim, its lease, and the event that says why it has none.

Whatever needs an address of a subnet asks here: pods, Vips, nodes, routers and queriers of subnets. For another kind,
such as a Service of type LoadBalancer, a unit does this:

    owner = f"lb.{name}.{namespace}"  # the IP object's name; also what `kubectl get ip` shows
    wish = AddressRequest(subnets=("public",), pool=pool, addresses=(wanted,) if wanted else (), pod=owner,
                          namespace=namespace)
    held = claimed(reader, ("Service", key), owner, wish)
    yield from held.items
    if held.lease is not None:
        yield …  # held.lease.v4, held.lease.v6

The address is the object's for as long as its unit yields the claim. `pod=owner` says that the address is no pod's.
With `pool` it comes from that IPPool, and with `addresses` it is one of these (`v4`, `v6` or `v4,v6`). When `wish`
changes, the lease is exchanged, and is None meanwhile; with `mode=Mode.AMEND` what still fits of it stays.

An object that says its address itself, as a Vip does in its status, has no IP object: its owner has a slash
(`lease.vip_owner`), the mode is GRANT until its status says the address and KEEP from then on, and `recorded` is what
it says. Its feature lists the kind in `leases`, from which the allocator learns of such addresses.
"""

from __future__ import annotations

import msgspec

from ovnbridge.compile.addresses.ippool import closing_pool, pool_facts
from ovnbridge.compile.lease import GRANT, lease_of, lease_value, others_lease
from ovnbridge.compile.options import options
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.engine.engine import Reader
from ovnbridge.engine.items import Claim, Event, Item
from ovnbridge.ipam import AddressRequest, Lease, Mode, Refusal, answers, is_ip_object
from ovnbridge.ipam.values import NO_SUBNET
from ovnbridge.model.crd.subnet import Subnet

REFUSED = "AcquireAddressFailed"
"""Reason of the event on an object that gets no address."""


class Claimed(msgspec.Struct, frozen=True):
    """What a unit gets: its addresses, None while there are none, and the items that it yields for them.

    `refusal`: why there are none, as the event in `items` says it; "" while the answer is on its way.
    """

    lease: Lease | None
    items: tuple[Item, ...]
    refusal: str = ""


def claimed(
    reader: Reader,
    about: tuple[str, str],
    owner: str,
    wish: AddressRequest,
    *,
    recorded: Lease | None = None,
    part: str = "",
) -> Claimed:
    """Claim addresses for the object `about` (kind, key), which is told when it gets none.

    `recorded` is the lease that its owner is known to have. `part` says which of the object's addresses this is, where
    it may have several.
    """
    claim = Claim(owner, wish)
    if wish.mode is Mode.KEEP and recorded is not None:
        return Claimed(recorded, (claim,))
    refusal = others_lease(reader, owner, wish.namespace, wish.pod) if is_ip_object(owner) else ""
    if refusal:  # without a claim: it would be answered for the other one
        return Claimed(None, (_event(about, refusal),), refusal)
    if wish.mode is Mode.GRANT or not is_ip_object(owner):
        lease = recorded or reader.get(GRANT, owner)
    else:
        lease = _answering(reader, owner, wish)
    if lease is not None:
        return Claimed(lease, (claim,))
    if wish.pool and reader.query(closing_pool, wish.pool):
        refusal = f"ippool {wish.pool} is being deleted: name another pool"
        return Claimed(None, (_event(about, refusal),), refusal)
    answer = reader.get(Refusal, owner)
    if answer is None:
        return Claimed(None, (claim,))
    refusal = ": ".join(filter(None, (part, answer.reason, answer.message)))
    if answer.reason == NO_SUBNET and wish.subnets and all(_to_be_made(reader, name) for name in wish.subnets):
        return Claimed(None, (claim,), refusal)
    return Claimed(None, (claim, _event(about, refusal)), refusal)


def _to_be_made(reader: Reader, subnet: str) -> bool:
    """Whether a subnet is not there yet that the controller makes by itself: at the first start nobody is warned."""
    return subnet in (options(reader).default_ls, options(reader).node_switch) and reader.get(Subnet, subnet) is None


def _event(about: tuple[str, str], refusal: str) -> Event:
    return Event(*about, "Warning", REFUSED, refusal)


def _answering(reader: Reader, owner: str, wish: AddressRequest) -> Lease | None:
    """The lease of an IP object, None while there is none that is what is wished for now."""
    ip = lease_of(reader, owner)
    if ip is None:
        return None
    lease = lease_value(ip)
    if wish.mode is Mode.KEEP:
        return lease
    view = reader.query(subnet_view, lease.subnet)
    pool = reader.query(pool_facts, wish.pool) if wish.pool else None
    return lease if answers(lease, wish, view.cidr_block if view is not None else None, pool) else None
