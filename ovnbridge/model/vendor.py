"""Decides whether an NB row was written by Kube-OVN or ovnbridge.

Both mark their rows with `external_ids:vendor=kube-ovn`. Before 1.15, Kube-OVN left that mark off its ACLs, port
groups, address sets, router ports and load balancers. Taken for another program's rows, they would never be deleted,
and a deleted NetworkPolicy would keep dropping packets. So a row without any vendor also counts if it has one of
Kube-OVN's own keys, such as the `np=shop/web` of a policy's port group. Its load balancers have no keys, but they have
fixed names.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final

from ovnbridge.model.ovn import VENDOR

_OLDER_KEYS: Final = frozenset(
    {"np", "anp", "banp", "sg", "parent", "lr", "ippool", "isU2ORoutePolicy", "isU2OOverlayCIDRs"}
)
_OLDER_BALANCER: Final = re.compile(
    r"cluster-(tcp|udp|sctp)(-session)?-loadbalancer|vpc-.+-(tcp|udp|sctp)(-sess)?-load"
)


def is_marked(columns: Mapping[str, Any]) -> bool:
    """Return whether a row has the vendor mark, or is one that Kube-OVN wrote without it."""
    ids = columns.get("external_ids")
    if not isinstance(ids, Mapping) or not ids:
        return "vips" in columns and _OLDER_BALANCER.fullmatch(str(columns.get("name"))) is not None
    if "vendor" in ids:
        return bool(ids["vendor"] == VENDOR)
    return not _OLDER_KEYS.isdisjoint(ids)
