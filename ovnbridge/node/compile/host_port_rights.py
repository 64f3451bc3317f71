"""Decides which `hostPort`s a pod of a custom VPC may have.

A host port takes the connections to it before any process or Service sees them, and the scheduler compares it only
with those of other pods. The portmap plug-in translates every host port of a pod that starts. So a pod of a restricted
namespace does not start if it asks for an address or a port that belongs to someone else.
"""

from __future__ import annotations

from collections.abc import Callable
from ipaddress import ip_address
from typing import Final

from ovnbridge.engine.grants import published_grants
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model import address
from ovnbridge.model.grants import NETWORK_ADMIN
from ovnbridge.model.kube import ContainerPort, Pod
from ovnbridge.model.service import port_text
from ovnbridge.node.compile.options import HOST_NETWORKS, this_node
from ovnbridge.node.compile.subnets import is_in_private_vpc

ANY_ADDRESS: Final = ("", "0.0.0.0", "::")
LISTENERS: Final = "Listener"
"""The World table whose keys are the ports of the node's own processes, such as `TCP/9100`."""
NODE_PORTS: Final = range(30000, 32768)
"""Kubernetes' default range."""
DATABASE_PORTS: Final = (*range(6641, 6649), 16642)
_OF_OVN: Final = {"TCP": DATABASE_PORTS, "UDP": (4789, 6081)}
"""The databases, which may move to this node, and the tunnels, which the userspace datapath serves without a socket."""


@memoised
def own_addresses(reader: Reader) -> tuple[str, ...]:
    """Return this node's addresses, without those of Services that IPVS or a speaker makes local."""
    node = this_node(reader)
    hosts = [entry.address for entry in node.status.addresses or ()] if node is not None else []
    for text in reader.get(HOST_NETWORKS, "") or ():
        if address.network(text).num_addresses > 1:
            hosts.append(text.partition("/")[0])
    return tuple(sorted({address.shortest(host) for host in hosts if address.host_family(host)}))


def permitted(reader: Reader, pod: Pod) -> list[ContainerPort]:
    """Return the host ports that get rules."""
    return [port for port in requested(pod) if not _problem(reader, pod, port)]


def requested(pod: Pod) -> list[ContainerPort]:
    """Return all host ports of a pod."""
    containers = (*(pod.spec.containers or ()), *(pod.spec.init_containers or ()))
    return [port for container in containers for port in container.ports or () if port.host_port]


def start_problem(reader: Reader, key: str, subnet: str, is_bound: Callable[[str, int], bool]) -> str:
    """Return why a pod must not start in a subnet, or "". `is_bound` tells whether a process has a port."""
    pod = reader.get(Pod, key)
    if pod is None or not reader.query(is_in_private_vpc, subnet) or not _is_restricted(reader, pod):
        return ""
    for port in requested(pod):
        problem = _problem(reader, pod, port)
        if not problem and is_bound(port.protocol, port.host_port):
            problem = f"a process of the node listens on hostPort {port.host_port}"
        if not problem and has_listener(reader, port_text(port.protocol, port.host_port)):
            problem = f"a process of the node has listened on hostPort {port.host_port} in the last minutes"
        if problem:
            return f"{problem}: change it, or ask an administrator for the label {NETWORK_ADMIN}=true on the Namespace"
    return ""


def is_restricted(reader: Reader, namespace: str) -> bool:
    """Return whether strict tenancy applies to a namespace."""
    return not reader.query(published_grants, namespace).unrestricted


def _is_restricted(reader: Reader, pod: Pod) -> bool:
    return is_restricted(reader, pod.metadata.namespace)


def has_listener(reader: Reader, port: str) -> bool:
    """Return whether a process of this node listens on a port, or did so a moment ago."""
    return reader.get(LISTENERS, port) is not None


def _problem(reader: Reader, pod: Pod, port: ContainerPort) -> str:
    if port.host_ip not in ANY_ADDRESS and not _is_of_node(reader, port.host_ip):
        return f"hostIP {port.host_ip!r} is not an address of the node"
    if not _is_restricted(reader, pod):
        return ""
    if port.host_port in NODE_PORTS:
        return f"hostPort {port.host_port} is in the range of node ports"
    if port.host_port in _OF_OVN.get(port.protocol, ()):
        return f"hostPort {port.host_port} is a port of OVN"
    return ""


def _is_of_node(reader: Reader, host: str) -> bool:
    if not address.host_family(host):
        return False
    return ip_address(host).is_loopback or address.shortest(host) in reader.query(own_addresses)
