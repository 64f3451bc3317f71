"""The names and marks of the objects that the controller generates for a PublicAddress or a TenantVPN, their *holder*.

As in `tenant_objects.py`, an object counts as generated only if it has the name that follows from its marks.
"""

from __future__ import annotations

import re
from typing import Any, Final, NamedTuple

from ovnbridge.model.tenant_objects import vpc_name

PUBLIC_ADDRESS: Final = "PublicAddress"
VPN: Final = "TenantVPN"

HOLDER_UID: Final = "ovnbridge.io/holder-uid"
"""Label of a generated object: the UID of its holder."""
HOLDER: Final = "ovnbridge.io/holder"
"""Annotation of a generated object: its holder, as `KIND NAMESPACE/NAME`."""
GRANTED_IN: Final = "ovnbridge.io/granted-in"
"""Annotation of a generated OvnEip: the TenantNetwork and the class for which it was granted, separated by a space."""
_PREFIXES: Final = {PUBLIC_ADDRESS: "pa-", VPN: "vpn-"}
_READABLE_LENGTH: Final = 30


class Holder(NamedTuple):
    """One PublicAddress or TenantVPN. A later one with the same key has another UID."""

    kind: str
    key: str
    uid: str

    @property
    def namespace(self) -> str:
        """The holder's namespace."""
        return self.key.partition("/")[0]

    @property
    def name(self) -> str:
        """The name of its generated objects. That of an OvnDnatRule continues with the protocol and the port."""
        return generated_name(self.kind, self.key)


def generated_name(kind: str, key: str) -> str:
    """Return `Holder.name`."""
    digest = vpc_name(key).rpartition("-")[2]
    readable = re.sub("[./]", "-", key)[:_READABLE_LENGTH].rstrip("-")
    return f"{_PREFIXES[kind]}{readable}-{digest}"


def identity(holder: Any) -> Holder:
    """Return what the marks say about a PublicAddress or a TenantVPN."""
    return Holder(type(holder).__name__, holder.metadata.key, holder.metadata.uid)


def holder_of(value: Any | None) -> Holder | None:
    """Return the holder for which an object was generated, or None."""
    if value is None or HOLDER_UID not in value.metadata.all_labels():
        return None
    kind, _, key = value.metadata.annotation(HOLDER).partition(" ")
    holder = Holder(kind, key, value.metadata.label(HOLDER_UID))
    return holder if kind in _PREFIXES and value.metadata.name.startswith(holder.name) else None
