"""Decides which TenantNetworks are peered.

**The problem.** A peering needs both networks, and its effects go further. A router cannot reach two peers that have
the same addresses. And a node with a pod of one network loads the flows of all routers that peerings connect with it,
also indirectly. If each network decided alone, two new peerings could break either rule together.

**The invariant.** One query decides all peerings that both sides list, those in force first. So a new one never
displaces another. It accepts one if both classes permit it, if neither router gets overlapping routes, and if the
connected networks stay within the limit of each one's class. A router gets routes only to its own peers' subnets.

**Example.** a peers with b, and b with c. a has no route to c, so the two do not reach each other. They count as a
group of three. d has a's CIDR, so it can peer with c, and not with b.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from ovnbridge.compile import delays
from ovnbridge.compile.tenants import classes, existing, problems, ranges
from ovnbridge.compile.tenants.existing import KIND, Network
from ovnbridge.compile.tenants.problems import ASK, Problem
from ovnbridge.compile.workloads import vpn_pods
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import filtered_index
from ovnbridge.model import address, tenant_objects, tenant_routes
from ovnbridge.model.crd.address import Vip
from ovnbridge.model.crd.tenant import MAX_PEERED_NETWORKS, PeeringRules

WITH_PEERS: Final = filtered_index("networks-with-peers", KIND, lambda network: network.spec.peers)
NOT_LISTED: Final = "NotListed"
_OWN_VPN: Final = "its VPN"
_OWN_ROUTE: Final = "an administrator's route"


class Link(NamedTuple):
    """A peering as one side sees it. `cidrs` are the peer's subnets, and `vpn_cidrs` what it accepts of its VPN."""

    number: int
    cidrs: tuple[str, ...]
    vpn_cidrs: tuple[str, ...] = ()


class _Side(NamedTuple):
    """What the decision needs of one network.

    - `rules`: those of its class, or None if that permits no peering.
    - `obstacle`: why it gets nothing new at present.
    - `requested`: the CIDRs that it has chosen for subnets that do not exist yet.
    - `listed`: the `vpnCIDRs` of each entry in `spec.peers`, by the peer's key.
    - `numbers`: the link of each peering in its Vpc, by remote Vpc. That of an administrator's is None.
    """

    key: str
    class_name: str
    rules: PeeringRules | None
    obstacle: Problem | None
    cidrs: tuple[str, ...]
    requested: tuple[str, ...]
    vpn_cidrs: tuple[str, ...]
    other_routes: tuple[str, ...]
    links_of_routes: Mapping[str, int | None]
    listed: Mapping[str, tuple[str, ...]]
    numbers: Mapping[str, int | None]

    def number_to(self, other: _Side) -> int | None:
        return self.numbers.get(tenant_objects.vpc_name(other.key))

    def routes(self, cidr: str, other: _Side) -> bool:
        """Return whether the Vpc has a route for a CIDR that leads to this peer, and not to another."""
        number = self.number_to(other)
        return number is not None and self.links_of_routes.get(cidr) == number


def vpn_vip(reader: Reader, network: Network) -> Vip | None:
    """Return the Vip of a network's VPN gateway."""
    names = (
        name for subnet in network.subnets.values() for name in reader.by(vpn_pods.VIPS.name, subnet.metadata.name)
    )
    return next(filter(None, (reader.get(Vip, name) for name in names)), None)


@memoised
def _side(reader: Reader, key: str) -> _Side | None:
    network = reader.query(existing.network_of, key)
    if network is None or network.vpc is None or network.resource.metadata.deleting:
        return None
    spec = network.resource.spec
    of_class = reader.query(classes.spec_of, network.class_name)
    permit = existing.permit(reader, network)
    obstacle = permit if isinstance(permit, Problem) else None
    if delays.is_delayed(reader, KIND, key):
        obstacle = problems.pending(delays.message(reader, KIND, key), delays.REASON)
    vip = vpn_vip(reader, network)
    routes = (route.cidr for route in tenant_routes.other_routes(network.vpc) if route.policy != "policySrc")
    return _Side(
        key=key,
        class_name=network.class_name,
        rules=of_class.peering if of_class is not None else PeeringRules(max_networks=MAX_PEERED_NETWORKS),
        obstacle=obstacle,
        cidrs=network.cidrs,
        requested=_prefixes(entry.cidr for entry in spec.subnets if entry.name not in network.subnets),
        vpn_cidrs=vpn_pods.routed_cidrs(vip) if vip is not None else (),
        other_routes=_prefixes(cidr for cidr in routes if not tenant_routes.is_default(cidr)),
        links_of_routes=tenant_routes.links_of_routes(network.vpc),
        listed={peer.key: _prefixes(peer.vpn_cidrs) for peer in spec.peers},
        numbers={one.remote_vpc: tenant_routes.link_number(one) for one in network.vpc.spec.vpc_peerings},
    )


def _prefixes(texts: Iterable[str]) -> tuple[str, ...]:
    return address.prefixes(",".join(texts))


