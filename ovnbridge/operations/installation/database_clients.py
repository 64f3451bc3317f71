"""Finds the hosts that use OVN's ports, and that ovnbridge's nodes would not accept."""

from __future__ import annotations

import ipaddress
import struct
from collections.abc import Iterator, Mapping
from typing import Final

from ovnbridge.model import address
from ovnbridge.model.grants import DATABASE_HOSTS
from ovnbridge.model.names import annotation
from ovnbridge.node.compile.host_port_rights import DATABASE_PORTS
from ovnbridge.operations.installation import parts
from ovnbridge.operations.installation.cluster import Cluster, Json, annotations_of, is_running, name_of

_ESTABLISHED: Final = "01"


async def without_grant(cluster: Cluster, objects: Mapping[str, list[Json]], join_subnet: str) -> tuple[list[str], str]:
    """Return the addresses that are connected now, and the command that grants them. Pods have another grant."""
    clients: set[str] = set()
    for pod in filter(is_running, await parts.pods_of(cluster, *parts.CENTRAL, *parts.IC_SERVERS)):
        clients.update(_connected((await cluster.run(pod, "sh", "-c", "cat /proc/net/tcp*")).decode()))
    for node in objects["Node"]:
        clients -= {entry["address"] for entry in node.get("status", {}).get("addresses", ())}
    for pod in objects["Pod"]:
        if annotation("vlan_id") not in annotations_of(pod):
            clients -= {entry["ip"] for entry in pod.get("status", {}).get("podIPs", ())}
    granted: list[str] = []
    accepted = ["127.0.0.0/8", "::1/128"]
    for subnet in objects["Subnet"]:
        if name_of(subnet) == join_subnet:
            granted += address.prefixes(annotations_of(subnet).get(DATABASE_HOSTS, ""))
            accepted += [*granted, subnet["spec"]["cidrBlock"]]
    hosts = sorted(host for host in clients if not any(address.valid_and_contains(cidr, host) for cidr in accepted))
    return hosts, f"kubectl annotate --overwrite subnet {join_subnet} {DATABASE_HOSTS}={','.join([*granted, *hosts])}"


def _connected(table: str) -> Iterator[str]:
    """Yield the clients in /proc/net/tcp. The kernel prints an address as words in little-endian order."""
    for _, local, remote, state, *_rest in map(str.split, table.splitlines()):
        if state == _ESTABLISHED and int(local[-4:], 16) in DATABASE_PORTS:
            words = struct.iter_unpack("4s", bytes.fromhex(remote[:-5]))
            host = ipaddress.ip_address(b"".join(word[::-1] for (word,) in words))
            yield str(getattr(host, "ipv4_mapped", None) or host)
