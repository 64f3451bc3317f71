"""A slow and simple model of Kube-OVN's address management, independent of `ovnbridge.ipam`.

Addresses are `ipaddress` objects in sets and sorted lists. Only the input and output types are shared with the product.
A comment marks each deliberate difference from Kube-OVN that docs/reference/differences.md lists.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from itertools import groupby

from ovnbridge.ipam import AddressRequest, Lease, PoolFacts, SubnetFacts

Address = ipaddress.IPv4Address | ipaddress.IPv6Address
DEFAULT = ""
"""The default pool has name "" and always exists."""


class Rejected(Exception):
    """An allocation error."""


class Pool:
    """Membership, Free and Released of one pool in one family (Using and Reserved are the family's)."""

    def __init__(self, members: set[Address]) -> None:
        self.members = members
        self.free: set[Address] = set()
        self.released: set[Address] = set()


class FamilyModel:
    """One family of one subnet."""

    def __init__(self) -> None:
        self.cidr = self.gateway = ""
        self.excludes: tuple[str, ...] = ()
        self.range: set[Address] = set()
        self.reserved: set[Address] = set()
        self.holders: dict[Address, list[str]] = {}
        """The owners of each address; a shared address has several. Owners outside the CIDR are kept (a difference)."""
        self.wanted: dict[str, set[Address]] = {}
        self.pools: dict[str, Pool] = {DEFAULT: Pool(set())}

    def configure(self, cidr: str, gateway: str, excludes: tuple[str, ...]) -> None:
        """Recompute the pools after a change of the family's CIDR, gateway or excludeIps."""
        reserved = expanded(excludes, cidr)
        if (self.cidr, self.gateway, self.reserved) == (cidr, gateway, reserved):
            return
        self.cidr, self.gateway, self.reserved, self.range = cidr, gateway, reserved, usable(cidr)
        # Free becomes the range without Reserved and Using; Released is cleared, and named pools are recomputed.
        self.pools = {}
        self.divide(self.wanted)

    def divide(self, wanted: dict[str, set[Address]]) -> None:
        """Assign addresses to pools. Of overlapping pools the first by name wins; the caller prevents overlaps."""
        self.wanted = wanted
        rest = set(self.range)
        shares: dict[str, set[Address]] = {}
        for name in sorted(wanted):
            shares[name] = wanted[name] & rest
            rest -= wanted[name]
        shares[DEFAULT] = rest
        before, self.pools = self.pools, {}
        for name, members in shares.items():
            if name in before and before[name].members == members:
                self.pools[name] = before[name]
                continue
            # A pool's Free is its addresses without Using and Reserved. The released addresses of an edited or deleted
            # pool are free at once (a difference). The gateway is never free.
            self.pools[name] = Pool(members)
            self.pools[name].free = members - self.reserved - set(self.holders) - self.gateways()

    def gateways(self) -> set[Address]:
        return {ipaddress.ip_address(self.gateway)} if self.gateway else set()

    def random(self, pool: str, skip: set[Address]) -> Address:
        if pool not in self.pools:
            raise Rejected("NoAvailableAddress")
        found = self.pools[pool]
        # Take the lowest free address; when none is left, Released becomes Free. Skipped addresses do not count (a
        # difference), so a pod is not rejected while another address is left.
        if not found.free - skip and found.released:
            found.free, found.released = found.free | found.released, set()
        if not found.free - skip:
            raise Rejected("NoAvailableAddress")
        return min(found.free - skip, key=int)

    def static(self, text: str, owner: str, shares: str) -> Address:
        address = ipaddress.ip_address(text)
        if address not in self.range:
            raise Rejected("AddressOutOfRange")
        if address in self.gateways() or set(self.holders.get(address, ())) - {owner, shares}:
            raise Rejected("AddressConflict")
        return address

    def take(self, address: Address, owner: str) -> None:
        holders = self.holders.setdefault(address, [])
        if owner not in holders:
            holders.append(owner)
        for pool in self.pools.values():
            pool.free.discard(address)
            pool.released.discard(address)

    def release(self, address: Address, owner: str) -> None:
        """Release an address. It becomes Released, not Free, unless it is outside the CIDR or reserved.

        A shared address is released only with its last owner.
        """
        holders = self.holders[address]
        holders.remove(owner)
        if holders:
            return
        del self.holders[address]
        if address in self.range and address not in self.reserved | self.gateways():
            (home,) = (pool for pool in self.pools.values() if address in pool.members)
            home.released.add(address)


class SubnetModel:
    def __init__(self) -> None:
        self.facts: SubnetFacts | None = None
        self.families = {4: FamilyModel(), 6: FamilyModel()}
        self.leases: dict[str, Lease] = {}

    def macs(self, *but: str) -> set[str]:
        return {lease.mac.lower() for owner, lease in self.leases.items() if lease.mac and owner not in but}

    def addresses(self, lease: Lease) -> list[tuple[FamilyModel, Address]]:
        texts = [text for text in (lease.v4, lease.v6) if text]
        return [(self.families[ipaddress.ip_address(t).version], ipaddress.ip_address(t)) for t in texts]


class Model:
    """IPAM, all subnets."""

    def __init__(self) -> None:
        self.subnets: dict[str, SubnetModel] = {}
        self.pools: dict[str, PoolFacts] = {}

    def subnet(self, name: str) -> SubnetModel:
        return self.subnets.setdefault(name, SubnetModel())

    def leases(self) -> dict[str, Lease]:
        return {owner: lease for subnet in self.subnets.values() for owner, lease in subnet.leases.items()}

    # -- changes

    def set_subnet(self, name: str, facts: SubnetFacts | None) -> None:
        subnet = self.subnet(name)
        subnet.facts = facts
        if facts is None:
            return  # an invalid edit changes nothing (docs/reference/differences.md)
        for version, family in subnet.families.items():
            family.configure(of(version, facts.cidr_block), of(version, facts.gateway), facts.exclude_ips)

    def set_pool(self, name: str, facts: PoolFacts | None) -> None:
        before = self.pools.pop(name, None)
        if facts is not None:
            self.pools[name] = facts
        for subnet in {found.subnet for found in (before, facts) if found is not None}:
            for version, family in self.subnet(subnet).families.items():
                mine = [pool for pool in self.pools.values() if pool.subnet == subnet]
                family.divide({pool.name: within(pool, version) for pool in mine})

    def restore(self, owner: str, lease: Lease) -> None:
        self.release(owner)
        subnet = self.subnet(lease.subnet)
        subnet.leases[owner] = lease
        for family, address in subnet.addresses(lease):
            family.take(address, owner)

    def release(self, owner: str) -> None:
        for subnet in self.subnets.values():
            lease = subnet.leases.pop(owner, None)
            if lease is not None:
                for family, address in subnet.addresses(lease):
                    family.release(address, owner)

    # -- decisions

    def allocate(self, owner: str, request: AddressRequest) -> Lease | str:
        """Return the lease for an owner that has none, or the error.

        A generated MAC is "?". Nothing is allocated yet.
        """
        errors = []
        named = (request.pool,) if request.pool else request.pools
        if request.addresses or not named:
            places = [(name, DEFAULT) for name in request.subnets]
        else:
            known = [self.pools[name] for name in named if name in self.pools]
            places = [(pool.subnet, pool.name) for pool in known if pool.subnet in request.subnets]
        for name, pool in places:
            if self.subnet(name).facts is None:
                errors.append("NoSubnet")
                continue
            for group in request.addresses or ("",):
                try:
                    return self.attempt(name, pool, owner, request, group)
                except Rejected as rejected:
                    errors.append(str(rejected))
        # Prefer the most specific error: AddressOutOfRange only means that the address belongs elsewhere.
        precedence = ("AddressConflict", "NoAvailableAddress", "NoSubnet", "InvalidIPFamily", "AddressOutOfRange")
        return min(errors, key=precedence.index, default="NoAvailableAddress" if request.subnets else "NoSubnet")

    def attempt(self, name: str, pool: str, owner: str, request: AddressRequest, group: str) -> Lease:
        subnet = self.subnet(name)
        present = [v for v, family in subnet.families.items() if family.cidr]
        versions = [v for v in present if request.family in ("", f"IPv{v}")]
        if present and not versions:
            raise Rejected("InvalidIPFamily")
        static = {ipaddress.ip_address(text).version: text for text in group.split(",") if text}
        if set(static) - set(versions):
            raise Rejected("AddressOutOfRange")
        chosen = {4: "", 6: ""}
        for version in versions:
            family = subnet.families[version]
            if version in static:
                chosen[version] = str(family.static(static[version], owner, request.shares))
            else:
                # The other family is allocated from the default pool.
                skip = {ipaddress.ip_address(text) for text in request.skip}
                chosen[version] = str(family.random(pool, skip))
        mac = "?" if request.want_mac else ""
        if request.want_mac and request.mac:
            mac = request.mac.lower()
            if mac in subnet.macs(owner, request.shares):
                raise Rejected("AddressConflict")
        return Lease(name, chosen[4], chosen[6], mac)

    # -- usage

    def using(self, name: str) -> int:
        """IP objects but those inside excludeIps; Vips and EIPs (`kind/name`) but those whose address a pod has."""
        subnet, count = self.subnet(name), 0
        for owner, lease in subnet.leases.items():
            held = subnet.addresses(lease)
            if "/" in owner:
                count += not any("/" not in other for f, a in held for other in f.holders[a])
            else:
                count += not any(address in family.reserved for family, address in held)
        return count

    def figures(self, name: str, version: int, pool: str | None = None) -> tuple[str, str]:
        """Available and using ranges, of the subnet ("minus reserved") or of one of its pools."""
        family = self.subnet(name).families[version]
        pools = family.pools.values() if pool is None else [family.pools[pool]]
        free = {address for found in pools for address in found.free | found.released}
        used = {address for found in pools for address in found.members & set(family.holders)}
        return listed(free), listed(used - family.reserved if pool is None else used)


def of(version: int, text: str) -> str:
    """The part of a comma pair with this family."""
    return next((p for p in text.split(",") if p and ipaddress.ip_interface(p).version == version), "")


def usable(cidr: str) -> set[Address]:
    """Network+1 .. broadcast-1; both addresses of a /31 or /127."""
    every: list[Address] = list(ipaddress.ip_network(cidr)) if cidr else []
    return set(every if len(every) == 2 else every[1:-1])


def expanded(items: Iterable[str], cidr: str) -> set[Address]:
    """Keep the excluded addresses that are usable in the CIDR, and clip ranges to it."""
    found: set[Address] = set()
    for item in items:
        low, _, high = item.partition("..")
        first, last = ipaddress.ip_address(low), ipaddress.ip_address(high or low)
        found |= {a for a in usable(cidr) if a.version == first.version and int(first) <= int(a) <= int(last)}
    return found


def within(pool: PoolFacts, version: int) -> set[Address]:
    make = ipaddress.IPv4Address if version == 4 else ipaddress.IPv6Address
    return {make(n) for v, low, high in pool.ranges if v == version for n in range(low, high + 1)}


def listed(addresses: set[Address]) -> str:
    """Format addresses as `a-b,c`."""
    ordered = enumerate(sorted(addresses, key=int))
    runs = [[a for _, a in run] for _, run in groupby(ordered, key=lambda pair: int(pair[1]) - pair[0])]
    return ",".join(str(run[0]) if len(run) == 1 else f"{run[0]}-{run[-1]}" for run in runs)