class _Decisions:
    """The peerings that have been accepted so far. `outcomes` are by network, and then by its peer."""

    def __init__(self, sides: Mapping[str, _Side]) -> None:
        self.outcomes: dict[str, dict[str, Link | Problem]] = {key: {} for key in sides}
        self._groups = {key: [side] for key, side in sides.items()}
        self._reached = {
            key: dict.fromkeys(side.other_routes, _OWN_ROUTE)
            | dict.fromkeys(side.vpn_cidrs, _OWN_VPN)
            | dict.fromkeys(side.cidrs, key)
            for key, side in sides.items()
        }
        """By network, what has each CIDR that its router reaches."""

    def decide(self, first: _Side, second: _Side) -> None:
        """Accept a peering, or tell each side why not."""
        both = ((first, second), (second, first))
        for check in (self._class_problem, self._overlap, self._size_problem, self._obstacle):
            for own, other in both:
                if refusal := check(own, other):
                    self.outcomes[own.key][other.key], self.outcomes[other.key][own.key] = refusal
                    return
        taken = {link.number for own, _ in both for link in self.outcomes[own.key].values() if isinstance(link, Link)}
        candidates = (first.number_to(second), second.number_to(first), *tenant_routes.LINK_NUMBERS)
        number = next(one for one in candidates if one is not None and one not in taken)
        for own, other in both:
            cidrs = _in_common_families(other.cidrs, own.cidrs)
            self.outcomes[own.key][other.key] = Link(number, cidrs)
            self._reached[own.key] |= dict.fromkeys(other.cidrs, other.key)
        group = self._joined(first, second)
        self._groups |= {side.key: group for side in group}

    def accept_vpn(self, own: _Side, other: _Side, cidr: str) -> None:
        """Route a range of a peer's VPN if a network lists it, and if it overlaps nothing that the network reaches."""
        link = self.outcomes[own.key][other.key]
        if not isinstance(link, Link) or not _in_common_families([cidr], link.cidrs):
            return
        listed = map(address.network, own.listed[other.key])
        is_listed = any(ranges.is_inside(address.network(cidr), outer) for outer in listed)
        is_permitted = own.obstacle is None or own.routes(cidr, other)
        if is_listed and is_permitted and not ranges.first_overlap(cidr, self._reached[own.key]):
            self._reached[own.key][cidr] = other.key
            self.outcomes[own.key][other.key] = link._replace(vpn_cidrs=tuple(sorted((*link.vpn_cidrs, cidr))))

    def _joined(self, first: _Side, second: _Side) -> list[_Side]:
        ours, theirs = self._groups[first.key], self._groups[second.key]
        return ours if ours is theirs else ours + theirs

    # Each check returns the problem of `own`, and what `other` may learn of it.

    def _class_problem(self, own: _Side, other: _Side) -> tuple[Problem, Problem] | None:
        allowed = own.rules.classes if own.rules is not None else ()
        if allowed is None or other.class_name in allowed:
            return None
        message = f"the class of TenantNetwork {own.key} does not allow a peering with {other.key}: {ASK}"
        return _for_both(problems.NOT_PERMITTED, message)

    def _overlap(self, own: _Side, other: _Side) -> tuple[Problem, Problem] | None:
        reached = self._reached[own.key]
        for cidr in other.cidrs:
            if not (rival := ranges.first_overlap(cidr, reached)):
                continue
            start = f"{cidr} of TenantNetwork {other.key} overlaps"
            advice = "peers need different CIDRs"
            if reached[rival] == own.key:
                return _for_both(problems.CONFLICT, f"{start} {rival} of TenantNetwork {own.key}: {advice}")
            known = f"{start} {rival} of {reached[rival]}, which {own.key} reaches: {advice}"
            discreet = f"{start} a network that {own.key} reaches: {advice}"
            return _rejected(problems.CONFLICT, known), _rejected(problems.CONFLICT, discreet)
        if own.cidrs and other.cidrs and not _in_common_families(other.cidrs, own.cidrs):
            return _for_both(problems.CONFLICT, f"{own.key} and {other.key} have no IP family in common: add a subnet")
        return None

    def _size_problem(self, own: _Side, other: _Side) -> tuple[Problem, Problem] | None:
        group = self._joined(own, other)
        limit = min(side.rules.max_networks for side in group if side.rules is not None)
        if len(group) <= limit:
            return None
        message = (
            f"a peering of {own.key} and {other.key} would connect {len(group)} networks, directly or through others,"
            f" and their classes allow {limit}: end another peering, or {ASK}"
        )
        return _for_both(problems.NOT_PERMITTED, message)

    def _obstacle(self, own: _Side, other: _Side) -> tuple[Problem, Problem] | None:
        if own.number_to(other) is not None and own.cidrs:
            return None
        if tenant_objects.vpc_name(other.key) in own.numbers and own.number_to(other) is None:
            return _for_both(problems.CONFLICT, f"an administrator has peered {own.key} and {other.key} by hand: {ASK}")
        if own.cidrs and own.obstacle is None:
            return None
        waiting = problems.pending(f"TenantNetwork {own.key} is not ready for the peering yet")
        return own.obstacle or waiting, waiting


