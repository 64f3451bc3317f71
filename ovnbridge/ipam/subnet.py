"""One subnet of the ledger: its IP addresses by family, its MAC addresses, and their holders.

Leases are kept when the subnet changes or is temporarily unknown. A change costs time per range and per holder of a
newly excluded address, not per lease.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping

from ovnbridge.ipam.pool import FamilyPool, Holders
from ovnbridge.ipam.ranges import RangeSet
from ovnbridge.ipam.values import Lease, PoolFacts, PoolUsage, SubnetFacts, SubnetUsage, is_ip_object
from ovnbridge.model.address import Network, exclude_ranges, host_family, networks, number_of, split


def _missing_versions(lease: Lease) -> list[int]:
    return [version for version, host in ((4, lease.v4), (6, lease.v6)) if not host]


class Subnet:
    """The addresses and leases of one subnet. `facts` is None while the subnet is missing or invalid."""

    def __init__(self) -> None:
        self.facts: SubnetFacts | None = None
        self.named: Mapping[str, PoolFacts] = {}
        """The IPPools, sorted by name."""
        self.leases: dict[str, Lease] = {}
        """By owner, in insertion order."""
        self.macs: Holders[str] = Holders()
        self._families: dict[int, FamilyPool] = {4: FamilyPool(), 6: FamilyPool()}
        self._without: Counter[int] = Counter()
        """By IP version, the number of leases that have no such address."""
        self._excluded: set[str] = set()
        """Owners left out of the usage count: IP objects in `excludeIps`, and Vips whose address a pod has taken over.
        """

    @property
    def versions(self) -> tuple[int, ...]:
        """The IP versions of the subnet's CIDRs."""
        return tuple(version for version, pool in self._families.items() if pool.network is not None)

    def pool(self, version: int) -> FamilyPool:
        """Return the address pool of one IP version."""
        return self._families[version]

    def forgotten(self) -> bool:
        """Return whether the subnet has no configuration, IPPool or lease, and so can be dropped."""
        return self.facts is None and not self.named and not self.leases

    # -- Configuration

    def set_facts(self, facts: SubnetFacts | None) -> None:
        """Update the subnet's configuration. With None, the address pools are left unchanged."""
        if facts == self.facts:
            return
        self.facts = facts
        if facts is None:
            return
        nets: dict[int, Network] = {net.version: net for net in networks(facts.cidr_block)}
        for (version, pool), gateway in zip(self._families.items(), split(facts.gateway)):
            net = nets.get(version)
            before = pool.reserved
            reserved = RangeSet(exclude_ranges(facts.exclude_ips, net) if net is not None else ())
            pool.set_network(net, number_of(gateway) if host_family(gateway) else None, reserved)
            changed = (before - reserved) | (reserved - before)
            self._count(*pool.users_in(changed))

    def set_named(self, named: Mapping[str, PoolFacts]) -> None:
        """Set the subnet's IPPools."""
        self.named = named
        for version, pool in self._families.items():
            members = {}
            for name, config in named.items():
                members[name] = RangeSet((low, high) for family, low, high in config.ranges if family == version)
            pool.set_named(members)

    # -- Leases

    def occupy(self, owner: str, lease: Lease) -> str | None:
        """Record a lease. Return the holder of one of its addresses if that is another owner."""
        clash: str | None = None
        if owner in self.leases:
            self._without.subtract(_missing_versions(self.leases[owner]))
        self.leases[owner] = lease
        self._without.update(_missing_versions(lease))
        for pool, value in self._addresses(lease):
            holder = pool.take(value, owner)
            clash = holder or clash
            if value in pool.reserved or holder is not None:
                self._count(*pool.using.all(value))
        if lease.mac:
            self.macs.take(lease.mac.lower(), owner)
        return clash

    def leave(self, owner: str) -> Lease:
        """Remove a lease and free its addresses."""
        lease = self.leases.pop(owner)
        self._without.subtract(_missing_versions(lease))
        self._excluded.discard(owner)
        for pool, value in self._addresses(lease):
            pool.give_back(value, owner)
            self._count(*pool.using.all(value))
        if lease.mac:
            self.macs.give_back(lease.mac.lower(), owner)
        return lease

    def _addresses(self, lease: Lease) -> Iterator[tuple[FamilyPool, int]]:
        """Yield each address of a lease with its family's pool."""
        for text in (lease.v4, lease.v6):
            version = host_family(text)
            if version is not None:
                yield self._families[version], number_of(text)

    def _count(self, *owners: str) -> None:
        """Update whether these owners are included in the usage count."""
        for owner in owners:
            if any(self._does_not_count(owner, pool, value) for pool, value in self._addresses(self.leases[owner])):
                self._excluded.add(owner)
            else:
                self._excluded.discard(owner)

    def _does_not_count(self, owner: str, pool: FamilyPool, value: int) -> bool:
        if is_ip_object(owner):
            return value in pool.reserved
        return any(map(is_ip_object, pool.using.all(value)))

    # -- Usage

    def usage(self) -> SubnetUsage:
        """Return the counts and ranges for the subnet's status."""
        texts: list[tuple[int, str, str]] = []
        for pool in self._families.values():
            count, ranges = pool.available()
            texts.append((count, pool.text(ranges), pool.text(pool.used().ranges())))
        without = self._without.copy()
        for owner in self._excluded:
            without.subtract(_missing_versions(self.leases[owner]))
        return SubnetUsage(len(self.leases) - len(self._excluded), *texts[0], *texts[1], without[4], without[6])

    def pool_usage(self, name: str) -> PoolUsage:
        """Return the counts and ranges for an IPPool's status."""
        texts: list[tuple[int, str, int, str]] = []
        for pool in self._families.values():
            (count, ranges) = pool.available(name)
            used = pool.used(name)
            texts.append((count, pool.text(ranges), used.count(), pool.text(used.ranges())))
        return PoolUsage(*texts[0], *texts[1])
