"""Holds connections on each path to and from a machine while it migrates, and counts what becomes of them."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Final, NamedTuple

import yaml

from ovnbridge.model.resource import NAMESPACE, NODE, POD, SERVICE, VIRTUAL_MACHINE
from ovnbridge_lab.client import Object
from ovnbridge_lab.kubevirt import objects
from ovnbridge_lab.kubevirt.guest import NamespaceGuest
from ovnbridge_lab.kubevirt.held import PORT, Connection, Connections, Result, Use
from ovnbridge_lab.kubevirt.launcher import host_netns, started
from ovnbridge_lab.kubevirt.machine import Machine
from ovnbridge_lab.lab import Lab

NAMESPACES: Final = {"default VPC": "plain-machines", "tenant network": "tenant-machines"}
_CLIENTS: Final = {"a pod of the default VPC": "other", "another tenant": "importer", "the platform": "platform"}
"""The namespaces that have a pod on each node."""
_OUTSIDE: Final = ("203.0.113.10", "2001:db8:113::10")
_CLUSTER: Final = """
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: balancers, annotations: {ovnbridge.io/namespaces: "*"}}
spec: {provider: balancers.pool, cidrBlock: "%(balancers)s", excludeIps: %(excluded)s}
---
apiVersion: ovnbridge.io/v1alpha1
kind: NetworkClass
metadata: {name: held}
spec:
  namespaceSelector: {}
  pools: %(pools)s
  egressModes: [Node]
  platform: {pods: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: platform}}}]}
"""
_NETWORK: Final = """
apiVersion: ovnbridge.io/v1alpha1
kind: TenantNetwork
metadata: {name: main, namespace: %s}
spec: {className: held, egress: Node, subnets: [{name: apps, primary: true}], imports: %s}
"""


class Path(NamedTuple):
    """`netns` is the client's. `uses_source` means that one end sees an address of the node that the guest leaves."""

    name: str
    netns: str
    address: tuple[str, int]
    uses_source: bool = False


@dataclass
class Tally:
    """The results of one path. `silence` is the longest beyond the guest's pause, in seconds."""

    uses_source: bool
    results: Counter[Result] = field(default_factory=Counter)
    silence: float = 0.0
    not_survived: list[str] = field(default_factory=list)


async def prepare(lab: Lab) -> None:
    """Create the networks, and the pods that are clients."""
    families = len(await _node_addresses(lab, lab.node_names[0]))
    pools = [{"cidr": "10.128.0.0/12"}, {"cidr": "fd00:10:128::/96", "defaultPrefixLength": 112}]
    excluded = ["172.30.0.1..172.30.0.199", "fd00:172:30::1..fd00:172:30::1ff"]
    balancers = ",".join(["172.30.0.0/24", "fd00:172:30::/112"][:families])
    for name in (*NAMESPACES.values(), *_CLIENTS.values()):
        await (await lab.client()).create(NAMESPACE, {"metadata": {"name": name}})
    values = {"pools": pools[:families], "excluded": excluded[:families], "balancers": balancers}
    await lab.kubectl("apply", "-f", "-", input=_CLUSTER % values)
    await lab.kubectl("wait", "--for=condition=Ready", "networkclass/held")
    imports = [f"{space}/{name}" for space in NAMESPACES.values() for name in ("cluster", "headless")]
    for space, imported in ((NAMESPACES["tenant network"], []), ("importer", imports)):
        await lab.kubectl("apply", "-f", "-", input=_NETWORK % (space, imported))
        await lab.kubectl("wait", "--for=condition=Ready", "-n", space, "tenantnetwork/main")
    for space in NAMESPACES.values():
        services = [_service(space, "headless", {}, clusterIP="None")]
        pool = {"ovn.kubernetes.io/service_external_ip_from_subnet": "balancers"}
        for policy in ("Cluster", "Local"):
            services.append(_service(space, policy.lower(), pool, type="LoadBalancer", externalTrafficPolicy=policy))
        await lab.kubectl("apply", "-f", "-", input=yaml.safe_dump_all(services))
    container = {"name": "client", "image": objects.IMAGE, "command": ["sleep", "86400"]}
    for space in _CLIENTS.values():
        for node in lab.node_names:
            spec = {"nodeName": node, "containers": [container]}
            await (await lab.client()).create(POD, {"metadata": {"name": node, "namespace": space}, "spec": spec})


def _service(namespace: str, name: str, notes: dict[str, str], **fields: str) -> Object:
    spec = {
        **fields,
        "ipFamilyPolicy": "PreferDualStack",
        "selector": {"app": "held"},
        "ports": [{"name": one.lower(), "protocol": one, "port": PORT} for one in ("TCP", "UDP")],
    }
    metadata = {"name": name, "namespace": namespace, "annotations": notes | {"ovnbridge.io/namespaces": "*"}}
    return {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}


async def _node_addresses(lab: Lab, name: str) -> list[str]:
    node = await (await lab.client()).get(NODE, "", name)
    return [entry["address"] for entry in node["status"]["addresses"] if entry["type"] == "InternalIP"]


