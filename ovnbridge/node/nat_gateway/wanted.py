"""Computes the addresses, routes and limits of one gateway pod from the controller's messages. Pure."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from ovnbridge.model import address
from ovnbridge.model.nat_gateway import SNAT, Binding, Limit, Plan, Route, Translation


class Interfaces(msgspec.Struct, frozen=True):
    """The names of the pod's interfaces in the VPC and on the external network."""

    inner: str
    outer: str


class Class(msgspec.Struct, frozen=True):
    """A limit with its HTB class number. `hosts` are the addresses of its EIP, or () for the whole gateway."""

    number: int
    limit: Limit
    hosts: tuple[str, ...] = ()

    @property
    def inbound(self) -> bool:
        """Whether the limited packets go into the VPC. The class is then on the inner interface."""
        return self.limit.inner != self.limit.received


class Wanted(msgspec.Struct, frozen=True):
    """Everything that one pod must have. `translations` are ordered by the age of their rules."""

    plan: Plan
    bindings: tuple[Binding, ...] = ()
    translations: tuple[Translation, ...] = ()

    def addresses(self) -> set[str]:
        """Return the EIPs with their prefix lengths."""
        return {text for binding in self.bindings for text in binding.addresses}

    def routes(self) -> dict[str, Route]:
        """Return the routes by destination.

        An EIP's subnet gives the default route of a family that the gateway's own subnet lacks. The target of a rule
        is in the VPC even if no subnet contains it, as for the address of a SwitchLBRule.
        """
        routes = {route.cidr: route for route in self.plan.routes}
        for via in sorted({via for binding in self.bindings for via in binding.gateways}):
            cidr = "::/0" if ":" in via else "0.0.0.0/0"
            routes.setdefault(cidr, Route(cidr=cidr, via=via, inner=False))
        inside = [*self.plan.connected, *(route.cidr for route in self.plan.routes if route.inner)]
        spans = [span for span in map(address.span, inside) if span is not None]
        routers = address.split(",".join(self.plan.routers))
        for host in {one.internal for one in self.translations if one.kind != SNAT}:
            version, number = address.host_family(host), address.number_of(host)
            via = routers[version == 6]
            if via and not any(family == version and low <= number <= high for family, low, high in spans):
                cidr = str(address.network(host))
                routes[cidr] = Route(cidr=cidr, via=via)
        return routes

    def classes(self) -> list[Class]:
        """Return the limits in order of precedence: by priority, and an EIP's before the gateway's."""
        ordered = sorted(self._limits(), key=lambda pair: (pair[0].priority, not pair[1], pair[1]))
        return [Class(number, limit, hosts) for number, (limit, hosts) in enumerate(ordered, 1)]

    def _limits(self) -> Iterator[tuple[Limit, tuple[str, ...]]]:
        yield from ((limit, binding.hosts) for binding in self.bindings for limit in binding.limits)
        yield from ((limit, ()) for limit in self.plan.limits)
