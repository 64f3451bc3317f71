"""Address management: ranges, per-subnet pools and the ledger's state machine. Pure.

Fed with subnets and leases (the IP objects, which are the write-ahead ledger); asked for leases by `compile/`'s claims
through `reactor/`. Keeps no truth of its own: rebuilt from the World at start.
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
    "is_ip_object",
]
