"""Resolves the sender and the receiver that are given to `ovnbridge trace`."""

from __future__ import annotations

from ovnbridge.model import address
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import node_port_name
from ovnbridge.model.service import cluster_addresses
from ovnbridge.operations.paths.path import Flow
from ovnbridge.operations.paths.reachability import End
from ovnbridge.operations.paths.topology import Port, Topology
from ovnbridge.operations.sources.files import InputError


def sender(topology: Topology, text: str) -> End:
    """Resolve `[namespace/]pod` or `node//name`. A host-network pod resolves to its node. Raises InputError."""
    if text.startswith("node//"):
        if (node := topology.nodes.get(text.removeprefix("node//"))) is None:
            raise InputError(f"{text}: there is no such node; `kubectl get nodes` lists them")
        return node
    key = _key(text)
    pod = topology.pods.get(key) or topology.host_pod(key)
    if pod is not None:
        return pod
    if topology.reader.get(Pod, key) is not None:
        raise InputError(f"pod {key} has no address: `ovnbridge explain pod {key}` shows why")
    raise InputError(f"there is no pod {key}: give NAMESPACE/POD, or node//NODE for a node")


def host_at(text: str) -> End | None:
    """Resolve an address. Return None for any other text."""
    return End(text, (address.canonical(text),)) if address.host_family(text) is not None else None


def receiver(topology: Topology, text: str, protocol: str, port: int) -> End:
    """Resolve an address, a Service, a pod or a node. Raises InputError."""
    if (host := host_at(text)) is not None:
        return host
    service = topology.service_named(_key(text), protocol, port)
    if service is None:
        return sender(topology, text)
    if not (addresses := tuple(cluster_addresses(service))):
        raise InputError(f"Service {_key(text)} has no cluster IP: name one of its pods")
    return End(f"Service {_key(text)}", addresses)


def first_flow(source: End, target: End, protocol: str, port: int) -> Flow:
    """Return the packet between two endpoints, in the first address family that both have. Raises InputError."""
    if protocol in ("tcp", "udp", "sctp") and not port:
        raise InputError(f"{protocol} needs a port, as in `{protocol} 80`")
    if protocol == "arp" and not target.address(4):
        raise InputError(f"arp is for IPv4, and {target.name} is IPv6: use icmp")
    versions = (4,) if protocol == "arp" else (4, 6)
    for version in versions:
        if source.address(version) and target.address(version):
            return Flow(source.address(version), target.address(version), protocol, port)
    families = " or ".join(f"IPv{version}" for version in (4, 6) if target.address(version))
    if not families:
        raise InputError(f"{target.name} has no address")
    raise InputError(f"{source.name} has no {families} address")


def first_port(topology: Topology, source: End) -> Port:
    """Return the port that attaches a pod or node to OVN. Raises InputError."""
    port = topology.ports.get(source.port or node_port_name(source.node))
    if port is None:
        raise InputError(f"node {source.node} has no port in OVN: `ovnbridge explain node {source.node}` shows why")
    return port


def _key(text: str) -> str:
    return text if "/" in text else f"default/{text}"
