"""The annotation in which a TenantNetwork carries its addresses through a backup.

A tenant can write it. So it is only a preference among the addresses that the allocator could have chosen anyway.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import msgspec

from ovnbridge.model.crd.codec import INVALID_JSON
from ovnbridge.model.crd.tenant import TenantNetwork

ADDRESSES: Final = "ovnbridge.io/addresses"


class AddressRecord(msgspec.Struct, frozen=True, omit_defaults=True):
    """The CIDRs by the name of their subnet, and the egress address. Each value is `v4`, `v6` or `v4,v6`."""

    subnets: Mapping[str, str] = {}
    egress: str = ""

    @property
    def text(self) -> str:
        """The value of the annotation."""
        return msgspec.json.encode(self, order="deterministic").decode()


def address_record(network: TenantNetwork) -> AddressRecord:
    """Return a network's record. A damaged one is empty, and the controller replaces it."""
    try:
        return msgspec.json.decode(network.metadata.annotation(ADDRESSES), type=AddressRecord)
    except INVALID_JSON:
        return AddressRecord()
