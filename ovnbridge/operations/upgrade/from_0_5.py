"""The changes since release 0.5.0 that can cut the traffic of running pods."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.model.kube import Service
from ovnbridge.model.numbers import is_whole
from ovnbridge.model.service import chosen_node_ports, port_text
from ovnbridge.node.compile import host_port_rights, own_ports
from ovnbridge.node.compile.endpoints import is_out_of_reach
from ovnbridge.operations.installation.changes import Affected, Change, affected
from ovnbridge.operations.installation.running import Running


def _ports_of_processes(running: Running) -> Iterator[Affected]:
    for pod, agent in running.with_agents(filter(host_port_rights.requested, running.private_pods)):
        if own_ports.free_host_ports(agent, pod) != host_port_rights.permitted(agent, pod):
            yield affected(pod)
    taken = {port for ports in running.listeners.values() for port in ports}
    services = [service for service in running.all(Service) if not taken.isdisjoint(chosen_node_ports(service))]
    any_agent = running.agent() if services else None
    for service in services:
        assert any_agent is not None
        as_written = any_agent.get(Service, service.metadata.key) or service
        if is_out_of_reach(any_agent, as_written) and host_port_rights.is_restricted(
            any_agent, service.metadata.namespace
        ):
            yield affected(service)


def listeners(printed: str) -> list[str]:
    """Return the ports in the output of `ss -Hlntu`, apart from those on loopback."""
    sockets = ((words[0], *words[4].rsplit(":", 1)) for words in map(str.split, printed.splitlines()) if len(words) > 4)
    outer = ((protocol, port) for protocol, host, port in sockets if not host.startswith(("127.", "[::1]")))
    return sorted({port_text(protocol.upper(), int(port)) for protocol, port in outer if is_whole(port)})


CHANGES: Final = (
    Change(
        "strict tenancy, and a tenant's `hostPort` or node port at which a process of a node listens",
        "The process gets the port on that node.",
        "Give the pod or the Service another port.",
        _ports_of_processes,
    ),
)
