"""Turns address claims into leases and IP objects.

**The problem.** A unit is a pure function, so it cannot choose a free address: the choice depends on all earlier
choices. It yields a `Claim` instead. The allocator chooses, and the choice must survive a crash or a new leader at any
moment, without two pods ever having one address.

**The invariant.** The IP objects are the only durable record, and the ledger in memory is rebuilt from them. A unit
uses an address only after its IP object exists. The address is free again only after that object is gone. In between
lie two short states, in which the address is neither usable nor free:

    free -> pending -> leased -> Ended -> free
            chosen     the IP    the deletion
            in memory  exists    is decided

A crash loses only the pending leases, which nothing has used yet. The IP object is named after its owner, so the API
server rejects a second one, and a write that is repeated after a lost reply does no harm.

**Example.** The pod a/web yields a claim with the owner `web.a`.

1. `decide` finds no IP object. It reserves 10.16.0.5 in the ledger, and queues the object in the writer.
2. The writer creates what `body` returns. The reply reaches `observe_ip`, and then the World.
3. The pod's unit has read that object, so it runs again, and yields the port with the address.
4. The pod is deleted, and its claim goes. The writer asks `end`, and deletes the object.
5. The watch reports the deletion. The ledger frees the address, and claims that failed in this subnet are retried.

`decide` compares an owner's claim with its IP object as they are now, so it needs no history of events. A failure is
stored in the World table `Refusal`, where the unit reads it and reports it on its object.

A Vip, or an IP object that a user created as a reservation, exists before its addresses. The allocator stores its lease
in the World table `Grant`, and the claiming unit writes it to the object. The allocator itself does no I/O.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final, TypeAlias

import msgspec

from ovnbridge.compile.lease import (
    AMENDED,
    COUNTED,
    EDITED,
    GRANT,
    POOL_SCOPE,
    POOL_USAGE,
    RESERVATION,
    STICKY,
    addressed,
    by_hand,
    claimable,
    identity,
    ip_body,
    lease_text,
    lease_value,
    occupies,
    readable,
    reserved,
    unedited,
)
from ovnbridge.engine.desired import DesiredStore
from ovnbridge.engine.feature import LeaseRecord
from ovnbridge.engine.world import World
from ovnbridge.ipam import NO_ADDRESS, AddressRequest, Lease, Ledger, Mode, PoolFacts, Refusal, SubnetFacts
from ovnbridge.model.crd.address import IP, IPSpec
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import Node
from ovnbridge.model.meta import ObjectMeta
from ovnbridge.model.names import MCAST_PREFIX, U2O_PREFIX
from ovnbridge.observe.log import logger

log = logger(__name__)

_OWN_RECORD: Final = (Mode.GRANT, Mode.KEEP)
"""Modes in which the owner's own object can record the lease, without an IP object."""
_Queue: TypeAlias = tuple[str, str]
"""The (subnet, reason) of a queue of failed claims.

For exhaustion, the reason includes the family and pools, and claims are retried in order. For all other errors it is
"", and all claims are retried.
"""


class Ended(msgspec.Struct, frozen=True):
    """Replaces an IP object in the World once its deletion is decided. Its address is neither usable nor free.

    A new pod with the same name waits until the object is deleted, instead of using that address.
    """

    metadata: ObjectMeta
    spec: IPSpec