def _rejected(reason: str, message: str) -> Problem:
    return problems.rejected(reason, "spec.peers", message)


def _for_both(reason: str, message: str) -> tuple[Problem, Problem]:
    return _rejected(reason, message), _rejected(reason, message)


def _in_common_families(cidrs: Iterable[str], others: Iterable[str]) -> tuple[str, ...]:
    families = set(map(address.family, others))
    return tuple(cidr for cidr in cidrs if address.family(cidr) in families)


@memoised
def _all_outcomes(reader: Reader) -> Mapping[str, Mapping[str, Link | Problem]]:
    sides = {key: side for key in reader.by(WITH_PEERS.name, "") if (side := reader.query(_side, key))}
    pairs = [
        (side, sides[peer])
        for side in sides.values()
        for peer in side.listed
        if side.key < peer and peer in sides and side.key in sides[peer].listed
    ]
    pairs.sort(key=_precedence)
    decisions = _Decisions(sides)
    for pair in pairs:
        decisions.decide(*pair)
    halves = itertools.chain.from_iterable(map(itertools.permutations, pairs))
    offers = [(own, other, cidr) for own, other in halves for cidr in other.vpn_cidrs]
    for offer in sorted(offers, key=_is_new):
        decisions.accept_vpn(*offer)
    return decisions.outcomes


def _is_new(offer: tuple[_Side, _Side, str]) -> bool:
    own, other, cidr = offer
    return not own.routes(cidr, other)


def _precedence(pair: tuple[_Side, _Side]) -> tuple[int, str, str]:
    first, second = pair
    return [first.number_to(second), second.number_to(first)].count(None), first.key, second.key


@memoised
def outcomes(reader: Reader, key: str) -> Mapping[str, Link | Problem]:
    """Return the outcome of each entry in a network's `spec.peers`, by the peer's key."""
    network = reader.query(existing.network_of, key)
    if network is None or not network.resource.spec.peers:
        return {}
    decided = reader.query(_all_outcomes).get(key, {})
    return {peer.key: decided.get(peer.key) or _not_listed(key, peer.key) for peer in network.resource.spec.peers}


def _not_listed(own: str, peer: str) -> Problem:
    """One message for both cases, so that a tenant cannot find out which networks another one has."""
    message = f"TenantNetwork {peer} does not exist or has not agreed: its peers must list {own}"
    return problems.blocked(NOT_LISTED, "spec.peers", message)


def links(reader: Reader, key: str) -> dict[str, Link]:
    """Return a network's accepted peerings, by the peer's key."""
    return {peer: link for peer, link in reader.query(outcomes, key).items() if isinstance(link, Link)}


def spec_problems(reader: Reader, network: Network) -> Iterator[Problem]:
    """Yield the mistakes in `spec.peers` that depend on no other network."""
    peers = network.resource.spec.peers
    of_class = reader.query(classes.spec_of, network.class_name) if peers else None
    if of_class is not None and of_class.peering is None:
        message = f"NetworkClass {network.class_name} does not allow peering: remove peers, or {ASK}"
        yield _rejected(problems.NOT_PERMITTED, message)
    for number, peer in enumerate(peers):
        field = f"spec.peers[{number}]"
        if peer.key == network.key:
            yield problems.rejected(problems.INVALID, field, "peers lists this network itself: name another one")
        for error in map(ranges.parsed_route, peer.vpn_cidrs):
            if isinstance(error, str):
                yield problems.rejected(problems.INVALID, f"{field}.vpnCIDRs", error)


def taken_by_routes(reader: Reader, network: Network, cidr: str) -> str:
    """Say what keeps a network from having a new subnet, because its VPN or a peering would break, or return ""."""
    vip = vpn_vip(reader, network)
    if vip is not None and (rival := ranges.first_overlap(cidr, vpn_pods.routed_cidrs(vip))):
        return f"{rival} of the network's VPN"
    for peer, link in links(reader, network.key).items():
        side = reader.query(_side, peer)
        assert side is not None
        if rival := ranges.first_overlap(cidr, (*_claimed(side, network.key), *link.vpn_cidrs)):
            return f"{rival} of the peer {peer}"
        behind = [*side.vpn_cidrs, *side.other_routes]
        for key, onward in links(reader, peer).items():
            if key != network.key and (third := reader.query(_side, key)):
                behind += (*_claimed(third, network.key), *onward.vpn_cidrs)
        if ranges.first_overlap(cidr, behind):
            return f"a network that the peer {peer} reaches"
    return ""


def _claimed(side: _Side, asking: str) -> tuple[str, ...]:
    """If two networks request one CIDR at the same time, the first by name gets it."""
    return (*side.cidrs, *side.requested) if side.key < asking else side.cidrs
