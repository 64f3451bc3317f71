"""Multus's data: the definition of a network, and the annotation that lists the networks of a pod."""

from __future__ import annotations

from typing import Final

import msgspec

from ovnbridge.model.kube import Struct
from ovnbridge.model.meta import ObjectMeta

NETWORK_STATUS: Final = "k8s.v1.cni.cncf.io/network-status"


class NetworkAttachmentSpec(Struct, frozen=True, kw_only=True):
    """`spec` of a NetworkAttachmentDefinition; `config` is a CNI configuration in JSON."""

    config: str = ""


class NetworkAttachmentDefinition(Struct, frozen=True, kw_only=True):
    """The definition of a secondary pod network."""

    metadata: ObjectMeta
    spec: NetworkAttachmentSpec = NetworkAttachmentSpec()


class _Attached(msgspec.Struct):
    name: str = ""
    interface: str = ""


def attached_interfaces(pod: ObjectMeta) -> dict[str, str] | None:
    """Return the first interface of each attachment, by `namespace/name`, or None without a valid annotation."""
    try:
        networks = msgspec.json.decode(pod.annotation(NETWORK_STATUS), type=list[_Attached])
    except (msgspec.DecodeError, RecursionError, UnicodeError):
        return None
    return {network.name: network.interface for network in reversed(networks)}
