"""What `upgrade check` and `migrate check` say about the tunnel's settings."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from ovnbridge.model.tunnel import RECORD
from ovnbridge.operations.installation.cluster import Json, annotations_of


def notes(nodes: Iterable[Json], switch_settings: Mapping[str, Mapping[str, str]]) -> Iterator[str]:
    """Yield a note if nodes with the kernel datapath have never tested their tunnels."""
    has_kernel_datapath = any(ids.get("ovn-bridge-datapath-type") != "netdev" for ids in switch_settings.values())
    if has_kernel_datapath and not any(RECORD in annotations_of(node) for node in nodes):
        yield (
            "Each node will turn its tunnel's offload on, and exempt the tunnel from conntrack, if a test transfer"
            " passes that way. On a host that fails the test, TCP to other nodes pauses twice for up to 3 s. To skip"
            " the tests, set ovnbridge.tunnelOffload=off and ovnbridge.tunnelNotrack=off."
        )