class Allocator:
    """Keeps the ledger in sync with IP objects and subnets, and allocates addresses for claims."""

    def __init__(
        self,
        *,
        world: World,
        desired: DesiredStore,
        touch: Callable[[str, str], None],
        usage_changed: Callable[[], None],
    ) -> None:
        self.ledger = Ledger()
        self._world = world
        self._desired = desired
        self._touch = touch
        self._usage_changed = usage_changed
        self._pending: dict[str, AddressRequest] = {}
        """By owner, the requests whose lease is in the ledger but not yet in an object."""
        self._ended: dict[str, str] = {}
        """By owner, the UID of the IP object that is being deleted."""
        self._lost: dict[str, Lease] = {}
        """By owner, the lease of a deleted IP object, until the owner's claim is examined."""
        self._replacing: set[str] = set()
        """Owners whose amended lease is not yet written to their IP object."""
        self._shared_with: dict[str, str] = {}
        """By owner, the other owner that shares its lease. Stored here because `observe_record` precedes the World."""
        self._kept: dict[tuple[str, str], set[str]] = {}
        """By the kind and key of their parent, the unclaimed IP objects that a hold keeps."""
        self._dirty: OrderedDict[str, None] = OrderedDict()
        self._failed: dict[str, dict[str, OrderedDict[str, None]]] = {}
        """The owners of failed claims by subnet and reason, in arrival order."""
        self._queues: dict[str, tuple[_Queue, ...]] = {}
        """The queues that each owner waits in."""
        self._freed_queues: dict[_Queue, None] = {}
        """The queues of subnets in which an address was released. Retrying all their claims would be quadratic."""
        self._stale_usage: dict[str, None] = {}

    # -- Observation

    def observe_ip(self, owner: str, ip: Any | None) -> Any | None:
        """Record an added, changed or deleted IP object. Return the value to store in the World."""
        ended = self._ended.get(owner)
        if ended is not None:
            if isinstance(ip, IP) and ip.metadata.uid == ended:
                if ip.metadata.finalizers:  # Another client may have added one just before the deletion.
                    self._dirty[owner] = None
                return Ended(ip.metadata, ip.spec)
            del self._ended[owner]
        original = self._unedited(owner, ip) if isinstance(ip, IP) else None
        if original is None:
            self._world.put(EDITED, owner, None)
        pod_type = original.spec.pod_type if original is not None and original.spec.pod_type else None
        self._world.put(STICKY, owner, pod_type)
        self._world.put(RESERVATION, owner, True if original is not None and by_hand(original) else None)
        occupied = lease_value(original) if original is not None and occupies(original) else None
        self._observe(owner, occupied, original is None)
        return ip

    def _unedited(self, owner: str, ip: IP) -> IP:
        """Return the IP object with its original immutable fields. Only the allocator may change its addresses."""
        known, before = self._world.get("IP", owner), self._world.get(EDITED, owner)
        if not isinstance(known, IP) or known.metadata.uid != ip.metadata.uid or not addressed(known):
            known = None
        # A replica that does not lead has no grants. The annotation shows it that the leader made the change.
        amended = ip.metadata.annotation(AMENDED) == lease_text(lease_value(ip))
        if known is None or self._world.get(GRANT, owner) == lease_value(ip):
            self._world.put(EDITED, owner, None)
            return ip
        right = unedited(known, before)
        if amended:
            right = _with_addresses_of(ip, right)
        edited = identity(ip) != identity(right)
        self._world.put(EDITED, owner, right.spec if edited else None)
        return unedited(ip, right.spec if edited else None)

    def observe_record(self, record: LeaseRecord, key: str, value: Any | None) -> Any | None:
        """Record an added, changed or deleted object that has its own lease. Return the object."""
        owner = record.owner(key)
        self._shared_with.pop(owner, None)
        if value is not None and (other := record.shared_with(value)):
            self._shared_with[owner] = other
        self._observe(owner, record.lease(value) if value is not None else None, value is None)
        return value

    def _observe(self, owner: str, lease: Lease | None, gone: bool) -> None:
        """Bring the ledger in line with an owner's IP object. `gone` means that the object does not exist."""
        pending = self._pending.get(owner)
        if owner in self._replacing:
            self._replacing.discard(owner)
            replaced = self.ledger.release(_replaced(owner))
            if replaced is not None:
                self._freed(replaced.subnet)
        if lease is not None:
            self._pending.pop(owner, None)
            self._lost.pop(owner, None)
            self._world.put(GRANT, owner, None)
            before = self.ledger.lease(owner)
            clash = self.ledger.restore(owner, lease)
            if clash is not None and not self._shared(owner, clash):
                log.error("address held twice", owner=owner, other=clash, subnet=lease.subnet)
            self._usage_stale(lease.subnet)
            if before is not None and before != lease:
                self._freed(before.subnet)
        elif pending is None or (pending.mode is Mode.GRANT) is gone:
            # The object to fill in was deleted, or the object to create already exists without an address.
            self._pending.pop(owner, None)
            self._world.put(GRANT, owner, None)
            released = self.ledger.release(owner)
            if released is not None:
                self._freed(released.subnet)
                self._offer_again(owner, released)
        self._dirty[owner] = None

    def _offer_again(self, owner: str, lease: Lease) -> None:
        """Let a claim whose IP object a user has deleted ask for the same lease, before any other claim.

        The annotations of its pod may be in flight with those addresses.
        """
        last_seen = self._world.get("IP", owner)
        is_by_user = isinstance(last_seen, IP) or (isinstance(last_seen, Ended) and last_seen.metadata.deleting)
        if is_by_user and self._request(owner) is not None:
            self._lost[owner] = lease
            self._dirty[owner] = None
            self._dirty.move_to_end(owner, last=False)

    def _shared(self, owner: str, other: str) -> bool:
        """Return whether two holders are a Vip and the pod that took over its address."""
        return self._shared_with.get(owner) == other or self._shared_with.get(other) == owner

    def follow_pools(self, names: Iterable[str]) -> None:
        """Update the ledger for added, changed or deleted address ranges of subnets and IPPools."""
        for name in names:
            kind = "IPPool" if name.startswith(POOL_SCOPE) else "Subnet"
            key = name.removeprefix(POOL_SCOPE)
            self._world.failures.call(kind, key, "reading its ranges", self._follow_pool, name, default=None)

    def _follow_pool(self, name: str) -> None:
        pool = self._desired.pool(name)
        config = pool.facts if pool is not None else None
        if name.startswith(POOL_SCOPE):
            self._update_ippool(name.removeprefix(POOL_SCOPE), config if isinstance(config, PoolFacts) else None)
            return
        self.ledger.set_subnet(name, config if isinstance(config, SubnetFacts) else None)
        self._changed(name)
        self._dirty.update(dict.fromkeys(filter(self._exchangeable, self.ledger.owners_in(name))))
        # The subnet's status waits for these counts.
        self._world.put("SubnetUsage", name, self.ledger.usage(name))
        self._world.put(COUNTED, name, config)

    def _update_ippool(self, name: str, config: PoolFacts | None) -> None:
        old = self.ledger.pool(name)
        self.ledger.set_pool(name, config)
        if config is None:
            self._world.put(POOL_USAGE, name, None)
        for subnet in {f.subnet for f in (old, config) if f is not None}:
            self._changed(subnet)

    def _changed(self, subnet: str) -> None:
        """Retry all failed claims of a subnet whose ranges changed."""
        for waiting in self._failed.get(subnet, {}).values():
            self._dirty.update(waiting)
        self._usage_stale(subnet)

    def _exchangeable(self, owner: str) -> bool:
        """Return whether a subnet change can replace this lease. It cannot replace a running pod's."""
        request = self._request(owner)
        return request is not None and request.mode is not Mode.KEEP

    def touch_unclaimed(self) -> None:
        """Re-examine the unclaimed IP objects that a hold has kept. After its release, they may be deleted."""
        for kind, key in list(self._kept):
            self.touch_kept(kind, key)

    def touch_claims(self, owners: Iterable[str]) -> None:
        """Queue added, changed or removed claims. Claims for addresses that are already in use go first.

        Otherwise a new pod could get the address of a running pod whose IP object is missing.
        """
        for owner in owners:
            self._dirty[owner] = None
            request = self._request(owner)
            # A node's claim lists the address that it already has.
            if request is not None and (request.mode is Mode.RUN or (request.addresses and not request.namespace)):
                self._dirty.move_to_end(owner, last=False)

    # -- Allocation

    def decide(self, limit: int = 0) -> bool:
        """Process at most `limit` owners, or all if it is 0. Return whether any are left."""
        done = 0
        while self._dirty or self._freed_queues:
            if limit and done >= limit:
                return True
            done += 1
            if self._dirty:
                self._decide(self._dirty.popitem(last=False)[0])
            else:
                self._retry_queue(next(iter(self._freed_queues)))
        return False

    def _retry_queue(self, queue: _Queue) -> None:
        """Retry the first claim in a queue. If it fails again, so would the rest."""
        first = next(iter(self._waiting(queue)), None)
        if first is not None:
            self._decide(first)
        if first is None or first in self._waiting(queue):
            del self._freed_queues[queue]

    def _waiting(self, queue: _Queue) -> Mapping[str, None]:
        subnet, reason = queue
        return self._failed.get(subnet, {}).get(reason, {})

    def _decide(self, owner: str) -> None:
        self._world.failures.call("IP", owner, "allocation", self._compare_claim, owner, default=None)

    def _compare_claim(self, owner: str) -> None:
        """Allocate for an owner that has a request and no IP object, or record why that failed."""
        request = self._request(owner)
        lost = self._lost.pop(owner, None)
        if request is not None and request.mode in (Mode.AMEND, Mode.CHANGE) and self._amend(owner, request):
            return
        ip = self._world.get("IP", owner)
        if ip is not None and not (isinstance(ip, IP) and by_hand(ip) and not ip.metadata.deleting):
            self._clear_failure(owner)
            if isinstance(ip, Ended) or self.unwanted(owner, ip):
                self._touch("IP", owner)
        elif owner in self._pending:
            # The IP object may be in flight. Its addresses stay reserved until it appears and is re-examined.
            lease = self.ledger.lease(owner)
            if request is not None and lease is not None and self.ledger.fits(lease, request):
                self._pending[owner] = request
        elif request is None or (request.mode in _OWN_RECORD and self.ledger.lease(owner) is not None):
            self._clear_failure(owner)
        elif ip is not None and request.mode is not Mode.GRANT:
            return  # A user created the object, and its reservation is still pending.
        else:
            self._allocate(owner, request, lost)

    def _allocate(self, owner: str, request: AddressRequest, lost: Lease | None) -> None:
        """Reserve a lease until it is written, or record why that failed. Prefer `lost` if it is still free."""
        if lost is not None and request.mode is Mode.TAKE and self.ledger.fits(lost, request):
            self.ledger.allocate(owner, _request_for(lost, request))  # The next call keeps what this one gets.
        decision = self.ledger.allocate(owner, request)
        if not isinstance(decision, Lease):
            self._record_failure(owner, request, decision)
            return
        self._pending[owner] = request
        self._clear_failure(owner)
        self._usage_stale(decision.subnet)
        if request.shares:
            self._freed(decision.subnet)  # The errors of failed claims name every holder.
        if request.mode is Mode.GRANT:
            self._world.put(GRANT, owner, decision)
        else:
            self._touch("IP", owner)

    def _amend(self, owner: str, request: AddressRequest) -> bool:
        """Amend a lease in place. Return whether it needed a change."""
        ip, before = self._world.get("IP", owner), self.ledger.lease(owner)
        is_live = isinstance(ip, IP) and not ip.metadata.deleting
        decision = self.ledger.amend(owner, request) if is_live else None
        if decision is None or before is None:
            return False
        if isinstance(decision, Refusal):
            self._record_failure(owner, request, decision)
        else:
            # Keep the old addresses reserved until the IP object is updated.
            v4, v6 = ("" if old == new else old for old, new in ((before.v4, decision.v4), (before.v6, decision.v6)))
            mac = "" if before.mac == decision.mac else before.mac
            self.ledger.restore(_replaced(owner), Lease(before.subnet, v4, v6, mac))
            self._replacing.add(owner)
            self._world.put(GRANT, owner, decision)
            self._clear_failure(owner)
            self._usage_stale(decision.subnet)
        return True

    def _request(self, owner: str) -> AddressRequest | None:
        claim = self._desired.claim(owner)
        return claim.request if claim is not None and isinstance(claim.request, AddressRequest) else None

    def _record_failure(self, owner: str, request: AddressRequest, error: Refusal) -> None:
        """Publish a failure and queue its owner in each subnet. The same failure again keeps its place."""
        self._world.put("Refusal", owner, error)
        reason = ""
        if error.reason == NO_ADDRESS:
            reason = "/".join((NO_ADDRESS, request.family, request.pool or ",".join(request.pools)))
        queues = tuple((subnet, reason) for subnet in error.subnets)
        if self._queues.get(owner) != queues:
            self._leave(owner)
            self._queues[owner] = queues
            for subnet, _ in queues:
                self._failed.setdefault(subnet, {}).setdefault(reason, OrderedDict())[owner] = None

    def _clear_failure(self, owner: str) -> None:
        self._world.put("Refusal", owner, None)
        self._leave(owner)

    def _leave(self, owner: str) -> None:
        """Remove an owner from the queues of failed requests, and drop the queues that become empty."""
        for subnet, reason in self._queues.pop(owner, ()):
            reasons = self._failed[subnet]
            del reasons[reason][owner]
            if not reasons[reason]:
                del reasons[reason]
            if not reasons:
                del self._failed[subnet]

    def _freed(self, subnet: str) -> None:
        """Retry the failed claims of a subnet in which addresses were released."""
        for reason, waiting in self._failed.get(subnet, {}).items():
            if reason:
                self._freed_queues[(subnet, reason)] = None
            else:
                self._dirty.update(waiting)
        self._usage_stale(subnet)

    # -- Desired IP objects

    def body(self, owner: str) -> Mapping[str, Any] | None:
        """Return the IP object to create for a pending lease, or None."""
        request = self._pending.get(owner)
        lease = self.ledger.lease(owner)
        if request is None or lease is None or request.mode is Mode.GRANT:
            return None
        return ip_body(owner, request, lease, self._owner_reference(request))

    def end(self, owner: str, ip: Any) -> bool:
        """Return whether an existing IP object must be deleted. If so, it stops counting as a lease immediately."""
        if isinstance(ip, Ended):
            return True
        if not self.unwanted(owner, ip):
            return False
        if ip.metadata.uid:
            self._ended[owner] = ip.metadata.uid
            self._world.put("IP", owner, Ended(ip.metadata, ip.spec))
        return True

    def unwanted(self, owner: str, ip: Any) -> bool:
        """Return whether an IP object should be deleted: it is terminating, malformed, unclaimed or outdated."""
        if isinstance(ip, IP) and ip.metadata.deleting:
            return True  # A user deleted it, and only the finalizer remains.
        if not isinstance(ip, IP) or not claimable(ip) or ("IP", owner) in self._desired.retention.objects:
            return False
        ip = unedited(ip, self._world.get(EDITED, owner))
        if reserved(ip):
            return False
        if not readable(ip):
            return True
        claim = self._desired.claim(owner)
        if claim is None:
            return not self._is_kept(owner, ip)
        return isinstance(claim.request, AddressRequest) and not self.ledger.fits(lease_value(ip), claim.request)

    def _is_kept(self, owner: str, ip: IP) -> bool:
        """Return whether an unclaimed IP object stays, because its subnet is held and its parent exists."""
        parent = _parent_of(ip)
        if not self._desired.held(ip.spec.subnet) or self._world.get(*parent) is None:
            return False
        self._kept.setdefault(parent, set()).add(owner)
        return True

    def touch_kept(self, kind: str, key: str) -> None:
        """Re-examine the unclaimed IP objects of a changed or deleted parent. No claim reports its deletion."""
        self._dirty.update(dict.fromkeys(self._kept.pop((kind, key), ())))

    def _owner_reference(self, request: AddressRequest) -> dict[str, Any] | None:
        """Return the owner reference of a node's or a subnet's own IP object. Other IP objects have none."""
        if _of_subnet(request.pod):
            (name,) = request.subnets
            subnet = self._world.get("Subnet", name)
            if not isinstance(subnet, Subnet):
                return None
            return {"apiVersion": "kubeovn.io/v1", "kind": "Subnet", "name": name, "uid": subnet.metadata.uid}
        if request.namespace:
            return None
        node = self._world.get("Node", request.node)
        if not isinstance(node, Node):
            return None
        return {"apiVersion": "v1", "kind": "Node", "name": request.node, "uid": node.metadata.uid}

    # -- Usage

    def _usage_stale(self, subnet: str) -> None:
        self._stale_usage[subnet] = None
        self._usage_changed()

    def publish_usage(self) -> None:
        """Store the address counts of the subnets whose usage changed in the World."""
        for subnet in self._stale_usage:
            self._world.put("SubnetUsage", subnet, self.ledger.usage(subnet))
            for pool in self.ledger.pools_of(subnet):
                self._world.put(POOL_USAGE, pool, self.ledger.pool_usage(pool))
        self._stale_usage.clear()


