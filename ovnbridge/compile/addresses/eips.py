"""What OvnEip and IptablesEIP have in common: a valid spec, the request to IPAM, and fields that cannot change."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TypeAlias

from ovnbridge.compile.addresses import holders
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.engine.items import Fault
from ovnbridge.engine.reader import Reader
from ovnbridge.ipam import AddressRequest, Lease, Mode
from ovnbridge.model import address
from ovnbridge.model.crd.nat_gateway import IptablesEIP
from ovnbridge.model.crd.ovn_nat import OvnEip

Eip: TypeAlias = OvnEip | IptablesEIP


def _address_fields(eip: Eip) -> tuple[str, str]:
    return ("v4Ip", "v6Ip") if isinstance(eip, OvnEip) else ("v4ip", "v6ip")


def spec_fault(reader: Reader, eip: Eip, subnet: str) -> Fault | None:
    """Validate the addresses that an EIP requests from a subnet."""
    spec = eip.spec
    view = reader.query(subnet_view, subnet)
    if spec.mac_address and not address.valid_mac(spec.mac_address):
        return Fault("spec.macAddress", f"macAddress {spec.mac_address!r} is not a MAC address: correct or remove it")
    for field, text, version in zip(_address_fields(eip), (spec.v4_ip, spec.v6_ip), (4, 6), strict=True):
        if not text:
            continue
        if address.host_family(text) != version:
            return Fault(f"spec.{field}", f"{field} {text!r} is not an IPv{version} address: correct or remove it")
        if view is None or not view.cidr_block:
            continue
        if problem := holders.place_problem(view.cidr_block, view.gateway, text):
            return Fault(f"spec.{field}", f"{problem} of subnet {subnet}: request another address, or none")
    return None


def subnet_fault(reader: Reader, subnet: str) -> Fault | None:
    """Return why an EIP can have no address of a subnet."""
    view = reader.query(subnet_view, subnet)
    if view is None:
        message = f"subnet {subnet} does not exist or is not valid: create it, or set externalSubnet"
        return Fault("spec.externalSubnet", message, waits=True)
    if not view.cidr_block:
        return Fault("spec.externalSubnet", f"subnet {subnet} has no cidrBlock: name a subnet with addresses")
    return None


def request(eip: Eip, subnet: str, recorded: Lease | None) -> AddressRequest:
    """Return the request that keeps a recorded lease, or else asks for the addresses in the spec."""
    if recorded is not None:
        return AddressRequest(subnets=(subnet,), mode=Mode.KEEP, pod=eip.metadata.name)
    static = address.join(eip.spec.v4_ip, eip.spec.v6_ip)
    return AddressRequest(
        subnets=(subnet,),
        addresses=(static,) if static else (),
        mac=eip.spec.mac_address,
        mode=Mode.GRANT,
        pod=eip.metadata.name,
    )


def _fixed_fields(eip: Eip, lease: Lease) -> Iterator[tuple[str, str, str]]:
    """Yield each field that the lease decides: its name, its value in the lease's notation, and the lease's value."""
    spec = eip.spec
    v4_field, v6_field = _address_fields(eip)
    yield "externalSubnet", spec.external_subnet, lease.subnet
    yield v4_field, spec.v4_ip, lease.v4
    yield v6_field, spec.v6_ip, lease.v6
    yield "macAddress", spec.mac_address.lower(), lease.mac.lower()


def edit_fault(eip: Eip, lease: Lease, *more: tuple[str, str, str]) -> Fault | None:
    """Return the first field that was edited after the allocation. `more` has further names and both values."""
    for field, given, leased in (*_fixed_fields(eip, lease), *more):
        if given and given != leased:
            advice = f"restore the field, or create another {type(eip).__name__} and edit the rules"
            return Fault(f"spec.{field}", f"{field} cannot change from {leased or 'nothing'} to {given}: {advice}")
    return None


def defaults(eip: Eip, lease: Lease, *more: tuple[str, str, str]) -> dict[str, str]:
    """Return the values that Kube-OVN writes to empty fields. With them, a backup restores the same addresses."""
    fields = (*_fixed_fields(eip, lease), *more)
    return {field: leased for field, given, leased in fields if leased and not given}