@asynccontextmanager
async def machine_in(lab: Lab, namespace: str) -> AsyncIterator[Machine]:
    """Run the backend of a namespace's Services on the first node."""
    manifest = objects.bridged_machine(namespace, "held", {"app": "held"})
    guest = NamespaceGuest()
    machine = Machine(lab, await (await lab.client()).create(VIRTUAL_MACHINE, manifest), guest)
    try:
        await machine.start(lab.node_names[0])
        columns = (machine.launcher.annotation(name).split(",")[1:] for name in ("ip_address", "cidr", "gateway"))
        for host, cidr, router in zip(*columns, strict=True):  # The guest has no client for DHCPv6.
            await guest.run("ip", "address", "add", f"{host}/{cidr.partition('/')[2]}", "dev", "eth0", "nodad")
            await guest.run("ip", "route", "add", "default", "via", router, "metric", "1")
        yield machine
    finally:
        await machine.stop()
        await lab.kubectl("-n", namespace, "delete", "vm", machine.name)


async def migrate_with_connections(
    lab: Lab,
    machine: Machine,
    migrations: int,
    observer: Callable[[str], Awaitable[None]] | None = None,
    *,
    is_light: bool = False,
) -> dict[str, Tally]:
    """Migrate a machine from node to node. A connection that survives is held through all later migrations too.

    `is_light` holds only the busy UDP flows over IPv4, so that the traffic leaves the host's processors to the nodes.
    """
    is_wanted = _is_light if is_light else _is_worth_holding
    assert isinstance(machine.guest, NamespaceGuest)
    tallies: dict[str, Tally] = {}
    older: list[tuple[Path, Connection]] = []
    async with Connections() as connections:
        connections.listen(machine.guest.netns)
        connections.listen(await host_netns(lab, "outside"))
        for _ in range(migrations):
            source = machine.launcher.node
            target = lab.node_names[(lab.node_names.index(source) + 1) % len(lab.node_names)]
            held = [pair async for pair in _opened(connections, lab, machine, target, is_wanted)]
            for _, connection in held:
                connection.start()
            pause = await machine.migrate(target, observer) or 0.0
            held += older
            results = await asyncio.gather(*(connection.result() for _, connection in held))
            older = []
            for (path, connection), result in zip(held, results, strict=True):
                tally = tallies.setdefault(path.name, Tally(path.uses_source))
                tally.results[result] += 1
                if result is not Result.SURVIVED:
                    tally.not_survived.append(f"{path.address[0]}, {connection.use.value}: {result.value}")
                    continue
                tally.silence = max(tally.silence, connection.silence - pause)
                if not connection.use.is_udp:  # Conntrack forgets an idle one.
                    older.append((path, connection))
    return tallies


async def _opened(
    connections: Connections, lab: Lab, machine: Machine, target: str, is_wanted: Callable[[Path, Use], bool]
) -> AsyncIterator[tuple[Path, Connection]]:
    tcp, udp = [await _paths(lab, machine, target, protocol) for protocol in ("TCP", "UDP")]
    for use in Use:
        for path in udp if use.is_udp else tcp:
            if is_wanted(path, use):
                yield path, await connections.open(path.netns, path.address, use)


def _is_worth_holding(path: Path, use: Use) -> bool:
    """Nothing tells a UDP socket of its end. A download that survives shows no more than `SERVER_FIRST`."""
    return not use.is_udp if path.uses_source else use is not Use.DOWNLOAD


def _is_light(path: Path, use: Use) -> bool:
    return use is Use.BUSY_DATAGRAMS and not path.uses_source and ":" not in path.address[0]


async def _paths(lab: Lab, machine: Machine, target: str, protocol: str) -> list[Path]:
    assert isinstance(machine.guest, NamespaceGuest)
    api = await lab.client()
    outside = await host_netns(lab, "outside")
    roles = dict.fromkeys(lab.node_names, "a third node") | {
        machine.launcher.node: "the source",
        target: "the target",
    }
    cluster, local = [await _balancer(lab, machine.namespace, name) for name in ("cluster", "local")]
    own = machine.launcher.annotation("ip_address").split(",")
    paths = [Path("the guest's egress", machine.guest.netns, (host, PORT), True) for host in _OUTSIDE[: len(own)]]
    for service in (cluster, local):
        name = f"LoadBalancer with {service['spec']['externalTrafficPolicy']}"
        paths += (Path(name, outside, (entry["ip"], PORT)) for entry in service["status"]["loadBalancer"]["ingress"])
    for node, role in roles.items():
        hosts = await _node_addresses(lab, node)
        paths += _node_ports(f"node port of {role}", outside, hosts, cluster, protocol)
        if node == machine.launcher.node:
            of_source = _node_ports("the same with Local", outside, hosts, local, protocol)
            paths += (path._replace(uses_source=True) for path in of_source)
        for client, space in _CLIENTS.items():
            pod = (await started(lab, await api.get(POD, space, node))).netns
            paths += (Path(f"cluster IP, from {client}", pod, (host, PORT)) for host in cluster["spec"]["clusterIPs"])
            if space == "other" and machine.namespace == NAMESPACES["tenant network"]:
                continue  # The default VPC has no route there.
            paths += (Path(f"the machine's address, from {client}", pod, (host, PORT)) for host in own)
    return paths


def _node_ports(name: str, netns: str, hosts: list[str], service: Object, protocol: str) -> Iterator[Path]:
    (number,) = (port["nodePort"] for port in service["spec"]["ports"] if port["protocol"] == protocol)
    return (Path(name, netns, (host, number)) for host in hosts)


async def _balancer(lab: Lab, namespace: str, name: str) -> Object:
    await lab.kubectl("wait", "-n", namespace, f"service/{name}", "--for=jsonpath={.status.loadBalancer.ingress[0].ip}")
    return await (await lab.client()).get(SERVICE, namespace, name)
