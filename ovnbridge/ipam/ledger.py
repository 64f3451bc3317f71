"""The ledger: tracks which owner has which addresses, and allocates new ones.

An allocation depends on the order of requests, so it is the only decision that is not a function of the World. The
caller writes each lease to an IP object before it is used. After a crash, the object either exists or the address is
free again.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from functools import lru_cache
from typing import Final, NamedTuple

import msgspec

from ovnbridge.ipam.subnet import Subnet
from ovnbridge.ipam.values import (
    CONFLICT,
    INVALID_FAMILY,
    NO_ADDRESS,
    NO_SUBNET,
    OUT_OF_RANGE,
    AddressRequest,
    Decision,
    Lease,
    Mode,
    PoolFacts,
    PoolUsage,
    Refusal,
    SubnetFacts,
    SubnetUsage,
    answers,
    generated_mac,
    request_matches,
)
from ovnbridge.model.address import IPV4, IPV6, host_family, number_of, split, text_of

_REASON_ORDER: Final = (CONFLICT, NO_ADDRESS, NO_SUBNET, INVALID_FAMILY, OUT_OF_RANGE)
"""Reasons for a failed allocation, the most informative first."""
_MAX_MESSAGES: Final = 3
_FAMILIES: Final = {4: IPV4, 6: IPV6}


class _ValidSubnet(NamedTuple):
    """A subnet that exists and is valid, with its configuration."""

    subnet: Subnet
    config: SubnetFacts


class Ledger:
    """The address pools of all subnets, and all leases."""

    def __init__(self) -> None:
        self._subnets: dict[str, Subnet] = {}
        """By name. Includes missing subnets that leases or IPPools still refer to."""
        self._pools: dict[str, PoolFacts] = {}
        self._leases: dict[str, Lease] = {}
        self._twins: dict[int, Counter[int]] = {4: Counter(), 6: Counter()}
        """By IP version, how many leases have each address in the subnets with `avoids_twins`."""

    # -- Updates from the World

    def set_subnet(self, name: str, facts: SubnetFacts | None) -> None:
        """Add or update a subnet, or remove it with None. Its leases keep their addresses."""
        subnet = self._subnet(name)
        if step := _avoids_twins(facts) - _avoids_twins(subnet.facts):
            for lease in subnet.leases.values():
                self._count_twin(lease, step)
        subnet.set_facts(facts)
        self._tidy(name)

    def set_pool(self, name: str, facts: PoolFacts | None) -> None:
        """Add or update an IPPool, or remove it with None. Its leases keep their addresses."""
        old = self._pools.pop(name, None)
        if facts is not None:
            self._pools[name] = facts
        for subnet in {config.subnet for config in (old, facts) if config is not None}:
            pools = {other: config for other, config in self._subnet(subnet).named.items() if other != name}
            if facts is not None and facts.subnet == subnet:
                pools[name] = facts
            self._subnet(subnet).set_named(dict(sorted(pools.items())))
            self._tidy(subnet)

    def pool(self, name: str) -> PoolFacts | None:
        """Return an IPPool, or None."""
        return self._pools.get(name)

    def pools_of(self, subnet: str) -> Iterator[str]:
        """Iterate over the names of a subnet's IPPools."""
        state = self._subnets.get(subnet)
        return iter(state.named if state is not None else ())

    def restore(self, owner: str, lease: Lease) -> str | None:
        """Record an existing lease. Return the owner that already has one of its addresses, or None.

        The caller reports such a conflict. The conflicting lease is still recorded, and the address stays in use until
        both owners have released it.
        """
        if self._leases.get(owner) == lease:
            return None
        self.release(owner)
        return self._record(owner, lease)

    def release(self, owner: str) -> Lease | None:
        """Remove an owner's lease and free its addresses. Return the lease, or None."""
        lease = self._leases.pop(owner, None)
        if lease is not None:
            subnet = self._subnets[lease.subnet]
            subnet.leave(owner)
            if _avoids_twins(subnet.facts):
                self._count_twin(lease, -1)
            self._tidy(lease.subnet)
        return lease

    def _record(self, owner: str, lease: Lease) -> str | None:
        self._leases[owner] = lease
        subnet = self._subnet(lease.subnet)
        if _avoids_twins(subnet.facts):
            self._count_twin(lease, 1)
        return subnet.occupy(owner, lease)

    def _count_twin(self, lease: Lease, step: int) -> None:
        for text in (lease.v4, lease.v6):
            if version := host_family(text):
                uses = self._twins[version]
                value = number_of(text)
                uses[value] += step
                if not uses[value]:
                    del uses[value]

    def _subnet(self, name: str) -> Subnet:
        subnet = self._subnets.get(name)
        if subnet is None:
            subnet = self._subnets[name] = Subnet()
        return subnet

    def _valid(self, name: str) -> _ValidSubnet | None:
        subnet = self._subnets.get(name)
        if subnet is None or subnet.facts is None:
            return None
        return _ValidSubnet(subnet, subnet.facts)

    def _tidy(self, name: str) -> None:
        if self._subnets[name].forgotten():
            del self._subnets[name]

    # -- Allocation

    def lease(self, owner: str) -> Lease | None:
        """Return an owner's lease, or None."""
        return self._leases.get(owner)

    def owners(self) -> Iterator[str]:
        """Iterate over the owners of all leases."""
        return iter(self._leases)

    def fits(self, lease: Lease, request: AddressRequest) -> bool:
        """Return whether an existing lease still satisfies a request."""
        valid = self._valid(lease.subnet)
        cidr_block = valid.config.cidr_block if valid is not None else None
        return answers(lease, request, cidr_block, self._pools.get(request.pool))

    def allocate(self, owner: str, request: AddressRequest) -> Decision:
        """Allocate addresses for `owner`. If the result is a `Refusal`, the ledger is unchanged."""
        current = self._leases.get(owner)
        if current is not None and self.fits(current, request):
            return current
        errors: list[Refusal] = []
        for name, pool in self._candidates(request):
            valid = self._valid(name)
            if valid is None:
                errors.append(Refusal(NO_SUBNET, f"subnet {name} does not exist or is not valid"))
                continue
            if valid.config.closing and request.mode in (Mode.TAKE, Mode.GRANT):
                errors.append(Refusal(NO_SUBNET, f"subnet {name} is being deleted and allocates no new address"))
                continue
            for group in request.addresses or ("",):
                decision = self._choose_lease(valid, owner, request, group, pool)
                if isinstance(decision, Lease):
                    self.release(owner)
                    self._record(owner, decision)
                    return decision
                errors.append(decision)
        error = _most_informative(errors) if errors else self._no_candidate(request)
        return msgspec.structs.replace(error, subnets=request.subnets)

    def amend(self, owner: str, request: AddressRequest) -> Decision | None:
        """Replace the addresses of a lease that no longer fit, and add missing address families.

        An address that another owner had first does not fit. A different MAC address alone is a reason only in mode
        CHANGE. Return None if nothing needs to change. If the result is a `Refusal`, the ledger is unchanged.
        """
        current = self._leases.get(owner)
        valid = self._valid(current.subnet) if current is not None else None
        if current is None or valid is None or current.subnet not in request.subnets:
            return None
        if request.mode not in (Mode.AMEND, Mode.CHANGE):
            return None
        subnet, config = valid
        kept = _fitting_addresses(subnet, owner, current, request.family)
        changes = request.mode is Mode.CHANGE
        strict = msgspec.structs.replace(request, mode=Mode.TAKE, mac=request.mac if changes else "")
        if (changes or len(kept) == len(subnet.versions)) and answers(current, strict, config.cidr_block):
            return None
        request = msgspec.structs.replace(request, mac=request.mac or current.mac)
        candidates = request.addresses or ("",)
        if changes:  # The owner stays on its entry of a list of addresses.
            candidates = tuple(group for group in candidates if request_matches(group, current)) or candidates
        for group in candidates:
            static = dict(zip(_FAMILIES, split(group)))
            by_family = (static[version] or kept.get(version, "") for version in _FAMILIES)
            wanted = ",".join(filter(None, by_family))
            decision = self._choose_lease(valid, owner, request, wanted, "")
            if isinstance(decision, Lease):
                self.release(owner)
                self._record(owner, decision)
                return decision
        return msgspec.structs.replace(decision, subnets=request.subnets)

    def owners_in(self, subnet: str) -> Iterator[str]:
        """Iterate over the owners of a subnet's leases."""
        state = self._subnets.get(subnet)
        return iter(state.leases if state is not None else ())

    def _candidates(self, request: AddressRequest) -> Iterator[tuple[str, str]]:
        """Yield the (subnet, IPPool) candidates in order. A static address may be in any pool."""
        if request.addresses or not (request.pool or request.pools):
            yield from ((name, "") for name in request.subnets)
            return
        pools = (request.pool,) if request.pool else request.pools
        for name in pools:
            config = self._pools.get(name)
            if config is not None and config.subnet in request.subnets:
                yield config.subnet, name

    def _no_candidate(self, request: AddressRequest) -> Refusal:
        """Return the error for a request that has no candidate subnet or pool."""
        if not request.subnets:
            return Refusal(NO_SUBNET, "no subnet to allocate from")
        asked = f"ippool {request.pool}" if request.pool else f"any of the ippools {', '.join(request.pools)}"
        return Refusal(NO_ADDRESS, f"subnet {', '.join(request.subnets)} has no addresses of {asked}")

    def _choose_lease(
        self, valid: _ValidSubnet, owner: str, request: AddressRequest, group: str, pool_name: str
    ) -> Decision:
        """Return the lease for one static entry, or for the next free addresses if `group` is "". Record nothing."""
        subnet, config = valid
        versions = [version for version in subnet.versions if request.family in ("", _FAMILIES[version])]
        if subnet.versions and not versions:
            mismatch = f"does not match subnet {config.name} protocol {_FAMILIES[subnet.versions[0]]}"
            return Refusal(INVALID_FAMILY, f"requested ip family {request.family} {mismatch}")
        static = dict(zip(_FAMILIES, split(group)))
        if group and not all(host_family(part.strip()) for part in group.split(",")):
            return Refusal(OUT_OF_RANGE, f"{group!r} is not an IP address")
        for version, text in static.items():
            if text and version not in versions:
                return Refusal(OUT_OF_RANGE, f"address {text} is not in subnet {config.name} {config.cidr_block}")
        chosen: dict[int, str] = {}
        for version in versions:
            text = static[version]
            if text:
                answer = self._static_address(valid, owner, version, text, request)
            else:
                answer = self._next_address(valid, version, request, pool_name)
            if isinstance(answer, Refusal):
                return answer
            chosen[version] = answer
        mac = self._mac(valid, owner, request)
        if isinstance(mac, Refusal):
            return mac
        return Lease(config.name, chosen.get(4, ""), chosen.get(6, ""), mac)

    def _next_address(
        self, valid: _ValidSubnet, version: int, request: AddressRequest, pool_name: str
    ) -> str | Refusal:
        subnet, config = valid
        pool = subnet.pool(version)
        skip = _numbers(request.skip, version)
        value = (
            pool.rarest(self._twins[version], skip, pool_name) if config.avoids_twins else pool.next(skip, pool_name)
        )
        if value is None:
            where = f"ippool {pool_name} of subnet {config.name}" if pool_name else f"subnet {config.name}"
            return Refusal(NO_ADDRESS, f"no available IPv{version} address in {where}")
        return text_of(value, version)

    def _static_address(
        self, valid: _ValidSubnet, owner: str, version: int, text: str, request: AddressRequest
    ) -> str | Refusal:
        subnet, config = valid
        pool = subnet.pool(version)
        value = number_of(text)
        if not pool.inside(value):
            return Refusal(OUT_OF_RANGE, f"address {text} is not in subnet {config.name} {config.cidr_block}")
        if value == pool.gateway:
            return Refusal(CONFLICT, f"address {text} is the gateway of subnet {config.name}")
        holder = _conflicting_holder(pool.using.all(value), owner, request)
        if holder:
            return Refusal(CONFLICT, f"address {text} in subnet {config.name} is already used by {holder}")
        return text_of(value, version)

    def _mac(self, valid: _ValidSubnet, owner: str, request: AddressRequest) -> str | Refusal:
        subnet, config = valid
        if not request.want_mac:
            return ""
        if request.mac:
            mac = request.mac.lower()
            holder = _conflicting_holder(subnet.macs.all(mac), owner, request)
            if holder:
                return Refusal(CONFLICT, f"MAC {mac} in subnet {config.name} is already used by {holder}")
            return mac
        salt = 0
        while True:
            mac = generated_mac(config.name, owner, salt)
            if subnet.macs.get(mac) in (None, owner):
                return mac
            salt += 1

    # -- Usage

    def usage(self, name: str) -> SubnetUsage | None:
        """Return the counts and ranges for a subnet's status, or None if the subnet is unknown."""
        valid = self._valid(name)
        return valid.subnet.usage() if valid is not None else None

    def texts(self, name: str) -> dict[int, tuple[str, str, str, str]]:
        """Return a subnet's free, reserved, available and used ranges as text, by IP version."""
        subnet = self._subnets.get(name)
        if subnet is None:
            return {}
        texts: dict[int, tuple[str, str, str, str]] = {}
        for version in subnet.versions:
            pool = subnet.pool(version)
            _, available_ranges = pool.available()
            ranges = (pool.free(), pool.reserved.ranges(), available_ranges, pool.used().ranges())
            free, reserved, available, used = map(pool.text, ranges)
            texts[version] = (free, reserved, available, used)
        return texts

    def pool_usage(self, name: str) -> PoolUsage | None:
        """Return the counts and ranges for an IPPool's status, or None if its subnet is unknown."""
        config = self._pools.get(name)
        valid = self._valid(config.subnet) if config is not None else None
        return valid.subnet.pool_usage(name) if valid is not None else None


