"""World values of the node's units: the agent's flags and facts about this machine."""

from __future__ import annotations

from typing import Final

import msgspec

from ovnbridge.engine.reader import Reader
from ovnbridge.model.kube import Node

OPTIONS: Final = "NodeOptions"
"""World table with one `NodeOptions`."""
HOST_ADDRESSES: Final = "HostAddresses"
"""World table with one tuple: this machine's own addresses, sorted, without their lengths."""

DATAPATH: Final = "Datapath"
"""World table with one text: the datapath type that new bridges get."""
TUNNEL_ENDS: Final = "TunnelEnd"
"""World table with addresses of the other nodes, as keys: where Open vSwitch's tunnels lead."""


class NodeOptions(msgspec.Struct, frozen=True, kw_only=True):
    """Flags that decide about rules of the kernel."""

    node_name: str = ""
    cluster_router: str = "ovn-cluster"
    service_cidrs: tuple[str, ...] = ()
    primary: bool = True
    """False when another CNI connects the pods' default interface: then nothing is translated here."""
    encap_checksum: bool = True
    network_type: str = "geneve"
    vxlan_tx_off: bool = False
    mirror: str = ""
    """Interface that copies of pods' packets go to, empty for none."""
    mirror_all: bool = False
    """Whether it gets those of all pods, not only of those that ask for it."""
    probe_relay: int = 0
    """Port of `node/probes/relay.py`, 0 when kubelets' probes into custom VPCs are not served."""
    learn_pod_macs: bool = False
    """Whether provider bridges learn the MAC addresses of this node's pods, instead of having static entries."""


def options(reader: Reader) -> NodeOptions:
    """The agent's settings."""
    found: NodeOptions | None = reader.get(OPTIONS, "")
    return found or NodeOptions()


def this_node(reader: Reader) -> Node | None:
    """This node's object."""
    return reader.get(Node, options(reader).node_name)


def host_addresses(reader: Reader) -> tuple[str, ...]:
    """This machine's own addresses."""
    return reader.get(HOST_ADDRESSES, "") or ()
