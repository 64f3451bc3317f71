"""What the address ledger (the IP objects) says of a pod's interface.

Annotations alone are the word of whoever wrote them.

Asked by `cni/decision` once for each interface that is to be made; a pod of this node costs one GET, which is also how
`reporter` learns that a lease names another node. Watching the IP objects would cost each node what all nodes do.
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
    """What is needed of `kube.connection.Connection`."""

    async def get(self, resource: Resource, namespace: str, name: str) -> dict[str, Any]:
        """One object."""


class Ledger:
    """Confirms what a pod's annotations say."""

    def __init__(self, api: Api, *, failures: tuple[type[Exception], ...]) -> None:
        """`failures`: what the API raises."""
        self._api = api
        self._failures: tuple[type[Exception], ...] = (*failures, TimeoutError)
        self._known: dict[str, tuple[str, IP]] = {}  # port → uid of the pod, and the lease that it started with

    async def pod_may_run(self, key: str, node: str) -> bool:
        """Read a pod (`namespace/name`) past the cache. False only if it is gone or belongs to another node."""
        namespace, _, name = key.partition("/")
        try:
            pod = await self._api.get(POD, namespace, name)
        except self._failures as error:
            return getattr(error, "status", 0) not in (400, 404)
        return bool(pod.get("spec", {}).get("nodeName") == node)

    async def confirm(self, attachment: Attachment) -> IP | str:
        """The lease of a pod's interface, or why the ledger does not confirm what the pod's annotations say.

        A pod that has started here with it may start again while the API server is away, after a crash of its sandbox.
        """
        name, uid = attachment.port, attachment.pod_uid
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
    """Where a pod's annotations say something else than its lease, or ""."""
    spec, name = lease.spec, lease.metadata.name
    if lease.metadata.deleting:
        return f"IP object {name} is being deleted"
    said: Mapping[str, tuple[object, object]] = {
        "pod": (f"{attachment.namespace}/{attachment.owner}", f"{spec.namespace}/{spec.pod_name}"),
        # Only networks of OVN have their subnet in the annotations.
        "subnet": (attachment.subnet if attachment.ovn else spec.subnet, spec.subnet),
        "addresses": (_values(attachment.ips), _values((spec.v4_ip_address, spec.v6_ip_address))),
        # Whose addresses alone are managed here has no MAC in the ledger.
        "MAC": (attachment.mac if spec.mac_address else "", spec.mac_address.lower()),
    }
    wrong = [field for field, (annotated, leased) in said.items() if annotated != leased]
    return f"{' and '.join(wrong)} in the pod's annotations differ from IP object {name}" if wrong else ""


def _values(texts: tuple[str, ...]) -> set[object]:
    """Addresses, however they are written; what is none is itself."""
    found: set[object] = set()
    for text in filter(None, texts):
        try:
            found.add(ipaddress.ip_address(text))
        except ValueError:
            found.add(text)
    return found
