"""Builds the router policies that send `internalSubnets` and `internalCIDRs` to a VpcNatGateway's `lanIp`."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from ovnbridge.compile import priorities
from ovnbridge.compile.gateways.destinations import outbound
from ovnbridge.compile.options import external_id, has_column, unknown
from ovnbridge.compile.rows import router_policy
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.engine.diff import ActualRow
from ovnbridge.engine.items import Fault, Hold, Item, Row
from ovnbridge.engine.reader import Reader
from ovnbridge.former import former_names
from ovnbridge.model import address
from ovnbridge.model.crd.nat_gateway import VpcNatGateway, VpcNatGatewaySpec
from ovnbridge.model.ovn import Key

MARK: Final = "vpc-nat-gateway"
"""The external_ids key whose value is the gateway's name."""
TABLES: Final = ("Logical_Router_Policy", "Logical_Switch_Port")
_ALL: Final = "nat-gateways"


def sources(reader: Reader, spec: VpcNatGatewaySpec) -> tuple[list[str], Fault | None]:
    """Return the valid source CIDRs, and the first error among the others."""
    cidrs = []
    faults = []
    for name in spec.internal_subnets:
        view = reader.query(subnet_view, name)
        if view is None or view.vpc != spec.vpc:
            message = f"{name} in internalSubnets is not a valid subnet of Vpc {spec.vpc}: create or remove it"
            faults.append(Fault("spec.internalSubnets", message, waits=view is None))
        else:
            cidrs += [cidr for cidr, _ in view.pairs()]
    for text in spec.internal_cidrs:
        if address.family(text) is None or "%" in text:
            faults.append(Fault("spec.internalCIDRs", f"{text!r} in internalCIDRs is not a CIDR: correct or remove it"))
        else:
            cidrs.append(text)
    return sorted({str(address.network(cidr)) for cidr in cidrs}), next(iter(faults), None)


def policies(reader: Reader, gateway: VpcNatGateway, cidrs: list[str], lan: tuple[str, ...]) -> Iterator[Row]:
    """Yield a policy for each source. While the gateway has no address of a family, the router drops that family."""
    for cidr in cidrs:
        version = address.network(cidr).version
        match = outbound(reader, gateway.spec.vpc, version, f"ip{version}.src == {cidr}")
        if match is None:
            continue
        hops = [host for host in lan if address.family(host) == version]
        ids = {MARK: gateway.metadata.name, "af": str(version)}
        action = "reroute" if hops else "drop"
        row = router_policy(gateway.spec.vpc, priorities.NAT_GATEWAY, match, action, hops, ids)
        if has_column(reader, row.table, "bfd_sessions"):  # Kube-OVN's sessions never come up on unpatched OVN.
            row = replace(row, columns={**row.columns, "bfd_sessions": frozenset()})
        yield row


def hold_rows(name: str) -> Hold:
    """Return the hold on the rows of one gateway."""
    return Hold(f"nat-gateway:{name}")


def incomplete_input(reader: Reader, _: str) -> Iterator[Item]:
    """Keep the rows of all gateways while the kind cannot be listed."""
    if unknown(reader, "VpcNatGateway"):
        yield Hold(_ALL)


def scopes(row: ActualRow, _: Key) -> tuple[str, ...]:
    """Return the scopes of the holds that cover a row."""
    name = external_id(row, MARK)
    return (_ALL, f"nat-gateway:{name}") if name else ()


former_names(__name__, held="hold_rows")
