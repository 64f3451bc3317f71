"""Enters another network namespace to open sockets, set sysctls and change offloads. Blocking.

A socket stays in the namespace where it was created, so a thread enters only briefly (0.1 ms). The namespace is a
property of the thread, so call these functions only in a worker thread (`executor`).
"""

from __future__ import annotations

import array
import ctypes
import errno
import fcntl
import os
import socket
import stat
import struct
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

_CLONE_NEWNET: Final = 0x40000000
_SIOCETHTOOL: Final = 0x8946
_ETHTOOL_STXCSUM: Final = 0x00000017
_ETHTOOL_GTXCSUM: Final = 0x00000016
_ETHTOOL_GGRO: Final = 0x0000002B
_ETHTOOL_GDRVINFO: Final = 0x00000003
_DRIVER_INFO_WORDS: Final = 49
_IFREQ: Final = struct.Struct("16sQ16x")
_SYSCTLS: Final = (("disable_ipv6", "0"), ("accept_ra", "0"))

_libc = ctypes.CDLL(None, use_errno=True)


class NamespaceGone(Exception):
    """The path is not, or is no longer, a network namespace."""


def exists(path: str) -> bool:
    """Return whether a namespace is mounted at `path`. A removed namespace may leave a plain file."""
    try:
        return os.stat(path).st_dev != os.stat(os.path.dirname(path)).st_dev
    except OSError:
        return False


@contextmanager
def entered(path: str) -> Iterator[int]:
    """Move the calling thread into the namespace at `path`, and yield its descriptor. Raises NamespaceGone."""
    try:
        target = os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK)
    except OSError as error:
        raise NamespaceGone(f"cannot open network namespace {path}: {error.strerror}") from None
    try:
        if not stat.S_ISREG(os.fstat(target).st_mode):
            raise NamespaceGone(f"{path} is not a network namespace")
        home = os.open("/proc/thread-self/ns/net", os.O_RDONLY | os.O_CLOEXEC)
        try:
            if _libc.setns(target, _CLONE_NEWNET):
                code = ctypes.get_errno()
                raise NamespaceGone(f"cannot enter network namespace {path}: {os.strerror(code)}")
            try:
                yield target
            finally:
                if _libc.setns(home, _CLONE_NEWNET):
                    # Continuing would configure the node's interfaces inside a pod.
                    os.abort()
        finally:
            os.close(home)
    finally:
        os.close(target)


def create() -> int:
    """Create a network namespace and return its descriptor. The namespace ends with its last descriptor or socket."""
    with entered("/proc/thread-self/ns/net"):
        if _libc.unshare(_CLONE_NEWNET):
            code = ctypes.get_errno()
            raise OSError(code, f"cannot create a network namespace: {os.strerror(code)}")
        return os.open("/proc/thread-self/ns/net", os.O_RDONLY | os.O_CLOEXEC)


def allow_ipv6() -> None:
    """Enable IPv6 and ignore router advertisements on new links. Do nothing if /proc is read-only."""
    for scope in ("all", "default"):
        for name, wanted in _SYSCTLS:
            path = f"/proc/sys/net/ipv6/conf/{scope}/{name}"
            try:
                with open(path, "r+", encoding="ascii") as file:
                    if file.read().strip() != wanted:
                        file.seek(0)
                        file.write(wanted)
            except OSError as error:
                if error.errno not in (errno.ENOENT, errno.EPERM, errno.EACCES, errno.EROFS):
                    raise


def open_socket(path: str, address: str, kind: int) -> socket.socket:
    """Open a non-blocking socket of the address's family in the namespace at `path`.

    `kind` is `SOCK_STREAM` or `SOCK_DGRAM`. Raises NamespaceGone, OSError.
    """
    with entered(path):
        made = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, kind)
    made.setblocking(False)
    return made


def tx_checksum(sock: socket.socket, interface: str) -> bool:
    """Return whether transmit checksum offload is on for an interface in the namespace of `sock`."""
    return bool(_ethtool(sock, interface, _ETHTOOL_GTXCSUM, 0))


def disable_tx_checksum(sock: socket.socket, interface: str) -> bool:
    """Do `ethtool -K interface tx off` in the namespace of `sock`. Return False if it was already off.

    Every veth that sends into a userspace datapath needs this. Without it, ping works but TCP fails.
    """
    if not tx_checksum(sock, interface):
        return False
    _ethtool(sock, interface, _ETHTOOL_STXCSUM, 0)
    return True


def enable_tx_checksum(sock: socket.socket, interface: str) -> None:
    """Do `ethtool -K interface tx on`. The kernel then also restores the segmentation offloads, which depend on it."""
    _ethtool(sock, interface, _ETHTOOL_STXCSUM, 1)


def has_gro(sock: socket.socket, interface: str) -> bool:
    """Return whether an interface merges the segments that it receives."""
    return bool(_ethtool(sock, interface, _ETHTOOL_GGRO, 0))


def driver(sock: socket.socket, interface: str) -> str:
    """Return the name of an interface's driver. Raises OSError."""
    info = _ethtool_struct(sock, interface, [_ETHTOOL_GDRVINFO] + [0] * _DRIVER_INFO_WORDS)
    return info[1:].tobytes().partition(b"\0")[0].decode(errors="replace")


def _ethtool(sock: socket.socket, interface: str, command: int, value: int) -> int:
    return _ethtool_struct(sock, interface, [command, value])[1]


def _ethtool_struct(sock: socket.socket, interface: str, words: list[int]) -> array.array[int]:
    data = array.array("I", words)
    request = bytearray(_IFREQ.pack(interface.encode(), data.buffer_info()[0]))
    fcntl.ioctl(sock.fileno(), _SIOCETHTOOL, request)
    return data
