"""Applies the wanted state to the network namespace of one gateway pod. Blocking."""

from __future__ import annotations

from ovnbridge.model.nat_gateway import Order, Standing, Translation
from ovnbridge.node.linux import netns
from ovnbridge.node.nat_gateway import addressing, connections, orders, ruleset, table
from ovnbridge.node.nat_gateway.queues import Queues
from ovnbridge.node.nat_gateway.wanted import Interfaces, Wanted
from ovnbridge.programs import ToolError


class Sandbox:
    """One network namespace. All methods raise NamespaceGone, ToolError or OSError."""

    def __init__(self, path: str) -> None:
        self.path = path
        self._table = table.Table()
        self._queues = Queues()
        self._built: tuple[Wanted, Interfaces, ruleset.Ruleset] | None = None
        self._translated: set[Translation] | None = None
        """What conntrack entries can stem from, or None if that is unknown."""
        self._order: Order | None = None
        self.standing: Standing | None = None
        """The last answer of the program in the pod, or None if the pod has no program."""

    def close(self) -> None:
        """Stop forwarding until `apply` has written the rules."""
        with netns.entered(self.path):
            table.close()

    def apply(self, wanted: Wanted, outer: str) -> None:
        """Repair whatever differs. The rules come first, so that no packet meets an EIP without its rules."""
        with netns.entered(self.path):
            links = addressing.links()
            names = addressing.interfaces(links, wanted.plan.own.lan, outer)
            if self._built is None or self._built[:2] != (wanted, names):
                self._built = wanted, names, ruleset.build(wanted, names)
            before, self._translated = self._translated, None
            replaced = self._table.write(self._built[2])
            addressing.set_sysctls(names, failover=wanted.plan.failover is not None)
            if wanted.plan.failover is None:
                addressing.set_addresses(wanted.addresses(), links[names.outer])
            addressing.set_routes(wanted, names)
            now = set(wanted.translations)
            if replaced or before is None or not before <= now:
                connections.end_stale(wanted.translations)
            self._translated = now
            self._queues.write(wanted.classes(), names, links)
            if wanted.plan.has_program:
                self._instruct(wanted, names)
            else:
                self._order = self.standing = None

    def _instruct(self, wanted: Wanted, names: Interfaces) -> None:
        self._order = Order(
            plan=wanted.plan,
            inner=names.inner,
            outer=names.outer,
            addresses=tuple(sorted(wanted.addresses())),
            announced=tuple(sorted(host for one in wanted.bindings if one.announced for host in one.hosts)),
        )
        try:
            self.standing = orders.send(self._order)
        except (ToolError, OSError) as error:
            if wanted.plan.failover is None:  # a single pod forwards without its speaker
                self.standing = Standing(active=True, warning=str(error))
                return
            if isinstance(error, orders.NotRunning):  # a killed program leaves its addresses to both replicas
                for link in addressing.links().values():
                    addressing.set_addresses(set(), link)
            raise

    def has_changed(self) -> bool:
        """Repeat the last order, which a restarted program lacks. Return whether the answer differs."""
        if self._order is None:
            return False
        with netns.entered(self.path):
            return orders.send(self._order) != self.standing

    def counters(self) -> ruleset.Counters:
        """Return the packets and bytes of each EIP."""
        with netns.entered(self.path):
            return table.counters()
