"""Verifies a pod's annotations against its IP object, which only the controller can create.

Any user who may create or edit a pod can set its annotations, so they are not trusted alone. `cni/decision` reads the
IP object with one GET for each new interface. That read also shows whether the object names another node. A watch would
instead send every node the changes of all nodes.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Mapping
from typing import Any, Final, Protocol

import msgspec

from ovnbridge.model.crd.address import IP
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.resource import IP as IPS
from ovnbridge.model.resource import POD, Resource
from ovnbridge.node.cni.attachment import Attachment

_REMEMBERED: Final = 1000


class Api(Protocol):
    """The part of `kube.connection.Connection` that this module uses."""

    async def get(self, resource: Resource, namespace: str, name: str) -> dict[str, Any]:
        """Read one object."""


class Ledger:
    """Reads IP objects (the ledger) to verify pod annotations."""

    def __init__(self, api: Api, *, failures: tuple[type[Exception], ...]) -> None:
        """`failures` lists the exception types that `api` raises."""
        self._api = api
        self._failures: tuple[type[Exception], ...] = (*failures, TimeoutError)
        self._known: dict[str, tuple[str, IP]] = {}  # port → pod UID and the IP object last verified

    async def pod_may_run(self, key: str, node: str) -> bool:
        """Read a pod (`namespace/name`) from the API server. Return False only if it is gone or on another node."""
        namespace, _, name = key.partition("/")
        try:
            pod = await self._api.get(POD, namespace, name)
        except self._failures as error:
            return getattr(error, "status", 0) not in (400, 404)
        return bool(pod.get("spec", {}).get("nodeName") == node)

    async def confirm(self, attachment: Attachment) -> IP | str:
        """Return the interface's IP object, or the reason why it does not confirm the annotations.

        While the API server is unreachable, the last verified object of the same pod is used. A crashed sandbox can
        therefore restart during an outage.
        """
        name = attachment.port
        uid = attachment.pod_uid
        try:
            lease = convert(await self._api.get(IPS, "", name), IP)
        except self._failures as error:
            known, before = self._known.get(name, ("", None))
            if before is None or known != uid or not getattr(error, "unreachable", False):
                return f"IP object {name}: {error}"
            lease = before
        except msgspec.ValidationError as error:
            return f"IP object {name} cannot be read: {error}"
        if problem := contradiction(attachment, lease):
            return problem
        self._known.pop(name, None)
        self._known[name] = (uid, lease)
        if len(self._known) > _REMEMBERED:
            del self._known[next(iter(self._known))]
        return lease


def contradiction(attachment: Attachment, lease: IP) -> str:
    """Return how the pod's annotations differ from its IP object, or "" if they agree."""
    spec = lease.spec
    name = lease.metadata.name
    if lease.metadata.deleting:
        return f"IP object {name} is being deleted"
    if spec.pod_type == "VirtualMachine" and not attachment.of_machine:
        return f"IP object {name} belongs to a virtual machine"
    compared: Mapping[str, tuple[object, object]] = {
        "pod": (f"{attachment.namespace}/{attachment.owner}", f"{spec.namespace}/{spec.pod_name}"),
        # Only OVN networks have the subnet in the annotations.
        "subnet": (attachment.subnet if attachment.ovn else spec.subnet, spec.subnet),
        "addresses": (_parsed(attachment.ips), _parsed((spec.v4_ip_address, spec.v6_ip_address))),
        # IPAM-only networks have no MAC address in their IP object.
        "MAC": (attachment.mac if spec.mac_address else "", spec.mac_address.lower()),
    }
    wrong = [field for field, (annotated, leased) in compared.items() if annotated != leased]
    if not wrong:
        return ""
    return f"{' and '.join(wrong)} in the pod's annotations differ from IP object {name}"


def _parsed(texts: tuple[str, ...]) -> set[object]:
    """Parse addresses so that their notation does not matter. Invalid ones stay strings."""
    values: set[object] = set()
    for text in filter(None, texts):
        try:
            values.add(ipaddress.ip_address(text))
        except ValueError:
            values.add(text)
    return values
