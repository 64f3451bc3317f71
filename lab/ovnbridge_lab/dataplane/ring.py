"""Runs a chain of socket calls with one system call, through io_uring (Linux 6.1).

A system call costs User-Mode Linux as much as a packet's whole path, and a context switch more. Both would hide the
differences between paths. A chain has the calls of client and server in turn, so its time is the kernel's work alone.
"""

from __future__ import annotations

import ctypes
import errno
import mmap
import os
import socket
import struct
import time
from collections.abc import Sequence
from typing import Final, NamedTuple

_IO_URING_SETUP: Final = 425
_IO_URING_ENTER: Final = 426
_IO_URING_REGISTER: Final = 427
_OPCODES: Final = {"nop": 0, "accept": 13, "connect": 16, "close": 19, "send": 26, "recv": 27, "socket": 45}
_SINGLE_ISSUER_DEFER_TASKRUN: Final = 1 << 12 | 1 << 13
_FIXED_FILE: Final = 1 << 0
_IO_LINK: Final = 1 << 2
_CQE_SKIP_SUCCESS: Final = 1 << 6
_GETEVENTS_EXT_ARG: Final = 1 << 0 | 1 << 3
_REGISTER_FILES: Final = 2
_OFF_SQES: Final = 0x10000000
_SQE: Final = struct.Struct("=BBxxiQQIIQ4xI16x")
_CQE: Final = struct.Struct("=Qi4x")
_WORD: Final = struct.Struct("=I")
CAPACITY: Final = 4096
_PATIENCE_SECONDS: Final = 30
_libc = ctypes.CDLL(None, use_errno=True)


class Slot(NamedTuple):
    """A socket that exists only in the ring. There are the numbers 0 and 1."""

    number: int


class Call(NamedTuple):
    """One entry of the submission queue. `buffer` must outlive the chain."""

    name: str
    target: int | Slot = 0
    buffer: ctypes.Array[ctypes.c_char] | None = None
    length: int = 0
    offset: int = 0
    flags: int = 0
    slot: Slot | None = None
    """The slot that the call fills or closes."""

    def packed(self, *, is_last: bool) -> bytes:
        """Return the `struct io_uring_sqe`. Only a failure, and the last call, produce a completion."""
        flags = 0 if is_last else _IO_LINK | _CQE_SKIP_SUCCESS
        descriptor = self.target
        if isinstance(descriptor, Slot):
            flags |= _FIXED_FILE
            descriptor = descriptor.number
        code = _OPCODES[self.name]
        address = ctypes.addressof(self.buffer) if self.buffer is not None else 0
        index = self.slot.number + 1 if self.slot is not None else 0
        return _SQE.pack(code, flags, descriptor, self.offset, address, self.length, self.flags, code, index)


def send(target: int | Slot, data: bytes) -> Call:
    """Return the call that sends all of some bytes."""
    return Call("send", target, ctypes.create_string_buffer(data, len(data)), len(data), flags=socket.MSG_WAITALL)


def receive(target: int | Slot, length: int) -> Call:
    """Return the call that waits for so many bytes."""
    return Call("recv", target, ctypes.create_string_buffer(length), length, flags=socket.MSG_WAITALL)


class Ring:
    """An io_uring, for the thread that creates it."""

    def __init__(self) -> None:
        parameters = (ctypes.c_uint32 * 30)()
        parameters[2] = _SINGLE_ISSUER_DEFER_TASKRUN
        self._descriptor = _system_call(_IO_URING_SETUP, CAPACITY, parameters)
        # The offsets of `struct io_sqring_offsets` begin at word 10, and those of the completion queue at word 20.
        self._sq_tail, self._sq_array = parameters[11], parameters[16]
        self._cq_head, self._cq_tail, self._cqes = parameters[20], parameters[21], parameters[25]
        self._cq_entries = parameters[1]
        self._queues = mmap.mmap(self._descriptor, self._sq_array + _WORD.size * CAPACITY)
        self._entries = mmap.mmap(self._descriptor, _SQE.size * CAPACITY, offset=_OFF_SQES)
        _system_call(_IO_URING_REGISTER, self._descriptor, _REGISTER_FILES, (ctypes.c_int * 2)(-1, -1), 2)
        self._timeout = (ctypes.c_int64 * 2)(_PATIENCE_SECONDS, 0)
        self._waiting = (ctypes.c_uint64 * 3)(0, 0, ctypes.addressof(self._timeout))
        self._overhead = 0.0
        self._overhead = min(self.run([]) for _ in range(50))

    def close(self) -> None:
        """Release the ring."""
        self._queues.close()
        self._entries.close()
        os.close(self._descriptor)

    def run(self, calls: Sequence[Call]) -> float:
        """Make the calls in order, and return their seconds without the one system call. Raises OSError."""
        chain = b"".join(call.packed(is_last=False) for call in calls) + Call("nop").packed(is_last=True)
        count = len(calls) + 1
        self._entries[: len(chain)] = chain
        tail = self._word(self._sq_tail)
        for index in range(count):
            _WORD.pack_into(self._queues, self._sq_array + (tail + index) % CAPACITY * _WORD.size, index)
        _WORD.pack_into(self._queues, self._sq_tail, tail + count)
        size = ctypes.c_size_t(ctypes.sizeof(self._waiting))
        began = time.perf_counter()
        _system_call(_IO_URING_ENTER, self._descriptor, count, 1, _GETEVENTS_EXT_ARG, self._waiting, size)
        seconds = time.perf_counter() - began
        self._check_completion()
        return seconds - self._overhead

    def _check_completion(self) -> None:
        head, tail = self._word(self._cq_head), self._word(self._cq_tail)
        if head == tail:
            raise OSError(errno.ETIMEDOUT, "a call of the chain has not finished")
        code, result = _CQE.unpack_from(self._queues, self._cqes + head % self._cq_entries * _CQE.size)
        _WORD.pack_into(self._queues, self._cq_head, tail)
        if code != _OPCODES["nop"]:
            name = next(name for name, number in _OPCODES.items() if number == code)
            raise OSError(-result, f"{name}: {os.strerror(-result) if result < 0 else 'too short'}")

    def _word(self, offset: int) -> int:
        return int(_WORD.unpack_from(self._queues, offset)[0])


def _system_call(number: int, *arguments: object) -> int:
    result = int(_libc.syscall(number, *arguments))
    if result < 0:
        raise OSError(ctypes.get_errno(), f"io_uring: {os.strerror(ctypes.get_errno())}")
    return result
