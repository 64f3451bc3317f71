"""Decides which ranges and peers a TenantVPN has. A wrong entry has no effect, and the others still apply."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from ovnbridge.compile import delays
from ovnbridge.compile.options import options
from ovnbridge.compile.tenants import classes, holders, problems, ranges
from ovnbridge.compile.tenants.existing import Network
from ovnbridge.compile.tenants.holders import Generated, Grant
from ovnbridge.compile.tenants.problems import Problem
from ovnbridge.compile.workloads import vpn_pods
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import IndexName
from ovnbridge.model import address, tenant_routes, vpn_plan
from ovnbridge.model.address_record import address_record
from ovnbridge.model.crd.address import Vip
from ovnbridge.model.crd.tenant_access import (
    DEFAULT_CLIENT_CIDR,
    MAX_SITE_CIDRS,
    MAX_VPN_PEERS,
    WIREGUARD_KEY,
    TenantVPN,
    VpnPeer,
)
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.public_objects import VPN, Holder, holder_of, identity

_BY_NAMESPACE: Final[IndexName[tuple[str, str]]] = IndexName("tenant-vpns")
INDEX: Final = _BY_NAMESPACE.catalogue(
    VPN, lambda vpn: ((vpn.metadata.namespace, (vpn.metadata.creation_timestamp, vpn.metadata.key)),)
)


class Peer(NamedTuple):
    """A peer that may connect. Its own `addresses` are the ones with its `number` in the clients' ranges."""

    name: str
    public_key: str
    number: int
    addresses: tuple[str, ...]
    cidrs: tuple[str, ...]


class Design(NamedTuple):
    """What a TenantVPN must have now. `shared` has the addresses of the Vip, once that has them."""

    grant: Grant
    problems: tuple[Problem, ...] = ()
    objects: tuple[Generated, ...] = ()
    subnet: str = ""
    shared: tuple[str, ...] = ()
    routed: tuple[str, ...] = ()
    peers: tuple[Peer, ...] = ()


@memoised
def design_of(reader: Reader, key: str) -> Design | None:
    """Return the design of a TenantVPN, or None if it is gone."""
    vpn = reader.get(TenantVPN, key)
    if vpn is None:
        return None
    holder = identity(vpn)
    grant = holders.grant(reader, vpn)
    if conflict := _conflict(reader, vpn):
        return Design(Grant(eip=grant.eip), (conflict,))
    network = grant.network or holders.requested_network(reader, vpn)
    found = list(filter(None, [grant.problem]))
    if network is None or network.vpc is None:
        return Design(grant, tuple(found))
    subnet = next(
        (one for one in network.subnets.values() if one.metadata.name == network.vpc.spec.default_subnet), None
    )
    if subnet is None:
        message = f"the gateway needs a primary subnet in TenantNetwork {network.key}: add one"
        return Design(grant, (problems.pending(message, problems.NO_NETWORK), *found))
    vip = reader.get(Vip, holder.name)
    vip = vip if vip is not None and holder_of(vip) == holder and vip.spec.subnet == subnet.metadata.name else None
    chosen = _Ranges(reader, vpn, network, network.vpc, vip, subnet.spec.cidr_block)
    peers = tuple(chosen.peers())
    found = [*chosen.problems, *found]
    if grant.network is None:
        return Design(grant, tuple(found))
    shared = tuple(filter(None, (vip.status.v4_ip, vip.status.v6_ip))) if vip is not None else ()
    objects = tuple(_objects(reader, holder, network.vpc, chosen, shared))
    return Design(grant, tuple(found), objects, subnet.metadata.name, shared, (*chosen.clients, *chosen.sites), peers)


def _conflict(reader: Reader, vpn: TenantVPN) -> Problem | None:
    """A network has one VPN: the oldest of those that have an address, or else the oldest."""
    network = holders.network_key(reader, vpn)
    oldest_first = (reader.get(TenantVPN, key) for _, key in reader.by(_BY_NAMESPACE, vpn.metadata.namespace))
    rivals = [one for one in oldest_first if one is not None and holders.network_key(reader, one) == network]
    first = min(rivals, key=lambda one: holders.own_eip(reader, identity(one)) is None).metadata.name
    if not network or first == vpn.metadata.name:
        return None
    message = f"TenantVPN {first} serves TenantNetwork {network}: add the peers to that one"
    return problems.rejected(problems.CONFLICT, "spec.network", message)


def _objects(reader: Reader, holder: Holder, vpc: Vpc, chosen: _Ranges, shared: tuple[str, ...]) -> Iterator[Generated]:
    spec = {
        "namespace": options(reader).namespace,
        "subnet": vpc.spec.default_subnet,
        "selector": [f"{vpn_plan.GATEWAY_LABEL}: {holder.name}"],
    }
    in_force = {vpn_plan.CLIENT_CIDRS: chosen.clients, vpn_plan.SITE_CIDRS: chosen.sites}
    present = reader.get(Vip, holder.name)
    if present is None or present.spec.subnet == spec["subnet"]:  # Otherwise it is deleted first.
        yield Generated("Vip", holder.name, spec, {name: ",".join(cidrs) or None for name, cidrs in in_force.items()})
    if shared:
        rule = holders.rule_spec(holder, vpc.metadata.name, *address.split(",".join(shared)))
        yield Generated("OvnFip", holder.name, rule)


