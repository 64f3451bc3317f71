"""IP address management: address ranges, per-subnet pools and the ledger of leases. The package is pure.

The IP objects in Kubernetes are the persistent record. The ledger is rebuilt from them and from the subnets at startup.
`reactor/allocator.py` passes it the claims of `compile/`.
"""

from ovnbridge.ipam.ledger import Ledger
from ovnbridge.ipam.ranges import RangeSet
from ovnbridge.ipam.values import (
    NO_ADDRESS,
    AddressRequest,
    Lease,
    Mode,
    PoolFacts,
    PoolUsage,
    Refusal,
    SubnetFacts,
    SubnetUsage,
    answers,
    generated_mac,
    is_ip_object,
)

__all__ = [
    "NO_ADDRESS",
    "AddressRequest",
    "Lease",
    "Ledger",
    "Mode",
    "PoolFacts",
    "PoolUsage",
    "RangeSet",
    "Refusal",
    "SubnetFacts",
    "SubnetUsage",
    "answers",
    "generated_mac",
    "is_ip_object",
]