def _request_for(lease: Lease, request: AddressRequest) -> AddressRequest:
    """Return a request for exactly the addresses of a lease."""
    addresses = ",".join(filter(None, (lease.v4, lease.v6)))
    return msgspec.structs.replace(request, subnets=(lease.subnet,), addresses=(addresses,), mac=lease.mac)


def _with_addresses_of(source: IP, ip: IP) -> IP:
    """Return an IP object with the addresses and the MAC address of `source`."""
    fields = ("ip_address", "v4_ip_address", "v6_ip_address", "mac_address")
    copied = {name: getattr(source.spec, name) for name in fields}
    return unedited(ip, msgspec.structs.replace(ip.spec, **copied))


def _parent_of(ip: IP) -> tuple[str, str]:
    """Return the kind and key of the Subnet, Pod or Node that an IP object belongs to."""
    if _of_subnet(ip.metadata.name):
        return "Subnet", ip.spec.subnet
    if ip.spec.namespace:
        return "Pod", f"{ip.spec.namespace}/{ip.spec.pod_name}"
    return "Node", ip.spec.node_name


def _of_subnet(owner: str) -> bool:
    """Return whether a lease is for one of a subnet's own addresses: its U2O router port or multicast querier."""
    return owner.startswith((U2O_PREFIX, MCAST_PREFIX))


def _replaced(owner: str) -> str:
    """Return the placeholder owner that reserves an amended lease's old addresses until its IP object is updated."""
    return f"{owner}/replaced"
