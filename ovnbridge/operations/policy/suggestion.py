"""Joins the parts of `policy suggest`, for the command and for the console."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from ipaddress import ip_network
from typing import Any

from ovnbridge.controller import ControllerState
from ovnbridge.engine.reader import Reader
from ovnbridge.model.flows.flow import Endpoint
from ovnbridge.model.names import abridged
from ovnbridge.operations.flows.tally import Seen, Tally
from ovnbridge.operations.policy.cautions import Effect
from ovnbridge.operations.policy.peers import Context, published_ports
from ovnbridge.operations.policy.selectors import Selectors
from ovnbridge.operations.policy.suggest import Suggester
from ovnbridge.operations.sources.files import InputError


class Suggestion:
    """The policies for a namespace from a tally. `sees` says whether the user may learn the names in a namespace."""

    def __init__(self, tally: Tally, namespace: str, sees: Callable[[str], bool] = lambda _: True) -> None:
        self._namespace = namespace
        self._sees = sees
        self._connections = list(filter(self._is_own, tally.passed()))
        self._midstream = list(filter(self._is_own, tally.midstream()))

    def _is_own(self, seen: Seen) -> bool:
        return self._namespace in (seen.source.namespace, seen.destination.namespace)

    def pods(self) -> Iterator[Endpoint]:
        """Yield the pods whose workloads' selectors `policies` needs."""
        ends = (end for seen in self._connections for end in (seen.source, seen.destination))
        return (end for end in ends if end.pod and self._sees(end.namespace))

    def policies(
        self, state: ControllerState, selectors: Selectors, cidrs: Sequence[str], *, dry_run: bool
    ) -> tuple[list[dict[str, Any]], dict[str, Effect]]:
        """Return the policies and the warnings, in the order of their effects. Raises InputError."""
        published = tuple(published_ports(state, self._namespace))
        context = Context(selectors=selectors, published=published, cidrs=cidrs, sees=self._sees)
        suggester = Suggester(Reader(state.engine), self._namespace, dry_run=dry_run, context=context)
        midstream = list(self._unexplained())
        try:
            return suggester.policies(self._connections), dict.fromkeys(midstream, Effect.DROPS) | suggester.warnings
        except InputError as error:
            raise InputError("; ".join((str(error), *midstream))) from None

    def _unexplained(self) -> Iterator[str]:
        """Yield a warning about the midstream connections between ends that have no recorded new connection."""
        known = {(self._name(seen.source), self._name(seen.destination), seen.protocol) for seen in self._connections}
        pairs = set()
        for seen in self._midstream:
            first, second = sorted((self._name(seen.source), self._name(seen.destination)))
            if not known & {(first, second, seen.protocol), (second, first, seen.protocol)}:
                pairs.add(f"{first} ↔ {second}")
        if pairs:
            yield (
                f"no rule for {abridged(sorted(pairs), 10)}: the connections were open before the records began, so "
                "their direction is unknown. Restart their clients, and suggest again"
            )

    def _name(self, end: Endpoint) -> str:
        if end.pod and self._sees(end.namespace):
            return f"{end.namespace}/{end.workload}"
        return end.address


def parse_cidrs(texts: Iterable[str]) -> list[str]:
    """Return the CIDRs in texts that separate them by commas or spaces. Raises InputError."""
    cidrs = []
    for word in " ".join(texts).replace(",", " ").split():
        try:
            cidrs.append(str(ip_network(word.replace("%", " "), strict=False)))
        except ValueError:
            raise InputError(f"{word} is no CIDR: give one such as 203.0.113.0/24") from None
    return cidrs
