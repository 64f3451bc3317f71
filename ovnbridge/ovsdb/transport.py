"""Connects to OVSDB remotes: `unix:/path`, `tcp:host:port` and `ssl:host:port`, with IPv6 hosts in brackets.

The TLS files are read for each connection, so rotated certificates take effect.
"""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import Iterator

import msgspec

from ovnbridge.model.numbers import is_whole

DEFAULT_PORT = 6640
_READ_BUFFER = 4 << 20


class TlsFiles(msgspec.Struct, frozen=True):
    """The paths of the PEM files, which are read for each connection."""

    private_key: str
    certificate: str
    ca_certificate: str

    def arguments(self, remotes: str) -> tuple[str, ...]:
        """Return the TLS arguments that OVS and OVN programs need for these remotes, or none for plain text."""
        files = ("-p", self.private_key, "-c", self.certificate, "-C", self.ca_certificate)
        return files if "ssl:" in remotes else ()


class Remote(msgspec.Struct, frozen=True):
    """A parsed remote."""

    scheme: str
    host: str
    port: int = 0

    @classmethod
    def parse(cls, text: str) -> Remote:
        scheme, _, rest = text.strip().partition(":")
        if scheme == "unix" and rest:
            return cls("unix", rest)
        if scheme not in ("tcp", "ssl") or not rest:
            raise ValueError(f"not an OVSDB remote: {text!r}")
        if rest.startswith("["):
            host, _, tail = rest[1:].partition("]")
            port = tail.removeprefix(":")
        else:
            host, _, port = rest.partition(":")
        if not host or (port and not is_whole(port)):
            raise ValueError(f"not an OVSDB remote: {text!r}")
        return cls(scheme, host, int(port or DEFAULT_PORT))


def tls_context(files: TlsFiles) -> ssl.SSLContext:
    """Build a mutual TLS context. As in OVN, it verifies the CA but not the host name. Raises OSError."""
    for path in (files.ca_certificate, files.certificate, files.private_key):
        with open(path, "rb"):  # unlike the context's error, this one names the file
            pass
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_REQUIRED
    with _naming(files.ca_certificate):
        context.load_verify_locations(files.ca_certificate)
    with _naming(files.certificate, files.private_key):
        # An empty password makes an encrypted key an error, instead of a prompt on the terminal.
        context.load_cert_chain(files.certificate, files.private_key, password="")
    return context


@contextlib.contextmanager
def _naming(*files: str) -> Iterator[None]:
    """Add the file names to an error of the TLS library, which omits them."""
    try:
        yield
    except OSError as error:
        raise OSError(f"TLS file {', '.join(files)}: {error.strerror or error}") from error


async def connect(
    remote: Remote, tls: TlsFiles | None, deadline: float
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Open a connection. Raises OSError, which includes TimeoutError and ssl.SSLError."""
    async with asyncio.timeout(deadline):
        if remote.scheme == "unix":
            return await asyncio.open_unix_connection(remote.host, limit=_READ_BUFFER)
        context = None
        if remote.scheme == "ssl":
            if tls is None:
                raise OSError(f"ssl:{remote.host}:{remote.port} needs TLS files")
            context = tls_context(tls)
        return await asyncio.open_connection(remote.host, remote.port, limit=_READ_BUFFER, ssl=context)
