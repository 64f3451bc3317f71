"""Keeps a mutant away from the host, because it may delete or kill something else than the product would.

A worker sees all file systems read-only, with copies of the sources in place of the checkout's. Each run of tests
also has empty temporary directories, a network with only loopback, and its own processes, which end with it.
"""

from __future__ import annotations

import contextlib
import ctypes
import fcntl
import os
import resource
import shutil
import signal
import socket
import struct
import sys
import tempfile
import traceback
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

_CLONE_NEWNS = 0x20000
_CLONE_NEWUTS = 0x4000000
_CLONE_NEWIPC = 0x8000000
_CLONE_NEWPID = 0x20000000
_CLONE_NEWNET = 0x40000000
_MS_BIND = 0x1000
_MS_REC = 0x4000
_MS_PRIVATE = 0x40000
_SYS_MOUNT_SETATTR = 442
_AT_FDCWD = -100
_AT_RECURSIVE = 0x8000
_MOUNT_ATTR_RDONLY = 1
_SIOCSIFFLAGS = 0x8914
_IFF_UP = 1
_TEMPORARY_DIRECTORIES = ("/tmp", "/var/tmp", "/run", "/dev/shm")
_MEMORY_BYTES = 4 << 30
_INIT = ("setpriv", "--pdeathsig", "KILL", "sh", "-c", "sleep infinity & wait")
"""Process 1 of a run. It reaps the daemons that have detached, and ends with the worker."""

_libc = ctypes.CDLL(None, use_errno=True)


def _check(result: int) -> None:
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def _mount(source: str, target: str | Path, kind: str = "", flags: int = 0) -> None:
    _check(_libc.mount(os.fsencode(source), os.fsencode(target), kind.encode(), ctypes.c_ulong(flags), None))


def _empty_temporary_directories() -> None:
    """The checkout, which is the current directory, and Python's environment may be below one of them."""
    checkout = Path.cwd()
    needed = {path: os.open(path, os.O_PATH) for path in (checkout, Path(sys.prefix))}
    for directory in _TEMPORARY_DIRECTORIES:
        _mount("tmpfs", directory, "tmpfs")
    for path, descriptor in needed.items():
        if not path.exists():
            path.mkdir(parents=True)
            _mount(f"/proc/self/fd/{descriptor}", path, flags=_MS_BIND | _MS_REC)
        os.close(descriptor)
    os.chdir(checkout)


def enter_copy_of(folders: Iterable[str]) -> None:
    """Give this process its own copies of folders of the checkout, and no other file to write."""
    _check(_libc.unshare(_CLONE_NEWNS | _CLONE_NEWNET))
    _mount("none", "/", flags=_MS_REC | _MS_PRIVATE)
    attributes = struct.pack("4Q", _MOUNT_ATTR_RDONLY, 0, 0, 0)
    size = ctypes.c_size_t(len(attributes))
    _check(_libc.syscall(_SYS_MOUNT_SETATTR, _AT_FDCWD, b"/", _AT_RECURSIVE, attributes, size))
    _empty_temporary_directories()
    os.environ["TMPDIR"] = tempfile.tempdir = "/tmp"
    copies = tempfile.mkdtemp()
    for folder in folders:
        _mount(shutil.copytree(folder, f"{copies}/{folder}", symlinks=True), folder, flags=_MS_BIND)


def _isolate() -> None:
    _check(_libc.unshare(_CLONE_NEWNS | _CLONE_NEWNET | _CLONE_NEWIPC | _CLONE_NEWUTS))
    _mount("proc", "/proc", "proc")
    _empty_temporary_directories()
    with socket.socket() as control:
        fcntl.ioctl(control, _SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", _IFF_UP))
    os.setpgid(0, 0)
    resource.setrlimit(resource.RLIMIT_DATA, (_MEMORY_BYTES, _MEMORY_BYTES))


@contextlib.contextmanager
def forked(action: Callable[[], object]) -> Iterator[int]:
    """Run a function in an isolated child, and yield its process id. All that it has started ends with the block."""
    with open("/proc/self/ns/pid") as own_namespace:
        _check(_libc.unshare(_CLONE_NEWPID))
        init = os.posix_spawnp(_INIT[0], _INIT, os.environ)
        child = os.fork()
        if not child:
            try:
                _isolate()
                action()
            except BaseException:  # noqa: BLE001
                traceback.print_exc(file=sys.__stderr__)
            os._exit(0)
        _check(_libc.setns(own_namespace.fileno(), _CLONE_NEWPID))
    try:
        yield child
    finally:
        os.kill(init, signal.SIGKILL)
        os.waitpid(child, 0)
        os.waitpid(init, 0)
