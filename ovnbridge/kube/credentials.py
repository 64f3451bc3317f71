"""Loads the API server's address and the client's credentials, from a kubeconfig or from the pod's service account.

A token from a file or a plug-in is reloaded before it expires and after a 401. If that fails, the old token stays in
use, as in client-go.
"""

from __future__ import annotations

import contextlib
import os
import ssl
import tempfile
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import IO, Any
from urllib.parse import quote

import msgspec

from ovnbridge.former import former_names
from ovnbridge.kube import access
from ovnbridge.kube import kubeconfig as files
from ovnbridge.kube.access import CredentialsError
from ovnbridge.kube.kubeconfig import Cluster, User
from ovnbridge.kube.login import Identity, Login
from ovnbridge.observe.log import logger

log = logger(__name__)

REFRESH_SECONDS = 60.0
REFRESH_AFTER_REFUSAL_SECONDS = 10.0
SERVICE_ACCOUNT = access.SERVICE_ACCOUNT


class Credentials:
    """The server's address, a TLS context, and an Authorization header that is refreshed as needed."""

    def __init__(
        self,
        cluster: Cluster,
        identity: Identity,
        renew: Callable[[], Awaitable[Identity]] | None = None,
        clock: Callable[[], float] = time.monotonic,
        impersonation: Sequence[tuple[str, str]] = (),
    ) -> None:
        """`renew` returns a new identity; None means it never changes. `impersonation` has extra request headers."""
        self.impersonation = tuple(impersonation)
        self.context = ""
        """The name of the kubeconfig's context, if there is one."""
        self.url = cluster.server.rstrip("/")
        self.tls_server_name = cluster.tls_server_name
        self.proxy = cluster.proxy_url or access.environment_proxy(self.url)
        self.tls = _tls(cluster) if self.url.startswith("https:") else None
        self._renew = renew
        self._clock = clock
        self._take(identity)

    def _take(self, identity: Identity) -> None:
        if identity.certificate and self.tls is not None:
            _load_client_certificate(self.tls, identity.certificate, identity.key)
        self._identity, self._renewed = identity, self._clock()

    async def authorize(self, headers: dict[str, str]) -> None:
        """Add the Authorization header to `headers`."""
        if self._renew is not None and self._clock() - self._renewed > self._identity.seconds:
            await self._refresh()
        if self._identity.authorization:
            headers["Authorization"] = self._identity.authorization

    async def refused(self) -> bool:
        """Refresh the token after a 401, if possible. Return whether a retry is worthwhile."""
        if self._renew is None or self._clock() - self._renewed < REFRESH_AFTER_REFUSAL_SECONDS:
            return False
        await self._refresh()
        return True

    async def _refresh(self) -> None:
        """Renew the token. A failure is only logged, and the old token stays in use."""
        assert self._renew is not None
        self._renewed = self._clock()  # concurrent requests use the old token meanwhile
        try:
            self._take(await self._renew())
        except CredentialsError as error:
            log.warning("token not refreshed", error=error)


async def load_credentials(
    *, kubeconfig: str | Mapping[str, Any] | None, context: str | None, server: str | None
) -> Credentials:
    """Load the first configuration found: `kubeconfig`, $KUBECONFIG, in-cluster, ~/.kube/config.

    In-cluster precedes the home directory, as in controller-runtime, so that a pod with the host's home mounted does
    not use the administrator's credentials. `server` overrides the address and is sufficient alone. Raises
    CredentialsError.
    """
    source = kubeconfig or os.environ.get("KUBECONFIG")
    home = Path.home() / ".kube" / "config"
    address = access.in_cluster_url()
    in_cluster = bool(address) and (SERVICE_ACCOUNT / "token").is_file()
    if not source and not in_cluster and home.is_file():
        source = str(home)
    if isinstance(source, Mapping):
        cluster, user = files.select([(Path(), source)], context or "")
    elif source:
        cluster, user = files.read(source, context or "")
    elif in_cluster:
        cluster = Cluster(server=address, certificate_authority=str(SERVICE_ACCOUNT / "ca.crt"))
        user = User()
    elif server is not None:
        cluster, user = Cluster(), User()
    else:
        raise CredentialsError("no kubeconfig, and not in a cluster")
    if server is not None:
        cluster = msgspec.structs.replace(cluster, server=server)
    if not cluster.server:
        raise CredentialsError("unusable configuration: the cluster has no server")
    if source:
        credentials = await _of_user(cluster, user)
        credentials.context = context or ("" if isinstance(source, Mapping) else files.current_context(source))
        return credentials
    if in_cluster:
        return Credentials(cluster, await _service_account(), _service_account)
    return Credentials(cluster, Identity())


async def _service_account() -> Identity:
    token = files.content("", str(SERVICE_ACCOUNT / "token")).decode(errors="replace")
    return Identity(access.bearer(token), seconds=REFRESH_SECONDS)


async def _of_user(cluster: Cluster, user: User) -> Credentials:
    impersonation = _impersonation(user)
    login = Login(cluster, user)

    async def load() -> Identity:
        identity = await login.identity()
        if not user.token_file or user.exec is not None:
            return identity
        if not identity.authorization:
            raise CredentialsError(f"{user.token_file} is empty")
        return identity._replace(seconds=REFRESH_SECONDS)

    renewable = user.exec or user.token_file or user.auth_provider
    return Credentials(cluster, await load(), load if renewable else None, impersonation=impersonation)


def _impersonation(user: User) -> list[tuple[str, str]]:
    """Return the Impersonate-* headers of a user. Raises CredentialsError."""
    headers = [("Impersonate-Uid", user.as_uid)] if user.as_uid else []
    headers += [("Impersonate-Group", group) for group in user.as_groups]
    for key, values in user.as_user_extra.items():
        headers += [(f"Impersonate-Extra-{quote(key, safe='')}", value) for value in values]
    if user.as_user:
        headers.append(("Impersonate-User", user.as_user))
    elif headers:
        raise CredentialsError("unusable configuration: as-uid, as-groups and as-user-extra need a user name in `as`")
    if not all(value.isprintable() for _, value in headers):
        raise CredentialsError("unusable configuration: an impersonation field contains a control character")
    return headers


def _tls(cluster: Cluster) -> ssl.SSLContext:
    authority = files.content(cluster.certificate_authority_data, cluster.certificate_authority)
    return access.tls_context(authority, verify=not cluster.insecure_skip_tls_verify)


def _load_client_certificate(context: ssl.SSLContext, certificate: bytes, key: bytes) -> None:
    """Load a client certificate, which OpenSSL reads only from a file."""
    with _private_file() as (file, path):
        file.write(certificate + b"\n" + key)
        file.flush()
        try:
            context.load_cert_chain(path)
        except (ssl.SSLError, OSError) as error:
            raise CredentialsError(f"the client certificate cannot be used: {error}") from error


@contextlib.contextmanager
def _private_file() -> Iterator[tuple[IO[bytes], str]]:
    """Yield a file and its path. A memfd keeps a key off the disk, but macOS and conda's Python have none."""
    if hasattr(os, "memfd_create"):
        with os.fdopen(os.memfd_create("client-certificate"), "wb") as in_memory:
            yield in_memory, f"/proc/self/fd/{in_memory.fileno()}"
    else:
        with tempfile.NamedTemporaryFile() as on_disk:
            yield on_disk, on_disk.name


former_names(__name__, Identity="ovnbridge.kube.login:Identity")
