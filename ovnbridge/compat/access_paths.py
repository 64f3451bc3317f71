"""`operations.paths.cluster_access` of 0.4.0. `Kernel` now evaluates all rules of a node."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from ovnbridge.operations.paths.node import Forwarded, IntoVpc, Kernel, Origin
from ovnbridge.operations.paths.path import Path
from ovnbridge.operations.paths.topology import Port, Topology


class Admitted(msgspec.Struct, frozen=True):
    """A packet from a VPC that its node forwards with an address of its own."""

    path: Path


class ClusterAccess:
    """The rules of one node for VPCs with cluster access."""

    def __init__(self, topology: Topology, node: str) -> None:
        self._kernel = Kernel(topology, node)

    def from_vpc(self, path: Path, sender: Port, vpc: str) -> Iterator[Path | IntoVpc | Admitted]:
        """Yield what becomes of a packet that arrives through a VPC's link."""
        for result in self._kernel.from_vpc(path, sender, vpc):
            yield Admitted(result.path) if isinstance(result, Forwarded) else result

    def into_vpc(self, path: Path, origin: Origin) -> list[Path | IntoVpc]:
        """Return what becomes of a packet that the node stops or sends into a VPC, and nothing for any other."""
        results = (result for result in self._kernel.handle(path, origin) if not isinstance(result, Forwarded))
        return [result for result in results if isinstance(result, IntoVpc) or not result.arrives]
