"""Parses the annotation `ovn.kubernetes.io/bgp`, and warns on objects where it is invalid.

The speakers announce (`ovnbridge/bgp`), one on each of some nodes; the controller tells an object's owner, once.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, Final

from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Event, Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.model.crd.nat_gateway import IptablesEIP
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import Service
from ovnbridge.model.names import annotation
from ovnbridge.model.resource import IPTABLES_EIP, SERVICE, SUBNET

BGP: Final = annotation("bgp")
CLUSTER: Final = "cluster"
LOCAL: Final = "local"
POLICIES: Final = {"true": CLUSTER, CLUSTER: CLUSTER, LOCAL: LOCAL}
"""Of subnets and pods: announced by every speaker, or by that of the pod's node. All else can only be "true"."""


def misunderstood(kind: str, key: str, text: str) -> list[Event]:
    """The event about an annotation that nobody can follow; none about any other."""
    known = POLICIES if kind in ("Subnet", "Pod") else ("true",)
    if not text or text in known:
        return []
    message = f"annotation {BGP} is {text!r}, not {' or '.join(known)}: nothing of this object is announced"
    return [Event(kind, key, "Warning", "BgpPolicyInvalid", message)]


def _told(kind: type[Any]) -> Callable[[Reader, str], Iterator[Item]]:
    def unit(reader: Reader, key: str) -> Iterator[Item]:
        found = reader.get(kind, key)
        if found is not None:
            yield from misunderstood(kind.__name__, key, found.metadata.annotation(BGP))

    return unit


FEATURE: Final = Feature(
    name="announcement",
    kinds=(Kind(SUBNET, Subnet), Kind(SERVICE, Service), Kind(IPTABLES_EIP, IptablesEIP, optional=True)),
    units=tuple(
        Unit(f"bgp-{kind.__name__.lower()}", kind.__name__, _told(kind)) for kind in (Subnet, Service, IptablesEIP)
    ),
)