def _avoids_twins(facts: SubnetFacts | None) -> bool:
    return facts is not None and facts.avoids_twins


def _fitting_addresses(subnet: Subnet, owner: str, lease: Lease, family: str) -> dict[int, str]:
    """Return the addresses of a lease that its owner can keep, by IP version."""
    kept = {}
    for version, text in zip(_FAMILIES, (lease.v4, lease.v6)):
        if not text or version not in subnet.versions:
            continue
        pool = subnet.pool(version)
        value = number_of(text)
        if pool.inside(value) and pool.using.get(value) == owner and family in ("", _FAMILIES[version]):
            kept[version] = text
    return kept


def _most_informative(errors: list[Refusal]) -> Refusal:
    """Merge the errors of several candidates, keeping only those with the most informative reason.

    For example, a conflict in one subnet hides that the address is outside the others.
    """
    reason = min((error.reason for error in errors), key=_REASON_ORDER.index)
    messages = dict.fromkeys(error.message for error in errors if error.reason == reason)
    message = "; ".join(list(messages)[:_MAX_MESSAGES])
    if len(messages) > _MAX_MESSAGES:
        message += f"; and {len(messages) - _MAX_MESSAGES} more"
    return Refusal(reason, message)


def _conflicting_holder(holders: tuple[str, ...], owner: str, request: AddressRequest) -> str | None:
    """Name the holders that conflict with the owner's request. Their order differs after a restart, so it is sorted."""
    conflicting = sorted(holder for holder in holders if holder not in (owner, request.shares))
    return " and ".join(conflicting) or None


@lru_cache(maxsize=64)
def _numbers(addresses: frozenset[str], version: int) -> frozenset[int]:
    """Return the addresses of one family as integers. Cached, because every request has the same node addresses."""
    return frozenset(number_of(text) for text in addresses if host_family(text) == version)
