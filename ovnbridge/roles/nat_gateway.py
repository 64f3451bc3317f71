"""The nat-gateway role: the program in the pods of a VpcNatGateway that has two replicas or a BGP speaker."""

from __future__ import annotations

import argparse
from collections.abc import Iterable

from ovnbridge.gateway.nat import pod
from ovnbridge.roles.shared import Shared
from ovnbridge.settings import Flag


class _Role:
    name = "nat-gateway"
    flags: tuple[Flag, ...] = ()

    def problems(self, settings: argparse.Namespace) -> Iterable[str]:
        """Accept any place: the role changes nothing until a node agent configures it."""
        return ()

    async def run(self, settings: argparse.Namespace, shared: Shared) -> None:
        """Serve until cancelled."""
        await pod.serve()


role = _Role()
