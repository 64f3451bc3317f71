"""Emits a warning on objects with an invalid `ovn.kubernetes.io/bgp` annotation.

The speakers (`ovnbridge/bgp`) act on the annotation. The controller reports errors, so that there is one event instead
of one per speaker.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, Final

from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Event, Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.former import former_names
from ovnbridge.model.crd.nat_gateway import IptablesEIP
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import Service
from ovnbridge.model.names import annotation
from ovnbridge.model.resource import IPTABLES_EIP, SERVICE, SUBNET

BGP: Final = annotation("bgp")
CLUSTER: Final = "cluster"
LOCAL: Final = "local"
POLICIES: Final = {"true": CLUSTER, CLUSTER: CLUSTER, LOCAL: LOCAL}
"""Values for subnets and pods: announce from every speaker, or only from the pod's node. Other kinds take "true"."""


def invalid_bgp_events(kind: str, key: str, text: str) -> list[Event]:
    """Return a warning event if `text` is not a valid `bgp` annotation for this kind."""
    known = POLICIES if kind in ("Subnet", "Pod") else ("true",)
    if not text or text in known:
        return []
    message = f"annotation {BGP} is {text!r}, not {' or '.join(known)}: the object's addresses are not announced"
    return [Event(kind, key, "Warning", "BgpPolicyInvalid", message)]


def _unit_for(kind: type[Any]) -> Callable[[Reader, str], Iterator[Item]]:
    def unit(reader: Reader, key: str) -> Iterator[Item]:
        resource = reader.get(kind, key)
        if resource is not None:
            yield from invalid_bgp_events(kind.__name__, key, resource.metadata.annotation(BGP))

    return unit


FEATURE: Final = Feature(
    name="announcement",
    kinds=(Kind(SUBNET, Subnet), Kind(SERVICE, Service), Kind(IPTABLES_EIP, IptablesEIP, optional=True)),
    units=tuple(
        Unit(f"bgp-{kind.__name__.lower()}", kind.__name__, _unit_for(kind)) for kind in (Subnet, Service, IptablesEIP)
    ),
)


former_names(__name__, misunderstood="invalid_bgp_events")
