"""The messages between a client and the fork server. Each is one packet on a Unix socket."""

from __future__ import annotations

from typing import Final

import msgspec

MAX_BYTES: Final = 1 << 17
MAX_DESCRIPTORS: Final = 8


class Request(msgspec.Struct, frozen=True):
    """Asks for `python -m MODULE ARGUMENTS`. Its descriptors are the three streams, the pid namespace and the others.

    The server answers with two decimal numbers: the pid inside that namespace, and later the exit status. It kills the
    process if the client closes the connection before that.
    """

    module: str
    arguments: tuple[str, ...]
    environment: dict[str, str]
    directory: str = "/"
