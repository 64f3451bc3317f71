"""The inputs and results of the ledger: requests, leases, errors, subnet configuration and usage."""

from __future__ import annotations

from enum import Enum
from typing import Final, TypeAlias

import msgspec

from ovnbridge.former import former_members
from ovnbridge.model.address import derived_mac, host_family, networks, number_of, split, usable

OUT_OF_RANGE: Final = "AddressOutOfRange"
CONFLICT: Final = "AddressConflict"
NO_ADDRESS: Final = "NoAvailableAddress"
NO_SUBNET: Final = "NoSubnet"
INVALID_FAMILY: Final = "InvalidIPFamily"


class Mode(Enum):
    """How the allocator treats a request."""

    TAKE = "take"
    """Allocate a lease and create an IP object for it."""
    GRANT = "grant"
    """Allocate a lease for an existing object that records the address itself."""
    RUN = "run"
    """The owner already uses `addresses`, and only its IP object is missing."""
    KEEP = "keep"
    """Keep the owner's existing lease, even if it no longer matches the request."""
    AMEND = "amend"
    """Update the lease in place: replace the addresses that no longer fit the subnet or request, and keep the rest."""
    CHANGE = "change"
    """Update the lease in place with the requested addresses and MAC address, and keep what the request omits."""


class AddressRequest(msgspec.Struct, frozen=True, gc=False):
    """The addresses that a claim requests.

    - `subnets`: the candidate subnets, in order.
    - `addresses`: static candidates, each `ip` or `v4,v6`. If empty, the next free address is allocated.
    - `family`: "IPv4" or "IPv6" for only one family of a dual-stack subnet, or "".
    - `mac`: a static MAC address, or "" to generate one. Set `want_mac=False` for an IPAM-only network.
    - `skip`: addresses that dynamic allocation must not use, such as node addresses.
    - `pool`: the requested IPPool. `pools`: the namespace's IPPools, any of which may be used. With neither, dynamic
      allocation uses no IPPool's addresses.
    - `shares`: another owner, a Vip, whose addresses may be taken over.
    - `pod`, `namespace`, `node` and `pod_type`: written to the IP object.
    """

    subnets: tuple[str, ...]
    addresses: tuple[str, ...] = ()
    family: str = ""
    mac: str = ""
    want_mac: bool = True
    skip: frozenset[str] = frozenset()
    mode: Mode = Mode.TAKE
    pool: str = ""
    pools: tuple[str, ...] = ()
    shares: str = ""
    pod: str = ""
    namespace: str = ""
    node: str = ""
    pod_type: str = ""
    gives_up: frozenset[str] = frozenset()
    """A lease with one of these addresses does not satisfy the request."""


class Lease(msgspec.Struct, frozen=True, gc=False):
    """The addresses that an owner has. A missing family or MAC address is ""."""

    subnet: str
    v4: str = ""
    v6: str = ""
    mac: str = ""


class Refusal(msgspec.Struct, frozen=True, gc=False):
    """A failed allocation: one of Kube-OVN's reason codes, and a message for the user."""

    reason: str
    message: str
    subnets: tuple[str, ...] = ()


class SubnetFacts(msgspec.Struct, frozen=True, gc=False):
    """The ledger's configuration of a subnet. `cidr_block` is empty for a MAC-only subnet.

    `closing` means that the subnet is being deleted. Existing leases are kept, and no new one is allocated.
    `avoids_twins` means that dynamic allocation prefers the addresses that other such subnets use least.
    """

    name: str
    cidr_block: str
    gateway: str = ""
    exclude_ips: tuple[str, ...] = ()
    closing: bool = False
    avoids_twins: bool = False


@former_members(holds="contains")
class PoolFacts(msgspec.Struct, frozen=True, gc=False):
    """The ledger's configuration of an IPPool: its subnet, and its ranges as (IP version, first, last)."""

    name: str
    subnet: str
    ranges: tuple[tuple[int, int, int], ...]

    def contains(self, text: str) -> bool:
        """Return whether an address is in the pool."""
        version = host_family(text)
        value = number_of(text)
        return any(family == version and low <= value <= high for family, low, high in self.ranges)


Decision: TypeAlias = Lease | Refusal


class SubnetUsage(msgspec.Struct, frozen=True, gc=False):
    """Addresses in use and available in one subnet, with ranges as text."""

    using: int
    v4_available: int
    v4_available_range: str
    v4_using_range: str
    v6_available: int
    v6_available_range: str
    v6_using_range: str
    without_v4: int = 0
    without_v6: int = 0
    """How many of the `using` holders have no address of that family."""

    def using_of(self, version: int) -> int:
        """Return the number of holders that have an address of one family."""
        return self.using - (self.without_v4 if version == 4 else self.without_v6)


class PoolUsage(msgspec.Struct, frozen=True, gc=False):
    """The available and used addresses of one IPPool, with ranges as text."""

    v4_available: int
    v4_available_range: str
    v4_using: int
    v4_using_range: str
    v6_available: int
    v6_available_range: str
    v6_using: int
    v6_using_range: str


def is_ip_object(owner: str) -> bool:
    """Return whether a lease owner is an IP object. Other owners contain a slash, which an object name cannot."""
    return "/" not in owner


def answers(lease: Lease, request: AddressRequest, cidr_block: str | None, pool: PoolFacts | None = None) -> bool:
    """Return whether a lease satisfies a request, given its subnet's `cidr_block` and the requested `pool`.

    `cidr_block` is None if the subnet is missing or invalid. The lease is then kept, so that an invalid edit releases
    no address.
    """
    if lease.subnet not in request.subnets:
        return False
    if cidr_block is None or request.mode in (Mode.KEEP, Mode.AMEND, Mode.CHANGE):
        return True
    if cidr_block and not (lease.v4 or lease.v6):
        return False
    usable_of: dict[int, tuple[int, int]] = {net.version: usable(net) for net in networks(cidr_block)}
    for text in filter(None, (lease.v4, lease.v6)):
        version = host_family(text)
        low, high = usable_of.get(version or 0, (0, -1))
        if version is None or not low <= number_of(text) <= high or text in request.gives_up:
            return False
        if pool is not None and not request.addresses and not pool.contains(text):
            return False  # A static address may be in any pool.
    if request.addresses and not any(request_matches(group, lease) for group in request.addresses):
        return False
    return not request.mac or request.mac.lower() == lease.mac.lower()


def request_matches(group: str, lease: Lease) -> bool:
    """Return whether each address of a static request equals the lease's address of that family."""
    pairs = zip(split(group), (lease.v4, lease.v6))
    return all(not text or _same(text, leased) for text, leased in pairs)


def _same(text: str, other: str) -> bool:
    return bool(host_family(text)) and bool(host_family(other)) and number_of(text) == number_of(other)


def generated_mac(subnet: str, owner: str, attempt: int = 0) -> str:
    """Return the MAC address of an owner that requests none. The ledger tries again if another has it."""
    return derived_mac(subnet, owner, str(attempt))
