"""Detects a kernel that was started with `ipv6.disable=1`."""

from __future__ import annotations

import errno
import socket
from functools import cache


@cache
def kernel_has_ipv6() -> bool:
    """Return whether the kernel has IPv6 at all. The sysctl `disable_ipv6` does not affect this."""
    try:
        socket.socket(socket.AF_INET6, socket.SOCK_DGRAM).close()
    except OSError as error:
        if error.errno != errno.EAFNOSUPPORT:
            raise
        return False
    return True
