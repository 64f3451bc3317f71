"""Manages all real nodes of a lab for the supervisor: their shared registry, their start-up, and cluster DNS."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from pathlib import Path

import yaml

from ovnbridge.model.resource import ENDPOINT_SLICE, NODE, Resource
from ovnbridge_lab.client import Client, Object
from ovnbridge_lab.cluster import RealCluster
from ovnbridge_lab.machine import CENTRAL, Holder, start_real_machine
from ovnbridge_lab.namespaces import Namespaces
from ovnbridge_lab.nodes.groups import NodeGroups, lab_groups, make_groups
from ovnbridge_lab.nodes.layout import Layout
from ovnbridge_lab.nodes.node import REGISTRY_PORT, RealNode, dns_address, find_node_binaries
from ovnbridge_lab.nodes.registry import Registry
from ovnbridge_lab.nodes.sandboxes import sandboxes
from ovnbridge_lab.options import LabOptions
from ovnbridge_lab.paths import LabPaths
from ovnbridge_lab.processes import Component, run, wait_ready

_READY_TIMEOUT = 120.0


class RealNodes:
    """The real nodes. Create this before the machines, and start it once the API server and node addresses exist."""

    def __init__(
        self, options: LabOptions, paths: LabPaths, namespaces: Namespaces, register: Callable[[Component], Component]
    ) -> None:
        self._options = options
        self._paths = paths
        self._namespaces = namespaces
        self._register = register
        self._binaries = find_node_binaries()
        self._registry = Registry((Layout(paths.images), Layout(self._binaries / "images")))
        tops = lab_groups(options.name)
        # Write the list first, so that the cgroups are removed however the lab stops.
        paths.groups.write_text("".join(f"{top}\n" for top in tops))
        self._groups: dict[str, NodeGroups] = make_groups(tops, options.node_names)
        self._holders: dict[str, Holder] = {}

    async def start_machine(self, name: str) -> Holder:
        disk = self._paths.disk / name
        disk.mkdir(parents=True)
        holder = await start_real_machine(name, self._paths.node(name), disk, self._groups[name])
        self._holders[name] = holder
        return holder

    async def start(self, cluster: RealCluster) -> None:
        """Start the registry, and the kubelet of every node."""
        await self._registry.start(self._namespaces, self._options.node_names, REGISTRY_PORT)
        await self._route()
        await asyncio.gather(
            *(self._node(number, name, cluster).start() for number, name in enumerate(self._options.node_names, 1))
        )

    def _node(self, number: int, name: str, cluster: RealCluster) -> RealNode:
        return RealNode(
            name=name,
            number=number,
            options=self._options,
            paths=self._paths,
            holder=self._holders[name],
            groups=self._groups[name],
            binaries=self._binaries,
            kubeconfig=cluster.node_kubeconfig(name),
            client_authority=cluster.authority,
            register=self._register,
        )

    async def _route(self) -> None:
        """Route the API server's traffic to pods and cluster IPs through node1, for proxies and webhooks.

        Its own machine is no node. Without these routes, a webhook with failurePolicy Ignore would admit everything.
        """
        central, first = self._options.central_addresses[0], self._options.node_addresses(1)[0]
        network = self._options.network
        for cidr in (*network.pods.split(","), *network.services.split(",")):
            if ":" not in cidr:
                await run("ip", "-netns", CENTRAL, "route", "replace", cidr, "via", first)
        # SNAT to node1's address makes the replies take the same path, also those of an endpoint on another node.
        chain = "type nat hook postrouting priority srcnat; policy accept;"
        rule = f"ip saddr {central} masquerade"
        table = f"table ip lab {{\nchain postrouting {{\n{chain}\n{rule}\n}}\n}}\n"
        await run(*self._holders["node1"].enter("nft", "-f", "-"), stdin=table)

    async def wait(self, client: Client) -> None:
        """Wait until the nodes are registered and, with OVN, Ready. Then label the first as the master."""
        await wait_ready(lambda: self._missing_nodes(client), _READY_TIMEOUT, self._paths.logs)
        labels = {"node-role.kubernetes.io/control-plane": "", "kube-ovn/role": "master"}
        await client.patch(NODE, "", "node1", {"metadata": {"labels": labels}})

    async def _missing_nodes(self, client: Client) -> set[str]:
        nodes = (await client.list(NODE)).get("items") or ()
        ready = {node["metadata"]["name"] for node in nodes if self._options.ovn == "none" or _ready(node)}
        return set(self._options.node_names) - ready

    async def create_dns(self, client: Client) -> None:
        """Create CoreDNS. It starts once the pod network works."""
        text = (Path(__file__).parent / "dns.yaml").read_text().replace("DNS_ADDRESS", dns_address(self._options))
        for value in yaml.safe_load_all(text):
            await _create(client, value)

    async def wait_dns(self, client: Client) -> None:
        """Wait until the Service kube-dns has a ready endpoint, so that the first pod can resolve names."""

        async def missing() -> list[str]:
            found = await client.list(ENDPOINT_SLICE, "kube-system", labelSelector="k8s-app=kube-dns")
            ready = any(end["conditions"]["ready"] for part in found["items"] for end in part.get("endpoints") or ())
            return [] if ready else ["CoreDNS"]

        await wait_ready(missing, _READY_TIMEOUT, self._paths.logs)

    def sandboxes(self, pods: Iterable[Object]) -> dict[str, dict[str, object]]:
        by_node: dict[str, list[Object]] = {name: [] for name in self._holders}
        for pod in pods:
            by_node.get(pod["spec"].get("nodeName", ""), []).append(pod)
        found: dict[str, dict[str, object]] = {}
        for name, own in by_node.items():
            found |= sandboxes(name, Path(f"/proc/{self._holders[name].pid}/root"), own)
        return found


def _ready(node: Object) -> bool:
    conditions = (node.get("status") or {}).get("conditions") or ()
    return any(found["type"] == "Ready" and found["status"] == "True" for found in conditions)


async def _create(client: Client, value: Object) -> None:
    group, _, version = value["apiVersion"].rpartition("/")
    kind = value["kind"]
    resource = Resource(group, version, f"{kind.lower()}s", kind, "namespace" in value["metadata"])
    await client.create_once(resource, value)
