"""Applies the wanted state to the network namespace of one gateway pod. Blocking."""

from __future__ import annotations

from ovnbridge.model.nat_gateway import Translation
from ovnbridge.node.linux import netns
from ovnbridge.node.nat_gateway import addressing, connections, ruleset, table
from ovnbridge.node.nat_gateway.queues import Queues
from ovnbridge.node.nat_gateway.wanted import Interfaces, Wanted


class Sandbox:
    """One network namespace. All methods raise NamespaceGone, ToolError or OSError."""

    def __init__(self, path: str) -> None:
        self.path = path
        self._table = table.Table()
        self._queues = Queues()
        self._built: tuple[Wanted, Interfaces, ruleset.Ruleset] | None = None
        self._translated: set[Translation] | None = None
        """What conntrack entries can stem from, or None if that is unknown."""

    def close(self) -> None:
        """Stop forwarding until `apply` has written the rules."""
        with netns.entered(self.path):
            table.close()

    def apply(self, wanted: Wanted, outer: str) -> None:
        """Repair whatever differs. The rules come first, so that no packet meets an EIP without its rules."""
        with netns.entered(self.path):
            links = addressing.links()
            names = addressing.interfaces(links, wanted.plan.lan, outer)
            if self._built is None or self._built[:2] != (wanted, names):
                self._built = wanted, names, ruleset.build(wanted, names)
            before, self._translated = self._translated, None
            replaced = self._table.write(self._built[2])
            addressing.set_sysctls(names)
            addressing.set_addresses(wanted, links[names.outer])
            addressing.set_routes(wanted, names)
            now = set(wanted.translations)
            if replaced or before is None or not before <= now:
                connections.end_stale(wanted.translations)
            self._translated = now
            self._queues.write(wanted.classes(), names, links)

    def counters(self) -> ruleset.Counters:
        """Return the packets and bytes of each EIP."""
        with netns.entered(self.path):
            return table.counters()
