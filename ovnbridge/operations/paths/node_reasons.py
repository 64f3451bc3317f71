"""Says in a user's words why a node's rule has stopped a packet. It decides nothing."""

from __future__ import annotations

from ovnbridge.compile.services.placement import vpc_of_service
from ovnbridge.model.cluster_access import EXPORTED_TO, IMPORTS, is_exported_to
from ovnbridge.model.kube import Service
from ovnbridge.model.service import by_asked_node
from ovnbridge.node.names import NODE_INTERFACE
from ovnbridge.operations.paths.nft import Packet
from ovnbridge.operations.paths.topology import Port, Topology

LOCAL_CHAINS = ("external", "node-ports-unserved")
"""The chains that enforce `externalTrafficPolicy: Local`."""


def chain_kind(packet: Packet) -> str:
    """Return the name of the deciding chain, without the Service or the link that it is for."""
    return packet.chain.partition(".")[0]


def reason_of(topology: Topology, packet: Packet, sender: Port | None, service: Service | None) -> str:
    """Return the reason for a drop. For a rule that this module does not know, name its chain and its comment."""
    vpc = topology.vpc(sender.switch) if sender is not None else ""
    if service is not None and (reason := _of_service(topology, packet, sender, service)):
        return reason
    match chain_kind(packet):
        case "databases-check":
            others = "pods" if packet.from_link == NODE_INTERFACE else "all but nodes and granted clients"
            return f"the ports of OVN's databases are closed to {others}"
        case "access-passing":
            return f"{packet.flow.target} is in a tenant network, whose pods only the platform of its class reaches"
        case "access-from-vpc" if "source ranges" in packet.comment:
            return "the node's address, which the pod's egress has, is not in loadBalancerSourceRanges"
        case "access-from-vpc" if sender is not None and "natOutgoing" in packet.comment:
            return f"subnet {sender.switch} has no natOutgoing"
        case "access-from-vpc" | "access-destination" | "access-arriving" if "closed" in packet.comment:
            return f"{packet.flow.target} is a part of the cluster, which is closed to vpc {vpc}"
    return f"the nftables chain {packet.chain} stops it: {packet.comment}".removesuffix(": ")


def _of_service(topology: Topology, packet: Packet, sender: Port | None, service: Service) -> str:
    key = service.metadata.key
    namespace = sender.owner.partition("/")[0] if sender is not None else ""
    vpc = topology.vpc(sender.switch) if sender is not None else ""
    is_own_local_port = by_asked_node(service) and vpc_of_service(topology.reader, key) == vpc
    not_exported = f"Service {key} does not list namespace {namespace} in its annotation {EXPORTED_TO}"
    not_imported = f"vpc {vpc} does not list Service {key} in its annotation {IMPORTS}"
    not_granted = f"only nodes, the API server and pods with a grant reach the cluster IP of Service {key}"
    return {
        "guard": f"{packet.flow.source} is not in loadBalancerSourceRanges of Service {key}",
        "internal": f"Service {key} has internalTrafficPolicy Local, and no endpoint on this node",
        **dict.fromkeys(LOCAL_CHAINS, f"Service {key} has externalTrafficPolicy Local, and no endpoint on this node"),
        "access-from-cluster": not_granted,
        "access-pod-to-service": not_exported,
        "access-vpc-to-service": not_imported if is_exported_to(service, namespace) else not_exported,
        "access-from-vpc": "externalTrafficPolicy is Local, and that node has no endpoint" if is_own_local_port else "",
    }.get(chain_kind(packet), "")


def unanswered(topology: Topology, packet: Packet, service: Service | None) -> str:
    """Return why a Service has no endpoint for a rejected packet, or "" if another rule has stopped it."""
    if service is None:
        return ""
    key = service.metadata.key
    if packet.chain.startswith("vpc-services"):
        return f"the pods of Service {key} are in vpc {vpc_of_service(topology.reader, key)}, out of reach"
    return f"Service {key} has no ready endpoint" if "-refused-" in packet.chain else ""
