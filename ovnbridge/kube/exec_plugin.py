"""Runs the exec plug-in of a kubeconfig as kubectl does: the user sees its prompts, and can answer them."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import os
import sys
from datetime import datetime
from typing import Annotated, Any, Final

import msgspec

from ovnbridge.kube.access import CredentialsError
from ovnbridge.kube.kubeconfig import Cluster, Plugin, content
from ovnbridge.model.crd.codec import INVALID_JSON

_SECONDS: Final = 300.0
"""Enough for a login in a browser."""


class Credential(msgspec.Struct, frozen=True, rename="camel"):
    """The status of an ExecCredential."""

    token: str = ""
    client_certificate_data: str = ""
    client_key_data: str = ""
    expiration_timestamp: Annotated[datetime, msgspec.Meta(tz=True)] | None = None


class _Reply(msgspec.Struct):
    status: Credential


async def credential(cluster: Cluster, plugin: Plugin) -> Credential:
    """Return a token or a key pair. Raises CredentialsError."""
    try:
        async with asyncio.timeout(_SECONDS):
            status = msgspec.json.decode(await _output(cluster, plugin), type=_Reply).status
    except INVALID_JSON as error:
        raise CredentialsError(
            f"plug-in {plugin.command} failed: exec: failed to decode its output: {error}"
        ) from error
    except OSError as error:
        reason = f"no answer within {_SECONDS:g} s" if isinstance(error, TimeoutError) else error
        raise CredentialsError(f"plug-in {plugin.command} failed: {reason}") from error
    if not status.token and not (status.client_certificate_data and status.client_key_data):
        raise CredentialsError(f"plug-in {plugin.command} failed: no token and no client certificate")
    return status


async def _output(cluster: Cluster, plugin: Plugin) -> bytes:
    is_interactive = plugin.interactive_mode != "Never" and os.isatty(0)
    spec: dict[str, Any] = {"interactive": is_interactive}
    if plugin.provide_cluster_info:
        spec["cluster"] = _described(cluster)
    request = {"apiVersion": plugin.api_version, "kind": "ExecCredential", "spec": spec}
    variables = {variable.name: variable.value for variable in plugin.env}
    process = await asyncio.create_subprocess_exec(
        plugin.command,
        *plugin.args,
        env={**os.environ, **variables, "KUBERNETES_EXEC_INFO": msgspec.json.encode(request).decode()},
        stdin=None if is_interactive else asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
    )
    assert process.stdout is not None
    assert process.stderr is not None
    try:
        output, errors, status = await asyncio.gather(process.stdout.read(), _show(process.stderr), process.wait())
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
    if status:
        raise OSError(f"exec: process returned {status}: {errors.strip()[-500:]}")
    return output


async def _show(errors: asyncio.StreamReader) -> str:
    """Copy a stream to standard error as it arrives, and return it."""
    shown = ""
    while not errors.at_eof():
        text = (await errors.read(4096)).decode(errors="replace")
        print(text, end="", file=sys.stderr, flush=True)
        shown += text
    return shown


def _described(cluster: Cluster) -> dict[str, Any]:
    authority = content(cluster.certificate_authority_data, cluster.certificate_authority)
    return {
        "server": cluster.server,
        "tls-server-name": cluster.tls_server_name,
        "insecure-skip-tls-verify": cluster.insecure_skip_tls_verify,
        "certificate-authority-data": base64.b64encode(authority).decode(),
        "proxy-url": cluster.proxy_url,
    }
