"""The annotation in which a TenantNetwork, a PublicAddress or a TenantVPN carries its addresses through a backup.

A tenant can write it. So it is only a preference among the addresses that the allocator could have chosen anyway.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import msgspec

from ovnbridge.model.crd.codec import INVALID_JSON
from ovnbridge.model.crd.tenant import TenantNetwork
from ovnbridge.model.crd.tenant_access import PublicAddress, TenantVPN

ADDRESSES: Final = "ovnbridge.io/addresses"


class AddressRecord(msgspec.Struct, frozen=True, omit_defaults=True):
    """The CIDRs by the name of their subnet, the egress address and the public one. Each is `v4`, `v6` or `v4,v6`.

    `clients` has the position of each VPN peer's address in its range.
    """

    subnets: Mapping[str, str] = {}
    egress: str = ""
    public: str = ""
    clients: Mapping[str, int] = {}

    @property
    def text(self) -> str:
        """The value of the annotation."""
        return msgspec.json.encode(self, order="deterministic").decode()


def address_record(network: TenantNetwork | PublicAddress | TenantVPN) -> AddressRecord:
    """Return an object's record. A damaged one is empty, and the controller replaces it."""
    try:
        return msgspec.json.decode(network.metadata.annotation(ADDRESSES), type=AddressRecord)
    except INVALID_JSON:
        return AddressRecord()
