"""Finds what the nodes' firewalls would break, from the pods of the traffic test and before anything stops.

A firewall that was made for Kube-OVN lacks the ports that only ovnbridge uses. And Kube-OVN opens the tunnels' port in
`INPUT` at each start, which ovnbridge leaves to the host. That rule would be gone after the node's next boot.
"""

from __future__ import annotations

import json
import re
from typing import Final, NamedTuple

from ovnbridge.model.names import abridged
from ovnbridge.model.resource import NODE
from ovnbridge.operations.installation import databases, parts, switches
from ovnbridge.operations.installation.cluster import Cluster, Json, is_ready, name_of
from ovnbridge.operations.installation.parts import Installation
from ovnbridge.operations.migration import traffic
from ovnbridge.ovn.databases import NODES_PORT

_TUNNEL_RULE: Final = re.compile(r"^-A INPUT -p udp -m udp --dport (6081|4789) -j ACCEPT$", re.MULTILINE)
_DROPS_THE_REST: Final = re.compile(r"^(-P INPUT DROP|-A INPUT -j (DROP|REJECT)\b.*)$", re.MULTILINE)
_INPUT_RULES: Final = "iptables -S INPUT; [ ! -s /proc/net/ip_tables_names ] || iptables-legacy -S INPUT; true"


class Port(NamedTuple):
    """A TCP port of the databases' nodes. Its clients are all nodes, or only those nodes."""

    number: int
    purpose: str
    for_all_nodes: bool


def needed_ports(objects: list[Json]) -> list[Port]:
    """Return the ports between nodes that ovnbridge's objects need, and that Kube-OVN does not use already."""
    ports = []
    installation = Installation(objects, [])
    containers = (entry for part in installation.select(*parts.CENTRAL) for entry in parts.pod_spec(part)["containers"])
    if any(container["name"] == "relay" for container in containers):
        ports.append(Port(NODES_PORT, "the nodes' connections to OVN", for_all_nodes=True))
    for webhook in (manifest for manifest in installation.select(*parts.WORKLOADS) if "webhook" in name_of(manifest)):
        for word in parts.command_line(webhook):
            if word.startswith("--port="):
                ports.append(Port(int(word.partition("=")[2]), "the webhook", for_all_nodes=False))
    return ports


async def closed_ports(cluster: Cluster, ports: list[Port]) -> list[str]:
    """Try each port from each of its clients. Return a sentence for each that is taken or closed."""
    pods = {pod["spec"]["nodeName"]: pod for pod in await traffic.probe_pods(cluster) if is_ready(pod)}
    servers = sorted({pod["spec"]["nodeName"] for pod in await databases.members(cluster)} & pods.keys())
    if not ports:
        return []
    addresses = {name_of(node): _internal_ip(node) for node in await cluster.items(NODE)}
    numbers = [str(port.number) for port in ports]
    listening: dict[str, Json] = {}
    problems = []
    try:
        for server in servers:
            answer = await cluster.run(pods[server], "python3", "-m", "ovnbridge.probe.ports", *numbers)
            listening[server] = json.loads(answer)
        for port in ports:
            if taken := [server for server in servers if port.number in listening[server]["taken"]]:
                problems.append(
                    f"Another program uses TCP {port.number} on {abridged(taken)}. Free it for {port.purpose}."
                )
            targets = [traffic.Target(server, addresses[server], port.number) for server in servers]
            clients = list(pods) if port.for_all_nodes else servers
            if closed := await traffic.unreached(cluster, clients, targets):
                problems.append(f"TCP {port.number} is closed {abridged(closed)}. Open it for {port.purpose}.")
    finally:
        for server, listener in listening.items():
            await cluster.run(pods[server], "sh", "-c", f"kill {int(listener['pid'])} || true")
    return problems


def _internal_ip(node: Json) -> str:
    return next(
        (entry["address"] for entry in node["status"].get("addresses", ()) if entry["type"] == "InternalIP"), ""
    )


async def rules_of_kube_ovn(cluster: Cluster) -> list[str]:
    """Return a warning if nodes admit tunnels only by the rule that Kube-OVN adds at each start."""

    async def relied_on(pod: Json) -> str:
        rules = (await cluster.run(pod, "sh", "-c", _INPUT_RULES)).decode()
        rule = _TUNNEL_RULE.search(rules)
        return rule[1] if rule and _DROPS_THE_REST.search(rules) else ""

    ports = await switches.on_each(filter(is_ready, await traffic.probe_pods(cluster)), relied_on)
    nodes_by_port: dict[str, list[str]] = {}
    for node, port in sorted(ports.items()):
        nodes_by_port.setdefault(port, []).append(node)
    return [
        f"Warning: INPUT on {abridged(nodes)} admits UDP {port} by a rule that Kube-OVN adds at each start, and"
        " ovnbridge does not. Open that port in the host's own firewall, or the tunnels end at the next boot."
        for port, nodes in nodes_by_port.items()
        if port
    ]
