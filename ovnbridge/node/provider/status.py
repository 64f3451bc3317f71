"""Reports the state of this node's provider networks in the Node's labels and annotations."""

from __future__ import annotations

from typing import Final

import msgspec

from ovnbridge.model.kube import Node
from ovnbridge.model.names import label_value
from ovnbridge.node.compile.provider_network import Uplink
from ovnbridge.node.reporter import Reporter

SUFFIX: Final = ".provider-network.kubernetes.io/"


class State(msgspec.Struct, frozen=True):
    """The state of one provider network on this node."""

    uplink: Uplink
    mtu: int = 0
    problem: str | None = None


async def report(reporter: Reporter, node: Node, states: list[State]) -> bool:
    """Patch the labels and error annotations that differ. Return False if the patch failed."""
    of_kube_ovn = {f"{state.uplink.network}{SUFFIX}vlan_interfaces" for state in states}
    # None removes an entry. The loop below sets those that stay.
    labels: dict[str, str | None] = {
        key: None for key in node.metadata.all_labels() if SUFFIX in key and key not in of_kube_ovn
    }
    errors: dict[str, str | None] = {
        key: None for key in node.metadata.all_annotations() if key.endswith(f"{SUFFIX}err_mesg")
    }
    for state in states:
        prefix = f"{state.uplink.network}{SUFFIX}"
        if not state.uplink.interface:
            labels[f"{prefix}exclude"] = "true"
        elif state.problem:
            errors[f"{prefix}err_mesg"] = state.problem
        else:
            labels[f"{prefix}ready"] = "true"
            labels[f"{prefix}interface"] = label_value(state.uplink.interface)
            labels[f"{prefix}mtu"] = str(state.mtu)
    labels = {key: value for key, value in labels.items() if node.metadata.label(key) != (value or "")}
    errors = {key: value for key, value in errors.items() if node.metadata.annotation(key) != (value or "")}
    if not labels and not errors:
        return True
    return await reporter.mark_node(labels=labels, annotations=errors)
