"""Finds the object that has an address, for the webhook's conflict checks."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from ovnbridge.compile.lease import eip_lease, ip_object
from ovnbridge.compile.subnets.view import SubnetView
from ovnbridge.engine.admission import CONFLICT, Denial
from ovnbridge.engine.reader import Reader
from ovnbridge.engine.world import Index
from ovnbridge.model import address
from ovnbridge.model.crd.address import IP, Vip
from ovnbridge.model.crd.ovn_nat import OvnEip


def _canonical_hosts(*addresses: str) -> Iterator[str]:
    for text in addresses:
        if address.host_family(text) is not None:
            yield address.canonical(text)


def _by_lease(ip: IP) -> Iterable[str]:
    if ip.metadata.deleting:
        return ()
    hosts = _canonical_hosts(ip.spec.v4_ip_address, ip.spec.v6_ip_address)
    return [f"{ip.spec.subnet} {host}" for host in hosts]


def _by_vip(vip: Vip) -> Iterable[str]:
    if vip.metadata.deleting:
        return ()
    hosts = set(_canonical_hosts(vip.spec.v4_ip, vip.spec.v6_ip, vip.status.v4_ip, vip.status.v6_ip))
    return [f"{vip.spec.subnet} {host}" for host in sorted(hosts)]


def _by_eip(eip: OvnEip) -> Iterable[str]:
    lease = eip_lease(eip)
    if lease is None or eip.metadata.deleting:
        return ()
    return [f"{lease.subnet} {host}" for host in _canonical_hosts(lease.v4, lease.v6)]


INDEXES = (
    Index("admission-lease", "IP", _by_lease),
    Index("admission-vip", "Vip", _by_vip),
    Index("admission-eip", "OvnEip", _by_eip),
)


def holder(reader: Reader, subnet: str, text: str, *, own: Iterable[str] = ()) -> str:
    """Return `ip NAME`, `vip NAME` or `eip NAME` for the holder of an address, or "". Those in `own` are ignored."""
    entry = f"{subnet} {address.canonical(text)}"
    for kind, index in (("ip", "admission-lease"), ("vip", "admission-vip"), ("eip", "admission-eip")):
        for name in reader.by(index, entry):
            if f"{kind} {name}" not in own:
                return f"{kind} {name}"
    return ""


def leases_with(reader: Reader, subnet: str, text: str) -> list[IP]:
    """Return the IP objects that have an address."""
    lease_names = reader.by("admission-lease", f"{subnet} {address.canonical(text)}")
    leases = (ip_object(reader, name) for name in lease_names)
    return [lease for lease in leases if lease is not None]


def place_problem(cidr_block: str, gateway: str, text: str) -> str:
    """Return an error if an address is outside the subnet, or is its gateway, network or broadcast address, else ""."""
    if not address.contains(cidr_block, text):
        return f"{text} is not in cidrBlock {cidr_block}"
    if address.canonical(text) in map(address.canonical, filter(None, address.split(gateway))):
        return f"{text} is the gateway"
    number = address.number_of(text)
    for net in address.networks(cidr_block):
        first, last = address.usable(net)
        if net.version == address.family(text) and not first <= number <= last:
            return f"{text} is the network or broadcast address of {net}"
    return ""


def check_address(
    reader: Reader, subnet: str, view: SubnetView | None, field: str, text: str, own: set[str]
) -> Iterator[Denial]:
    """Yield the reasons to reject a requested static address."""
    if not text:
        return
    if address.host_family(text) is None:
        yield Denial(field, f"{text!r} is not an IP address")
        return
    if text != text.lower():
        yield Denial(field, f"{text} must be in lower case")
    version = 6 if field.endswith(("v6IpAddress", "v6ip")) else 4
    if address.host_family(text) != version:
        yield Denial(field, f"{text} is not an IPv{version} address")
        return
    if view is None or not view.cidr_block:
        return
    problem = place_problem(view.cidr_block, view.gateway, text)
    if problem:
        yield Denial(field, f"{problem} of subnet {subnet}")
    other = holder(reader, subnet, text, own=own)
    if other:
        yield Denial(field, f"{text} of subnet {subnet} is held by {other}", CONFLICT)
