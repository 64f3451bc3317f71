"""Reads the annotation in which Multus lists the networks of a pod."""

from __future__ import annotations

from typing import Final

import msgspec

from ovnbridge.model.meta import ObjectMeta

NETWORK_STATUS: Final = "k8s.v1.cni.cncf.io/network-status"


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
