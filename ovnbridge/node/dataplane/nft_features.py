"""The parts of nftables that a kernel can lack, each with a rule that needs it.

The kernel's error for a missing module is "No such file or directory". Trying these rules tells which one it is.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple


class Feature(NamedTuple):
    """`missing` is what an administrator must provide if the kernel rejects `rule` in a chain with this hook."""

    missing: str
    hook: str
    rule: str


_FILTER: Final = "filter prerouting 0"
_NAT: Final = "nat postrouting 0"
TABLES: Final = Feature("the module nf_tables, with the family inet", _FILTER, "accept")
FEATURES: Final = (
    Feature("the module nft_ct", _FILTER, "ct state new"),
    Feature("the option CONFIG_NF_CONNTRACK_ZONES", _FILTER, "ct zone 1"),
    Feature("the option CONFIG_NF_CONNTRACK_MARK", _FILTER, "ct mark 1"),
    Feature("the module nft_counter", _FILTER, "counter"),
    Feature("the module nft_connlimit", _FILTER, "ct count over 1"),
    Feature("the module nft_fib_inet", _FILTER, "fib daddr type local"),
    Feature("the module nft_numgen", _FILTER, "numgen random mod 2 == 0"),
    Feature("the modules nft_chain_nat and nft_nat", _NAT, "snat ip to 192.0.2.1"),
    Feature("the modules nft_chain_nat and nft_masq", _NAT, "masquerade"),
)
REJECT_HOOKS: Final = ("prerouting", "output")
"""The hooks of the chains that reject. Linux before 5.9 refuses the first, and a kernel without the module both."""
_REJECT: Final = re.compile(r'\breject(?: with (?:tcp reset|icmpx [\w-]+))?(?=$| comment ")')


def rejecting(hook: str) -> Feature:
    """Return the feature of `reject` in a hook."""
    return Feature("", f"filter {hook} 0", "reject")


def dropping(rule: str) -> str:
    """Return a rule that drops where this one rejects."""
    return _REJECT.sub("drop", rule)
