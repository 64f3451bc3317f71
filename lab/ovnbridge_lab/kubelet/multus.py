"""A stand-in for Multus: finds the secondary networks of a pod, and creates macvlan interfaces.

`examples/multus-lab-crd.yaml` turns it on, with a label on the NetworkAttachmentDefinition CRD.
"""

from __future__ import annotations

from typing import Final

import msgspec

from ovnbridge.compile.workloads.networks import DEFAULT_NETWORK, NETWORKS, elements
from ovnbridge.model.resource import CUSTOM_RESOURCE_DEFINITION, NETWORK_ATTACHMENT_DEFINITION
from ovnbridge_lab.client import ApiError, Client, Object
from ovnbridge_lab.processes import run

LABEL: Final = "lab.ovnbridge.io/multus"
_DEFINITION: Final = "network-attachment-definitions.k8s.cni.cncf.io"


async def attachments(client: Client, pod: Object) -> dict[str, Object]:
    """Return the CNI configuration of each interface that an annotation requests. Raises ApiError and ValueError."""
    annotations, namespace = pod["metadata"].get("annotations") or {}, pod["metadata"]["namespace"]
    default, secondary = annotations.get(DEFAULT_NETWORK, ""), annotations.get(NETWORKS, "")
    if not (default or secondary) or not await _installed(client):
        return {}
    requested = dict(zip(("eth0",), elements(default, namespace, DEFAULT_NETWORK)))
    for number, element in enumerate(elements(secondary, namespace), 1):
        requested[element.interface or f"net{number}"] = element
    found = {}
    for interface, element in requested.items():
        definition = await client.get(NETWORK_ATTACHMENT_DEFINITION, element.namespace, element.name)
        found[interface] = {"name": element.name, **msgspec.json.decode(definition["spec"]["config"])}
    return found


async def _installed(client: Client) -> bool:
    try:
        definition = await client.get(CUSTOM_RESOURCE_DEFINITION, "", _DEFINITION)
    except ApiError as error:
        if error.not_found:
            return False
        raise
    return LABEL in (definition["metadata"].get("labels") or {})


async def macvlan(node: str, netns: str, interface: str, master: str, result: Object) -> None:
    """Do what the macvlan plug-in does with the result of its IPAM plug-in. Raises LabError."""
    link = ("link", "add", "link", master, "name", interface, "netns", netns, "type", "macvlan", "mode", "bridge")
    await run("ip", "-netns", node, "-batch", "-", stdin=f"link set {master} up\n{' '.join(link)}\n")
    lines = [f"addr add {entry['address']} dev {interface} nodad" for entry in result.get("ips") or ()]
    lines.append(f"link set {interface} up")
    for route in result.get("routes") or ():
        lines.append(f"route replace {route['dst']}{' via ' + route['gw'] if route.get('gw') else ''} dev {interface}")
    await run("ip", "-netns", netns, "-batch", "-", stdin="\n".join(lines) + "\n")