class _Ranges:
    """Accepts the clients' ranges, and then the peers with their CIDRs. Those in force need no check again."""

    def __init__(
        self, reader: Reader, vpn: TenantVPN, network: Network, vpc: Vpc, vip: Vip | None, cidr_block: str
    ) -> None:
        self.problems: list[Problem] = []
        self.sites: list[str] = []
        self._reader = reader
        self._vpn = vpn
        self._in_force = vpn_pods.routed_cidrs(vip) if vip is not None else ()
        self._families = {one.version for one in address.networks(cidr_block)}
        routes = (route.cidr for route in vpc.spec.static_routes if not tenant_routes.is_default(route.cidr))
        self._reached = [
            *network.cidrs,
            *(cidr for cidr in address.prefixes(",".join(routes)) if cidr not in self._in_force),
        ]
        self.clients: tuple[str, ...] = ()
        former = address.prefixes(vip.metadata.annotation(vpn_plan.CLIENT_CIDRS)) if vip is not None else ()
        self.clients = self._client_cidrs() or former

    def _client_cidrs(self) -> tuple[str, ...]:
        defaults = [cidr for cidr in DEFAULT_CLIENT_CIDR.split(",") if address.family(cidr) in self._families]
        given = self._vpn.spec.client_cidr
        texts = [text.strip() for text in given.split(",")] if given else defaults
        cidrs = tuple(self._accepted(text, "spec.clientCIDR") for text in texts)
        if all(cidrs) and len(set(map(address.family, cidrs))) < len(cidrs):
            self._reject("spec.clientCIDR", f"{given} has two CIDRs of one family: remove one")
            return ()
        return tuple(sorted(cidrs, key=lambda cidr: address.network(cidr).version)) if all(cidrs) else ()

    def _reject(self, field: str, message: str) -> None:
        self.problems.append(problems.rejected(problems.INVALID, field, message))

    def _accepted(self, text: str, field: str) -> str:
        """Return a range in its canonical form, or record why the VPN cannot have it and return ""."""
        network = ranges.parsed_route(text)
        error = network if isinstance(network, str) else self._range_error(network)
        key = self._vpn.metadata.key
        if error:
            self._reject(field, error)
        elif str(network) not in self._in_force and delays.is_delayed(self._reader, VPN, key):
            self.problems.append(problems.pending(delays.message(self._reader, VPN, key), delays.REASON))
        else:
            return str(network)
        return ""

    def _range_error(self, network: address.Network) -> str:
        cidr = str(network)
        if rival := ranges.first_overlap(cidr, (*self.clients, *self.sites)):
            return f"{cidr} overlaps {rival} of this VPN: use another CIDR"
        if cidr in self._in_force:
            return ""
        if network.version not in self._families:
            return f"{cidr} is of a family that the network's primary subnet lacks: remove it"
        if reserved := self._reader.query(ranges.reserved_overlap, network):
            return f"{cidr} overlaps {reserved}: use another CIDR"
        if pool := ranges.first_overlap(cidr, map(str, self._reader.query(classes.all_pools))):
            return f"{cidr} overlaps {pool}, from which CIDRs are allocated: use another CIDR"
        if rival := ranges.first_overlap(cidr, self._reached):
            return f"{cidr} overlaps {rival}, which the network has or reaches: use another CIDR"
        return ""

    def peers(self) -> Iterator[Peer]:
        """Yield the peers that get an address. Each keeps the one that the annotation records."""
        if not self.clients:
            return
        entries = dict(self._valid_entries())
        networks = list(map(address.network, self.clients))
        usable = range(2, min(min(one.num_addresses for one in networks) - 1, 2 + 2 * MAX_VPN_PEERS))
        numbers = _numbers([entry.name for entry in entries.values()], address_record(self._vpn).clients, usable)
        cidrs = self._site_cidrs(entries)
        for field, entry in entries.items():
            if (number := numbers.get(entry.name)) is None:
                self._reject(field, f"clientCIDR has no address left for peer {entry.name}: use a larger range")
                continue
            hosts = tuple(str(one[number]) for one in networks)
            yield Peer(entry.name, entry.public_key, number, hosts, tuple(cidrs[field]))

    def _valid_entries(self) -> Iterator[tuple[str, VpnPeer]]:
        seen: set[str] = set()
        for position, entry in enumerate(self._vpn.spec.peers[:MAX_VPN_PEERS]):
            field = f"spec.peers[{position}]"
            if not re.fullmatch(WIREGUARD_KEY, entry.public_key):
                self._reject(f"{field}.publicKey", f"peer {entry.name} has no valid key: use the output of `wg pubkey`")
            elif not seen.isdisjoint((entry.name, entry.public_key)):
                self._reject(field, f"peer {entry.name} has the name or the key of another: give each its own")
            else:
                seen |= {entry.name, entry.public_key}
                yield field, entry

    def _site_cidrs(self, entries: Mapping[str, VpnPeer]) -> dict[str, list[str]]:
        """The ranges in force come first, so that a new one cannot displace them."""
        accepted: dict[str, list[str]] = {field: [] for field in entries}
        listed = [(field, text) for field, entry in entries.items() for text in entry.cidrs]
        for field, text in sorted(listed, key=lambda pair: pair[1] not in self._in_force):
            if len(self.sites) == MAX_SITE_CIDRS:
                self._reject(f"{field}.cidrs", f"the peers have more than {MAX_SITE_CIDRS} CIDRs: use larger ones")
                break
            if cidr := self._accepted(text, f"{field}.cidrs"):
                accepted[field].append(cidr)
                self.sites.append(cidr)
        self.sites.sort()
        return accepted


def _numbers(names: list[str], recorded: Mapping[str, int], usable: range) -> dict[str, int]:
    names_by_number = {recorded[name]: name for name in reversed(names) if recorded.get(name, 0) in usable}
    free = (number for number in usable if number not in names_by_number)
    numbers = {name: number for number, name in names_by_number.items()}
    return numbers | dict(zip([name for name in names if name not in numbers], free, strict=False))
