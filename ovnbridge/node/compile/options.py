"""The World values that the node's units read: the agent's flags and the observed state of the host."""

from __future__ import annotations

from typing import Final

import msgspec

from ovnbridge.engine.messages import message_text
from ovnbridge.engine.reader import Reader
from ovnbridge.model.kube import Node
from ovnbridge.model.names import annotation

OPTIONS: Final = "NodeOptions"
"""The World table with a single `NodeOptions`."""
HOST_ADDRESSES: Final = "HostAddresses"
"""The World table with a single sorted tuple: the host's addresses, without prefix lengths."""
HOST_NETWORKS: Final = "HostNetworks"
"""The World table with a single sorted tuple: the same addresses, with their prefix lengths."""
IPVS_ADDRESSES: Final = "IpvsAddresses"
"""The World table with a single frozenset: the addresses of Services that kube-proxy's IPVS mode makes local."""

DATAPATH: Final = "Datapath"
"""The World table with a single string: the datapath type for new bridges."""
TUNNEL_ENDS: Final = "TunnelEnd"
"""The World table whose keys are the remote addresses of the OVS tunnels to other nodes."""


class NodeOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The flags that affect the node's desired rows."""

    node_name: str = ""
    cluster_router: str = "ovn-cluster"
    service_cidrs: tuple[str, ...] = ()
    primary: bool = True
    """False if another CNI provides the pods' default interface. The node then does no SNAT."""
    encap_checksum: bool = True
    network_type: str = "geneve"
    vxlan_tx_off: bool = False
    mirror: str = ""
    """The interface that receives mirrored pod traffic, or "" for none."""
    mirror_all: bool = False
    """Whether to mirror all pods, not only the annotated ones."""
    probe_relay: int = 0
    """The port of `node/probes/relay.py`, or 0 if kubelet probes into custom VPCs are not relayed."""
    learn_pod_macs: bool = False
    """Whether provider bridges learn the MAC addresses of this node's pods, instead of having static entries."""
    tunnel_offload: str = "auto"
    tunnel_notrack: str = "auto"


def options(reader: Reader) -> NodeOptions:
    """Return the agent's options."""
    given: NodeOptions | None = reader.get(OPTIONS, "")
    return given or NodeOptions()


def this_node(reader: Reader) -> Node | None:
    """Return the Node object of this node."""
    return reader.get(Node, options(reader).node_name)


def host_addresses(reader: Reader) -> tuple[str, ...]:
    """Return the host's addresses."""
    return reader.get(HOST_ADDRESSES, "") or ()


def join_subnet(node: Node | None) -> str:
    """Return the name of the join subnet, or "" while the node has no address in it."""
    return node.metadata.annotation(annotation("logical_switch")) if node is not None else ""


def message(reader: Reader, name: str) -> str:
    """Return one of the controller's messages for all nodes."""
    return message_text(reader, name, join_subnet(this_node(reader)))
