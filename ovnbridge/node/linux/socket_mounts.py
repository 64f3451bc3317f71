"""Shows a pod's volume to ovs-vswitchd, as a bind mount on which the kernel follows no symbolic link. Blocking.

A pod controls the content of its volume. With a link in place of its socket, it could otherwise make ovs-vswitchd
connect to any socket of the node, such as that of another tenant's virtual machine.
"""

from __future__ import annotations

import ctypes
import errno
import os
import struct
from pathlib import Path
from typing import Any, Final

_libc: Final = ctypes.CDLL(None, use_errno=True)
# These system calls have the same numbers on all architectures. The C library has functions for them only since 2.36.
_OPEN_TREE: Final = 428
_MOVE_MOUNT: Final = 429
_MOUNT_SETATTR: Final = 442
_AT_FDCWD: Final = -100
_AT_SYMLINK_NOFOLLOW: Final = 0x100
_AT_EMPTY_PATH: Final = 0x1000
_OPEN_TREE_CLONE: Final = 1
_MOVE_MOUNT_F_EMPTY_PATH: Final = 4
_NOSUID_NODEV_NOEXEC: Final = 0xE
_NOSYMFOLLOW: Final = 0x200000
_ST_NOSYMFOLLOW: Final = 0x2000
_MS_PRIVATE: Final = 1 << 18
_MNT_DETACH: Final = 2


def mount(source: Path, target: Path) -> None:
    """Mount the directory `source` on `target`, unless it is there already. Raises OSError."""
    if target.exists() and target.samefile(source):
        return
    unmount(target)
    target.mkdir(parents=True)
    # A later remount would not reach the mount namespace of ovs-vswitchd, so the flag is set before the mount appears.
    flags = _OPEN_TREE_CLONE | _AT_SYMLINK_NOFOLLOW | os.O_CLOEXEC
    tree = _call(_OPEN_TREE, _AT_FDCWD, os.fsencode(source), flags)
    try:
        attributes = struct.pack("=4Q", _NOSYMFOLLOW | _NOSUID_NODEV_NOEXEC, 0, _MS_PRIVATE, 0)
        _call(_MOUNT_SETATTR, tree, b"", _AT_EMPTY_PATH, attributes, len(attributes))
        _call(_MOVE_MOUNT, tree, b"", _AT_FDCWD, os.fsencode(target), _MOVE_MOUNT_F_EMPTY_PATH)
    finally:
        os.close(tree)


def is_mounted(target: Path) -> bool:
    """Return whether a directory is the result of `mount`. Raises OSError."""
    return target.exists() and bool(os.statvfs(target).f_flag & _ST_NOSYMFOLLOW)


def unmount(target: Path) -> None:
    """Remove a mount and its directory. The files of the volume stay. Raises OSError."""
    if not target.exists():
        return
    _libc.umount2(os.fsencode(target), _MNT_DETACH)  # it fails if nothing is mounted, and rmdir reports the rest
    target.rmdir()


def _call(number: int, *arguments: int | bytes) -> int:
    words: list[Any] = [ctypes.c_long(word) if isinstance(word, int) else word for word in arguments]
    result = int(_libc.syscall(ctypes.c_long(number), *words))
    if result >= 0:
        return result
    code = ctypes.get_errno()
    if code == errno.ENOSYS or (code == errno.EINVAL and number == _MOUNT_SETATTR):
        raise OSError(code, "vhost-user interfaces need Linux 5.14 or newer")
    raise OSError(code, os.strerror(code))
