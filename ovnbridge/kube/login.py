"""Loads the credentials of a kubeconfig user with kubernetes-asyncio: tokens, passwords, exec plug-ins and OIDC.

The library takes about 37 MiB, so it is imported on first use; a service account, and a user with only a token or a
certificate, do not need it. It receives one context, which `kubeconfig` has selected. Its own merging lets the last
file choose the context, where kubectl lets the first.
"""

from __future__ import annotations

import asyncio
import atexit
import base64
import functools
import logging
import math
import os
import shutil
import tempfile
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

import msgspec

from ovnbridge.kube.access import CredentialsError, bearer
from ovnbridge.kube.kubeconfig import Cluster, Plugin, User, content
from ovnbridge.observe.log import logger

log = logger(__name__)

_TIMEOUT_SECONDS: Final = 60.0
_EXPIRY_MARGIN_SECONDS: Final = 60.0
_UNKNOWN_EXPIRY_SECONDS: Final = 240.0
"""The library reports no expiry for OIDC tokens and certificates. It renews a token 5 minutes before it expires."""
_file_contents: dict[str, bytes] = {}


class Identity(NamedTuple):
    """The credentials of a request or a TLS connection. They must be renewed after `seconds`."""

    authorization: str = ""
    certificate: bytes = b""
    key: bytes = b""
    seconds: float = math.inf


class Login:
    """Obtains the credentials of one user. Each call of `identity` loads them again."""

    def __init__(self, cluster: Cluster, user: User) -> None:
        self._user = user
        # The library stores refreshed OIDC tokens in this dictionary. Kubeconfig files are never written.
        self._config = {
            "current-context": "selected",
            "contexts": [{"name": "selected", "context": {"cluster": "selected", "user": "selected"}}],
            "clusters": [{"name": "selected", "cluster": {"server": cluster.server}}],
            "users": [{"name": "selected", "user": _user_entry(cluster, user)}],
        }

    async def identity(self) -> Identity:
        """Load the user's current credentials. Raises CredentialsError."""
        user = self._user
        if not (user.exec or user.auth_provider or user.token_file or user.username):
            return self._with_certificate(bearer(user.token) if user.token else "", math.inf)
        from kubernetes_asyncio.client import Configuration
        from kubernetes_asyncio.config import load_kube_config_from_dict

        logging.getLogger("kubernetes_asyncio").setLevel(logging.CRITICAL)  # it logs the errors that it raises
        loaded = Configuration()
        try:
            async with asyncio.timeout(_TIMEOUT_SECONDS):
                loader = await load_kube_config_from_dict(
                    self._config,
                    client_configuration=loaded,
                    temp_file_path=_private_directory() if user.exec else None,
                )
        except Exception as error:  # noqa: BLE001  # malformed plug-in output and tokens raise arbitrary types
            return self._stored_token(error)
        scheme, _, secret = str(loaded.api_key.get("BearerToken", "")).partition(" ")
        authorization = bearer(secret) if scheme == "Bearer" else f"{scheme} {secret}".strip()
        seconds = _UNKNOWN_EXPIRY_SECONDS if user.auth_provider or loaded.key_file else math.inf
        if expiry := getattr(loader, "exec_plugin_expiry", None):
            seconds = max(0.0, (expiry - datetime.now(UTC)).total_seconds() - _EXPIRY_MARGIN_SECONDS)
        if loaded.cert_file and loaded.key_file:
            return Identity(authorization, _take(loaded.cert_file), _take(loaded.key_file), seconds)
        if not authorization and (user.exec or user.auth_provider):
            return self._stored_token(ValueError("no token and no client certificate"))
        return self._with_certificate(authorization, seconds)

    def _with_certificate(self, authorization: str, seconds: float) -> Identity:
        """Add the kubeconfig's own key pair. It is not passed to the library, which would write it to disk."""
        user = self._user
        certificate = content(user.client_certificate_data, user.client_certificate)
        client_key = content(user.client_key_data, user.client_key)
        return Identity(authorization, certificate, client_key, seconds)

    def _stored_token(self, error: Exception) -> Identity:
        """After a failure, use the id-token that kubectl has stored, if any. Raises CredentialsError otherwise."""
        plugin, provider = self._user.exec, self._user.auth_provider
        reason = f"no answer within {_TIMEOUT_SECONDS:g} s" if isinstance(error, TimeoutError) else str(error)
        if plugin is not None:
            raise CredentialsError(f"plug-in {plugin.command} failed: {reason}") from error
        if provider is None:
            raise CredentialsError(f"unusable configuration: {reason}") from error
        if token := provider.config.get("id-token"):
            log.warning("using the stored id-token", provider=provider.name, error=reason)
            return self._with_certificate(bearer(token), _UNKNOWN_EXPIRY_SECONDS)
        message = f"auth-provider {provider.name} has no id-token ({reason}): use an exec plug-in"
        raise CredentialsError(message) from error


def _user_entry(cluster: Cluster, user: User) -> dict[str, Any]:
    """Return the one method of authentication that takes precedence, as a kubeconfig entry."""
    if user.exec is not None:
        return {"exec": _plugin_entry(cluster, user.exec)}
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


def _plugin_entry(cluster: Cluster, plugin: Plugin) -> dict[str, Any]:
    command = [plugin.command, *plugin.args]
    if plugin.provide_cluster_info:
        # The library ignores this field and overwrites the variable, so env(1) sets it.
        authority = content(cluster.certificate_authority_data, cluster.certificate_authority)
        described = {
            "server": cluster.server,
            "tls-server-name": cluster.tls_server_name,
            "insecure-skip-tls-verify": cluster.insecure_skip_tls_verify,
            "certificate-authority-data": base64.b64encode(authority).decode(),
        }
        spec = {"interactive": False, "cluster": described}
        exec_credential = {"apiVersion": plugin.api_version, "kind": "ExecCredential", "spec": spec}
        info = msgspec.json.encode(exec_credential)
        command = ["env", f"KUBERNETES_EXEC_INFO={info.decode()}", *command]
    variables = [{"name": each.name, "value": each.value} for each in plugin.env]
    return {"apiVersion": plugin.api_version, "command": command[0], "args": command[1:], "env": variables}


@functools.cache
def _private_directory() -> str:
    """Create the directory where the library writes a plug-in's key pair: mode 0700, in memory if possible."""
    tmpfs = "/dev/shm" if os.access("/dev/shm", os.W_OK) else None
    directory = tempfile.mkdtemp(prefix="ovnbridge-", dir=tmpfs)
    atexit.register(shutil.rmtree, directory, ignore_errors=True)
    return directory


def _take(path: str) -> bytes:
    """Move a file's content into memory. The empty file stays: the library reuses its name for equal content."""
    if path not in _file_contents:
        with open(path, "r+b") as file:
            _file_contents[path] = file.read()
            file.truncate(0)
    return _file_contents[path]
