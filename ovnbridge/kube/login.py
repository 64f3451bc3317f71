"""Loads the credentials of a kubeconfig user with kubernetes-asyncio: tokens, passwords and OIDC.

The library takes about 37 MiB, so it is imported on first use; a service account, and a user with only a token or a
certificate, do not need it. It receives one context, which `kubeconfig` has selected. Its own merging lets the last
file choose the context, where kubectl lets the first. It hides a plug-in's prompts, so `exec_plugin` runs that.
"""

from __future__ import annotations

import asyncio
import logging
import math
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

from ovnbridge.kube import exec_plugin
from ovnbridge.kube.access import CredentialsError, bearer
from ovnbridge.kube.kubeconfig import Cluster, Plugin, User, content
from ovnbridge.observe.log import logger

log = logger(__name__)

_TIMEOUT_SECONDS: Final = 60.0
_EXPIRY_MARGIN_SECONDS: Final = 60.0
_UNKNOWN_EXPIRY_SECONDS: Final = 240.0
"""The library reports no expiry for OIDC tokens. It renews a token 5 minutes before it expires."""


class Identity(NamedTuple):
    """The credentials of a request or a TLS connection. They must be renewed after `seconds`."""

    authorization: str = ""
    certificate: bytes = b""
    key: bytes = b""
    seconds: float = math.inf


class Login:
    """Obtains the credentials of one user. Each call of `identity` loads them again."""

    def __init__(self, cluster: Cluster, user: User) -> None:
        self._cluster = cluster
        self._user = user
        # The library stores refreshed OIDC tokens in this dictionary. Kubeconfig files are never written.
        self._config = {
            "current-context": "selected",
            "contexts": [{"name": "selected", "context": {"cluster": "selected", "user": "selected"}}],
            "clusters": [{"name": "selected", "cluster": {"server": cluster.server}}],
            "users": [{"name": "selected", "user": _user_entry(user)}],
        }

    async def identity(self) -> Identity:
        """Load the user's current credentials. Raises CredentialsError."""
        user = self._user
        if user.exec is not None:
            return await self._from_plugin(user.exec)
        if not (user.auth_provider or user.token_file or user.username):
            return self._with_certificate(bearer(user.token) if user.token else "", math.inf)
        from kubernetes_asyncio.client import Configuration
        from kubernetes_asyncio.config import load_kube_config_from_dict

        logging.getLogger("kubernetes_asyncio").setLevel(logging.CRITICAL)  # it logs the errors that it raises
        loaded = Configuration()
        try:
            async with asyncio.timeout(_TIMEOUT_SECONDS):
                await load_kube_config_from_dict(self._config, client_configuration=loaded)
        except Exception as error:  # noqa: BLE001  # malformed plug-in output and tokens raise arbitrary types
            return self._stored_token(error)
        scheme, _, secret = str(loaded.api_key.get("BearerToken", "")).partition(" ")
        authorization = bearer(secret) if scheme == "Bearer" else f"{scheme} {secret}".strip()
        seconds = _UNKNOWN_EXPIRY_SECONDS if user.auth_provider else math.inf
        if not authorization and user.auth_provider:
            return self._stored_token(ValueError("no token and no client certificate"))
        return self._with_certificate(authorization, seconds)

    async def _from_plugin(self, plugin: Plugin) -> Identity:
        given = await exec_plugin.credential(self._cluster, plugin)
        authorization = bearer(given.token) if given.token else ""
        seconds = math.inf if given.token else _UNKNOWN_EXPIRY_SECONDS
        if expiry := given.expiration_timestamp:
            seconds = max(0.0, (expiry - datetime.now(UTC)).total_seconds() - _EXPIRY_MARGIN_SECONDS)
        if given.client_key_data:
            return Identity(
                authorization, given.client_certificate_data.encode(), given.client_key_data.encode(), seconds
            )
        return self._with_certificate(authorization, seconds)

    def _with_certificate(self, authorization: str, seconds: float) -> Identity:
        """Add the kubeconfig's own key pair. It is not passed to the library, which would write it to disk."""
        user = self._user
        certificate = content(user.client_certificate_data, user.client_certificate)
        client_key = content(user.client_key_data, user.client_key)
        return Identity(authorization, certificate, client_key, seconds)

    def _stored_token(self, error: Exception) -> Identity:
        """After a failure, use the id-token that kubectl has stored, if any. Raises CredentialsError otherwise."""
        provider = self._user.auth_provider
        reason = f"no answer within {_TIMEOUT_SECONDS:g} s" if isinstance(error, TimeoutError) else str(error)
        if provider is None:
            raise CredentialsError(f"unusable configuration: {reason}") from error
        if token := provider.config.get("id-token"):
            log.warning("using the stored id-token", provider=provider.name, error=reason)
            return self._with_certificate(bearer(token), _UNKNOWN_EXPIRY_SECONDS)
        message = f"auth-provider {provider.name} has no id-token ({reason}): use an exec plug-in"
        raise CredentialsError(message) from error


def _user_entry(user: User) -> dict[str, Any]:
    """Return the one method of authentication that takes precedence, as a kubeconfig entry."""
    if user.token_file:  # before `token`, as in client-go
        return {"tokenFile": user.token_file}
    if user.token:
        return {"token": user.token}
    if user.username:
        return {"username": user.username, "password": user.password}
    if user.auth_provider is not None:
        provider = {"name": user.auth_provider.name, "config": dict(user.auth_provider.config)}
        return {"auth-provider": provider}
    return {}
