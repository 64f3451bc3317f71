"""Compiles multicast snooping: the switch's options, and the querier's address and port."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from ovnbridge.compile.lease import OWNER_NAMESPACE, address_columns, own_lease
from ovnbridge.compile.rows import switch_port
from ovnbridge.compile.subnets.view import SubnetView
from ovnbridge.compile.switches import u2o
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader
from ovnbridge.model.crd.address import IP
from ovnbridge.model.crd.subnet import SubnetSpec
from ovnbridge.model.names import mcast_owner


def querier_lease(reader: Reader, subnet: str) -> IP | None:
    """Return the IP object of a subnet's multicast querier, or None."""
    owner = mcast_owner(subnet)
    lease = own_lease(reader, owner, OWNER_NAMESPACE, owner)
    return lease if lease is not None and lease.spec.subnet == subnet else None


def switch_config(reader: Reader, view: SubnetView, spec: SubnetSpec) -> Mapping[str, str]:
    """Return the switch's `other_config`. It is empty until the querier has an address."""
    lease = querier_lease(reader, view.name) if spec.enable_multicast_snoop else None
    if lease is None:
        return {}
    config = {"mcast_snoop": "true", "mcast_querier": "true", "mcast_eth_src": lease.spec.mac_address}
    if lease.spec.v4_ip_address:
        config["mcast_ip4_src"] = lease.spec.v4_ip_address
    return config


def querier(reader: Reader, view: SubnetView, spec: SubnetSpec) -> Iterator[Item]:
    """Yield the querier's address claim, and its port once the address is allocated."""
    if not spec.enable_multicast_snoop or not view.cidr_block:
        return
    owner = mcast_owner(view.name)
    claim = u2o.own_address(reader, owner, view.name)
    yield from claim.items
    if claim.lease is None:
        return
    ids = {"pod": f"{OWNER_NAMESPACE}/{owner}"}
    yield switch_port(owner, view.name, {"addresses": address_columns(claim.lease)}, ids)
