"""Parses the remote target of a pod's annotation `mirror`: `gre://192.0.2.9/7` or `erspan://[2001:db8::9]/7`."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Mapping
from typing import Final

_ELSEWHERE: Final = re.compile(r"(gre|erspan)://(\[[0-9a-fA-F:.]+\]|[0-9.]+)/([0-9]{1,10})")
_LARGEST: Final = {"gre": 2**32 - 1, "erspan": 1023}
"""The largest GRE key and ERSPAN session ID."""


def tunnel(text: str) -> Mapping[str, str] | None:
    """Return the type and options of the tunnel that an annotation requests, or None if it is not a valid target."""
    match = _ELSEWHERE.fullmatch(text)
    try:
        address = str(ipaddress.ip_address(match[2].strip("[]"))) if match else ""
    except ValueError:
        return None
    if match is None or int(match[3]) > _LARGEST[match[1]]:
        return None
    more = {"erspan_ver": "1", "erspan_idx": match[3]} if match[1] == "erspan" else {}
    return {"type": match[1], "remote_ip": address, "key": match[3], **more}
