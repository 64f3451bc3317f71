"""Changes the sockets of another process, through copies of its file descriptors."""

from __future__ import annotations

import contextlib
import ctypes
import os
import socket
import struct
from collections.abc import Collection
from pathlib import Path
from typing import Final

_PIDFD_GETFD: Final = 438
"""The number of the system call on all architectures, since Linux 5.6."""
_SO_RCVBUFFORCE: Final = 33
_CREDENTIALS: Final = struct.Struct("3i")
_libc: Final = ctypes.CDLL(None, use_errno=True)


def packet_sockets() -> set[int]:
    """Return the inodes of this network namespace's packet sockets."""
    _, *lines = Path("/proc/thread-self/net/packet").read_text().splitlines()
    return {int(line.split()[-1]) for line in lines}


def listener_of(path: Path) -> int:
    """Return the process that listens on a Unix socket, as this pid namespace numbers it. Raises OSError."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as client:
        client.connect(str(path))
        pid, _, _ = _CREDENTIALS.unpack(client.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size))
    if not pid:
        raise OSError(f"the process of {path.name} is in another pid namespace")
    return int(pid)


def set_receive_buffers(pid: int, inodes: Collection[int], size: int) -> None:
    """Set the receive buffer of those sockets that a process has, whatever `rmem_max` is. Raises OSError."""
    wanted = {f"socket:[{inode}]" for inode in inodes}
    process = os.pidfd_open(pid)
    try:
        for link in Path(f"/proc/{pid}/fd").iterdir():
            with contextlib.suppress(FileNotFoundError):  # The process has closed it.
                if str(link.readlink()) in wanted:
                    with socket.socket(fileno=_copy(process, int(link.name))) as copy:
                        copy.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, size // 2)  # The kernel doubles it.
    finally:
        os.close(process)


def _copy(process: int, descriptor: int) -> int:
    copy = int(_libc.syscall(*map(ctypes.c_long, (_PIDFD_GETFD, process, descriptor, 0))))
    if copy < 0:
        code = ctypes.get_errno()
        raise OSError(code, f"pidfd_getfd: {os.strerror(code)}")
    return copy
