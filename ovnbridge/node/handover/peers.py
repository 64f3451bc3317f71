"""Connects two agents with mutual TLS, between their addresses in the join subnet.

While a machine migrates, an agent listens on a free port, and writes that and its certificate to its Node. No other
agent can write there, so its peers trust the certificate. The overlay carries the connection, and needs no open port
between the nodes.
"""

from __future__ import annotations

import asyncio
import contextlib
import secrets
import ssl
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Final

import msgspec

from ovnbridge.model.crd.codec import INVALID_JSON
from ovnbridge.model.names import HANDOVER_SERVER, annotation
from ovnbridge.node.cluster import ClusterView
from ovnbridge.node.reporter import Reporter
from ovnbridge.pki.openssl import make_self_signed
from ovnbridge.pki.serving import KeyPair, load_key_pair

_SECONDS: Final = 10.0
_CACHE_SECONDS: Final = 1.0
_NO_CHECK_TIME: Final = ssl.VerifyFlags(0x200000)
"""OpenSSL's flag of that name. A new certificate would be invalid for a node whose clock is behind."""
_MAX_BYTES: Final = 8 * 1024 * 1024


class _Server(msgspec.Struct, frozen=True):
    address: str
    port: int
    certificate: str


class Peers:
    """Asks other agents for lines of text, and answers them. All methods raise OSError.

    `answer` gets the node that asks, and its question. It raises OSError to refuse.
    """

    def __init__(
        self, cluster: ClusterView, reporter: Reporter, answer: Callable[[str, str], Awaitable[list[str]]]
    ) -> None:
        self._cluster = cluster
        self._reporter = reporter
        self._answer = answer
        self._pair = KeyPair(b"", b"")
        self._context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self._context.verify_mode = ssl.CERT_REQUIRED
        self._context.verify_flags |= _NO_CHECK_TIME
        self._listener: asyncio.Server | None = None
        self._lock = asyncio.Lock()
        self._annotations: dict[str, tuple[float, str]] = {}
        """When each Node was read, and its annotation."""
        self._certificates: dict[str, bytes] = {}

    def close(self) -> None:
        """Stop listening."""
        if self._listener is not None:
            self._listener.close()
        self._listener = None
        self._annotations.clear()

    async def expect(self, node: str) -> None:
        """Accept connections from a node's agent."""
        certificate = (await self._server_of(node)).certificate
        self._context.load_verify_locations(cadata=certificate)
        self._certificates[node] = ssl.PEM_cert_to_DER_cert(certificate)

    @contextlib.asynccontextmanager
    async def connected(self, node: str) -> AsyncIterator[Callable[[str], Awaitable[list[str]]]]:
        """Connect to a node's agent, and yield a function that asks it."""
        server = await self._server_of(node)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_flags |= _NO_CHECK_TIME
        context.load_verify_locations(cadata=server.certificate)
        load_key_pair(context, self._pair)
        async with asyncio.timeout(_SECONDS):
            reader, writer = await asyncio.open_connection(server.address, server.port, ssl=context, limit=_MAX_BYTES)

        async def ask(question: str) -> list[str]:
            writer.write(f"{self._cluster.node_name} {question}\n".encode())
            async with asyncio.timeout(_SECONDS):
                line = await reader.readline()
            if not line.endswith(b"\n"):
                raise ConnectionError("its agent closed the connection")
            return line.decode(errors="replace").split()

        with contextlib.closing(writer):
            yield ask

    async def _server_of(self, node: str) -> _Server:
        async with self._lock:
            await self._publish()
            read_at, text = self._annotations.get(node, (0.0, ""))
            if time.monotonic() - read_at > _CACHE_SECONDS:
                text = await self._reporter.node_annotation(node, HANDOVER_SERVER)
                self._annotations[node] = time.monotonic(), text
        try:
            return msgspec.json.decode(text, type=_Server)
        except INVALID_JSON:
            raise OSError(f"its Node lacks the annotation {HANDOVER_SERVER}") from None

    async def _publish(self) -> None:
        node = self._cluster.node
        address = node.metadata.annotation(annotation("ip_address")).partition(",")[0] if node else ""
        if node is None or not address:
            raise OSError("this node has no address in the join subnet")
        if not self._pair.key:
            # OpenSSL finds a trusted certificate by its subject, so each has its own.
            self._pair = KeyPair(*await asyncio.to_thread(make_self_signed, (secrets.token_hex(16),), for_peer=True))
            load_key_pair(self._context, self._pair)
        if self._listener is None or self._listener.sockets[0].getsockname()[0] != address:
            self.close()
            self._listener = await asyncio.start_server(
                self._serve, address, 0, ssl=self._context, ssl_handshake_timeout=_SECONDS
            )
        port = self._listener.sockets[0].getsockname()[1]
        text = msgspec.json.encode(_Server(address, port, self._pair.certificate.decode())).decode()
        if node.metadata.annotation(HANDOVER_SERVER) != text:
            await self._reporter.annotate_node({HANDOVER_SERVER: text})

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        certificate = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
        with contextlib.closing(writer), contextlib.suppress(OSError, ValueError):
            while True:
                async with asyncio.timeout(6 * _SECONDS):
                    node, question = (await reader.readline()).decode().split()
                    if self._certificates.get(node) != certificate:
                        return
                    writer.write(" ".join(await self._answer(node, question)).encode() + b"\n")
                    await writer.drain()
