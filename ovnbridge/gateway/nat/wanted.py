"""Computes the addresses, routes and limits of one gateway pod from the controller's messages. Pure."""

from __future__ import annotations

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
        return {text for eip in self.bindings for text in eip.addresses}

    def routes(self) -> dict[str, Route]:
        """Return the routes by destination."""
        routes = {route.cidr: route for route in self.plan.routes}
        # An EIP's subnet gives the default route of a family that the gateway's own subnet lacks.
        for via in sorted({via for eip in self.bindings for via in eip.gateways}):
            cidr = "::/0" if ":" in via else "0.0.0.0/0"
            routes.setdefault(cidr, Route(cidr=cidr, via=via, inner=False))
        # The target of a rule is in the VPC even if no subnet contains it, as for the address of a SwitchLBRule.
        inside = [*self.plan.connected, *(route.cidr for route in self.plan.routes if route.inner)]
        inside = [cidr for cidr in inside if address.family(cidr)]
        routers = {address.host_family(via): via for via in self.plan.routers}
        for host in {rule.internal for rule in self.translations if rule.kind != SNAT}:
            via = routers.get(address.host_family(host), "")
            if via and not any(address.contains(cidr, host) for cidr in inside):
                cidr = str(address.network(host))
                routes[cidr] = Route(cidr=cidr, via=via)
        return routes

    def classes(self) -> list[Class]:
        """Return the limits in order of precedence: by priority, and an EIP's before the gateway's."""
        classes = [Class(0, limit, eip.hosts) for eip in self.bindings for limit in eip.limits]
        classes += [Class(0, limit) for limit in self.plan.limits]
        classes.sort(key=lambda entry: (entry.limit.priority, not entry.hosts, entry.hosts))
        return [Class(number, entry.limit, entry.hosts) for number, entry in enumerate(classes, 1)]
