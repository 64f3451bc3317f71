"""The NB rows of a floating IP, of SNAT and of a forwarded port."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import msgspec

from ovnbridge.compile import rows
from ovnbridge.compile.indexes import SLICES_BY_SERVICE
from ovnbridge.compile.nat import uplinks
from ovnbridge.compile.nat.targets import Target
from ovnbridge.compile.nat.uplinks import Uplink
from ovnbridge.compile.services.permissions import permitted_slice
from ovnbridge.compile.services.placement import vpc_of_service
from ovnbridge.compile.vpcs.load_balancers import EIPS, EIPS_OF_SERVICES, HAIRPIN_SOURCES, eip_balancers
from ovnbridge.engine.items import Item, Member, Row
from ovnbridge.engine.reader import Reader
from ovnbridge.engine.world import Index
from ovnbridge.model import address
from ovnbridge.model.crd.loadbalancer import SwitchLBRule
from ovnbridge.model.kube import Service, ServicePort
from ovnbridge.model.ovn import Ref
from ovnbridge.model.service import Backend, chosen, cluster_addresses, slice_ports

DNAT_MARK: Final = "ovn-dnat-vpc"
"""External ID of an OvnDnatRule's load balancer: the VPC whose router has it."""
ANNOUNCED_BY: Final = "announced-by"
"""External ID of a distributed IPv6 floating IP: its node and its subnet, for `residents.py`."""
_SWITCH_RULES: Final = "switch-lb-rule-by-vip"
_CLUSTER_IPS: Final = "service-by-cluster-ip"


class Translation(msgspec.Struct, frozen=True):
    """One external and one internal address of the same family. `link` is None while the VPC has no external port."""

    external: str
    internal: str
    target: Target
    link: Uplink | None


class Forward(msgspec.Struct, frozen=True):
    """The protocol and ports of an OvnDnatRule."""

    protocol: str
    external: int
    internal: int


def floating_row(one: Translation, *, distributed: bool, stateless: bool) -> Row:
    """Build a floating IP. With `external_mac`, the pod's node translates. Without it, the gateway node does."""
    target = one.target
    return rows.nat(
        target.vpc,
        "dnat_and_snat",
        one.external,
        one.internal,
        _announcer(one) if distributed else None,
        logical_port=(target.port or None) if distributed or not target.mac else None,
        external_mac=target.mac if distributed else None,
        options={"stateless": str(stateless).lower()},
        gateway_port=_gateway_port(one.link),
    )


def _announcer(translation: Translation) -> dict[str, str]:
    link = translation.link
    if link is None or not link.on_link or address.host_family(translation.external) != 6:
        return {}
    return {ANNOUNCED_BY: f"{translation.target.node} {link.subnet}"}


def snat_row(one: Translation) -> Row:
    """Build the SNAT of an address or CIDR."""
    return rows.nat(one.target.vpc, "snat", one.external, one.internal, gateway_port=_gateway_port(one.link))


def _gateway_port(link: Uplink | None) -> Ref | None:
    """Name the router port only where ovn-northd cannot infer it from the external address."""
    if link is None or not link.exists or (link.ports <= 1 and not link.has_fabric_port) or link.on_link:
        return None
    return Ref("Logical_Router_Port", link.port)


def egress(reader: Reader, one: Translation) -> Iterator[Item]:
    """Yield the policies for the source of a floating IP or SNAT."""
    if one.link is not None:
        level = uplinks.RANGE if "/" in one.internal else uplinks.HOST
        yield from uplinks.egress(reader, one.link, one.internal, level)


def hairpin(
    reader: Reader, one: Translation, protocol: str, vip: str, backends: str, purpose: str = EIPS
) -> Iterator[Item]:
    """Yield the entry with which the VPC's switches translate connections from inside the VPC.

    The router cannot do that for a client in the backend's subnet, because the reply does not cross the router.
    """
    if not backends:
        return
    for balancer in eip_balancers(reader, one.target.vpc):
        if (balancer.purpose, balancer.protocol) == (purpose, protocol):
            yield Member("Load_Balancer", balancer.name, "vips", vip, entry=backends)


def forwarded(reader: Reader, name: str, translations: list[Translation], ports: Forward) -> Iterator[Item]:
    """Yield the load balancer of an OvnDnatRule, which has the rule's name and serves both families."""
    vpc = translations[0].target.vpc
    vips = {}
    for translation in translations:
        served = served_port(reader, translation, ports)
        vip = str(Backend(translation.external, ports.external))
        backends = _backends(reader, translation, ports, served)
        vips[vip] = ",".join(map(str, backends))
        drains = ports.protocol == "tcp" and served is not None
        purpose = EIPS_OF_SERVICES if drains else EIPS
        yield from hairpin(reader, translation, ports.protocol, vip, vips[vip], purpose)
        if translation.link is not None:
            for backend in backends:
                replies = f" && {ports.protocol}.src == {backend.port}"
                yield from uplinks.egress(reader, translation.link, backend.address, uplinks.PORT, replies)
    # ovn-controller has one hairpin flow for a VIP, so the source must be the same as in the switches' load balancer.
    values = {"hairpin_snat_ip": " ".join(HAIRPIN_SOURCES)}
    if ports.protocol == "udp":
        values["ct_flush"] = "true"
    yield rows.load_balancer(name, ports.protocol, values, {DNAT_MARK: vpc}, complete=False, vips=vips)
    yield Member("Logical_Router", vpc, "load_balancer", Ref("Load_Balancer", name))


def services_with_cluster_ip(reader: Reader, host: str) -> list[str]:
    """Return the keys of the Services that have a cluster IP."""
    return reader.by(_CLUSTER_IPS, host)


def served_port(reader: Reader, one: Translation, ports: Forward) -> tuple[str, ServicePort] | None:
    """Return the key and port of the VPC's Service or SwitchLBRule that has the internal address and port."""
    keys = services_with_cluster_ip(reader, one.internal)
    for name in reader.by(_SWITCH_RULES, one.internal):
        rule = reader.get(SwitchLBRule, name)
        if rule is not None:
            keys.append(f"{rule.spec.namespace or 'default'}/slr-{name}")
    for key in keys:
        service = reader.get(Service, key)
        if service is None or vpc_of_service(reader, key) != one.target.vpc:
            continue
        for port in service.spec.ports or ():
            if (port.protocol.lower(), port.port) == (ports.protocol, ports.internal):
                return key, port
    return None


def _backends(
    reader: Reader, translation: Translation, ports: Forward, served: tuple[str, ServicePort] | None
) -> list[Backend]:
    """Return the internal address, or the endpoints if a Service or SwitchLBRule has that address and port.

    A switch does not load-balance the packets that come from its router.
    """
    if served is None:
        return [Backend(translation.internal, ports.internal)]
    key, port = served
    entries = []
    for name in reader.by(SLICES_BY_SERVICE, key):
        endpoints = permitted_slice(reader, name)
        if endpoints is not None:
            entries += list(slice_ports(endpoints))
    return sorted(chosen(entries, address.host_family(translation.internal) or 4, port.name, port.protocol))


INDEXES: Final = (
    Index(_CLUSTER_IPS, "Service", lambda service: {address.shortest(host) for host in cluster_addresses(service)}),
    Index(
        _SWITCH_RULES, "SwitchLBRule", lambda rule: {address.shortest(vip.strip()) for vip in rule.spec.vip.split(",")}
    ),
)
