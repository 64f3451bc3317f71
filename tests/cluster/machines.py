"""Virtual machines in a lab that simulates KubeVirt."""

from __future__ import annotations

import asyncio
import json
import socket
import uuid
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from ovnbridge_lab import Lab
from ovnbridge_lab.kubevirt.guest import NamespaceGuest
from ovnbridge_lab.kubevirt.machine import Machine

from ovnbridge.model.resource import VIRTUAL_MACHINE
from ovnbridge.node.linux import netns
from tests.support.manifests import ovn
from tests.support.waiting import until

MANAGED_TAP = {"binding": {"name": "managedtap"}}
BRIDGE = {"bridge": {}}
POD_NETWORK = {"pod": {}}


def multus(attachment: str, **more: Any) -> dict[str, Any]:
    return {"multus": {"networkName": attachment, **more}}


def definition(annotations=None, *, namespace="default", interface=BRIDGE, volumes=(), **networks) -> dict[str, Any]:
    """Return a VirtualMachine with a new name, and an interface for each of `networks` or in the pod network."""
    name, networks = f"vm-{uuid.uuid4().hex[:5]}", networks or {"x": POD_NETWORK}
    spec = {
        "domain": {"devices": {"interfaces": [{"name": network, **interface} for network in networks]}},
        "networks": [{"name": network, **source} for network, source in networks.items()],
        "volumes": list(volumes),
    }
    template = {"metadata": {"labels": {"machine": name}, "annotations": annotations or {}}, "spec": spec}
    return {"metadata": {"name": name, "namespace": namespace}, "spec": {"template": template}}


@asynccontextmanager
async def defined(lab: Lab, manifest: dict[str, Any], guest: Any = None) -> AsyncIterator[Machine]:
    """Create a VirtualMachine, and stop and delete it after the block."""
    machine = Machine(lab, await (await lab.client()).create(VIRTUAL_MACHINE, manifest), guest or NamespaceGuest())
    try:
        yield machine
    finally:
        await machine.stop()
        await lab.kubectl("-n", machine.namespace, "delete", "vm", machine.name)


@asynccontextmanager
async def running(
    lab: Lab, guest: Any = None, subnet: str = "machines", interface: dict[str, Any] = MANAGED_TAP
) -> AsyncIterator[Machine]:
    async with defined(lab, definition(ovn(logical_switch=subnet), interface=interface), guest) as machine:
        await machine.start("node1")
        yield machine


def attachment(name: str, namespace: str, cidr: str, **spec: Any) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return a NetworkAttachmentDefinition, and a Subnet for it."""
    provider = f"{name}.{namespace}.ovn"
    config = json.dumps({"cniVersion": "0.3.1", "type": "kube-ovn", "provider": provider})
    return (
        {
            "apiVersion": "k8s.cni.cncf.io/v1",
            "kind": "NetworkAttachmentDefinition",
            "metadata": {"name": name, "namespace": namespace},
            "spec": {"config": config},
        },
        subnet_named(name, cidrBlock=cidr, provider=provider, **spec),
    )


def subnet_named(name: str, **spec: Any) -> dict[str, Any]:
    return {"apiVersion": "kubeovn.io/v1", "kind": "Subnet", "metadata": {"name": name}, "spec": spec}


async def settled_on(lab: Lab, machine: Machine, node: str) -> None:
    """Wait until the port requests only this node, and the IP object names it."""
    name = f"{machine.name}.default"
    found = json.loads(await lab.kubectl("get", "node", node, "-o", "json"))
    chassis = found["metadata"]["annotations"]["ovn.kubernetes.io/chassis"]

    async def done() -> bool:
        options = (await lab.nbctl("lsp-get-options", name)).split()
        named = await lab.kubectl("get", "ip", name, "-o", "jsonpath={.spec.nodeName}")
        return (options, named) == ([f"requested-chassis={chassis}"], node)

    await until(done, f"{name} on {node}", timeout=60)


async def dhcpv6_offer(guest):
    """Return the answer to a Solicit (RFC 8415) with a client identifier, an IA_NA and a request for DNS servers."""
    solicit = "01 000001  0001 000a 0003 0001 020000000001  0003 000c 00000001 00000000 00000000  0006 0002 0017"
    with netns.entered(guest.netns):
        client = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        index = socket.if_nametoindex("eth0")
    with client:
        client.bind(("::", 546))
        client.sendto(bytes.fromhex(solicit), ("ff02::1:2", 547, 0, index))
        return await asyncio.wait_for(asyncio.get_running_loop().sock_recv(client, 1500), 20)
