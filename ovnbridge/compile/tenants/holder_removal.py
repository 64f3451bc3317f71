"""Deletes the generated objects that no PublicAddress or TenantVPN wants."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Final

from ovnbridge.compile.options import unknown
from ovnbridge.compile.tenants import existing, public_addresses
from ovnbridge.compile.tenants.vpn import design as vpn_design
from ovnbridge.engine.items import Absent, Item
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Catalogue
from ovnbridge.model.public_objects import PUBLIC_ADDRESS, VPN, Holder, holder_of, identity

_KINDS: Final = ("OvnEip", "OvnFip", "OvnDnatRule", "Vip")
_ANY: Final = "objects-of-holders"
"""The key "" has an entry if there is any such object."""


@memoised
def _can_decide(reader: Reader) -> bool:
    return reader.any(_ANY, "") and not any(unknown(reader, kind) for kind in (existing.KIND, PUBLIC_ADDRESS, VPN))


@memoised
def _wanted(reader: Reader, holder: Holder) -> frozenset[tuple[str, str]]:
    """Return the kind and the name of each object that a holder needs."""
    resource = reader.get(holder.kind, holder.key)
    if resource is None or identity(resource) != holder:
        return frozenset()
    if holder.kind == VPN:
        vpn = reader.query(vpn_design.design_of, holder.key)
        generated = vpn.objects if vpn is not None else ()
    else:
        published = reader.query(public_addresses.design_of, holder.key)
        generated = published.rules if published is not None else ()
    return frozenset({("OvnEip", holder.name), *((one.kind, one.name) for one in generated)})


def _object(kind: str, reader: Reader, name: str) -> Iterator[Item]:
    holder = holder_of(reader.get(kind, name))
    if holder is not None and (kind, name) not in reader.query(_wanted, holder):
        yield Absent(kind, name, keeps_finalizers=True)


INDEXES: Final = tuple(Catalogue(_ANY, kind, lambda value: [("", "")] if holder_of(value) else []) for kind in _KINDS)
UNITS: Final = tuple(Unit(f"holder-{kind}", kind, partial(_object, kind), _can_decide) for kind in _KINDS)
