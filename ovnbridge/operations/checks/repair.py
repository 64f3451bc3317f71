"""`doctor --fix`: asks the leading controller to compare all rows, and to repair them."""

from __future__ import annotations

import argparse
import sys
from typing import Any, Final

import aiohttp
import msgspec

from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.address import host_port
from ovnbridge.model.resource import LEASE, POD
from ovnbridge.operations import loading
from ovnbridge.operations.sources import api_server
from ovnbridge.operations.sources.files import InputError
from ovnbridge.operations.sources.live import SECONDS
from ovnbridge.operations.sources.servers import Pod, ThroughPods, probe_port

_CONTROLLER_PORT: Final = 10660


async def fix(values: argparse.Namespace) -> dict[str, Any]:
    """Request a self-check from the leading controller and wait until its repairs are written. Raises InputError."""
    if values.controller:
        return await _request(values.controller, "")
    servers, settings = await loading.find_servers(values)
    async with api_server.of(values).connected() as connection:
        print(api_server.cluster_line(connection), file=sys.stderr, flush=True)
        pod = await _leader(connection, settings.pod_namespace)
    if pod is None:
        url = f"http://127.0.0.1:{_CONTROLLER_PORT}"
    elif isinstance(servers, ThroughPods):
        body = await servers.post(pod, probe_port(pod) or _CONTROLLER_PORT, "/self-check")
        return {"controller": f"pod {pod['metadata']['name']}", **msgspec.json.decode(body)}
    else:
        url = f"http://{host_port(pod['status']['podIP'], _CONTROLLER_PORT)}"
    return await _request(url, "; run this on the leading controller's host, or give --controller")


async def _request(url: str, hint: str) -> dict[str, Any]:
    if not url.startswith(("http://", "https://")):
        raise InputError(f"--controller {url}: give http://HOST:PORT")
    timeout = aiohttp.ClientTimeout(total=SECONDS)
    try:
        async with aiohttp.ClientSession(timeout=timeout) as session, session.post(f"{url}/self-check") as reply:
            body = await reply.text()
    except (aiohttp.ClientError, TimeoutError) as error:
        raise InputError(f"{url}: {error or 'no answer'}{hint}") from error
    if reply.status != 200:
        raise InputError(f"{url}/self-check: {reply.status} {body.strip()}")
    return {"controller": url, **msgspec.json.decode(body)}


async def _leader(connection: Connection, namespace: str) -> Pod | None:
    """Return the pod that holds the Lease, or None if the holder is no pod, such as a controller started by hand."""
    holder = ""
    try:
        lease = await connection.get(LEASE, namespace, "kube-ovn-controller")
        holder = (lease.get("spec") or {}).get("holderIdentity") or ""
        pod = await connection.get(POD, namespace, holder) if holder else {}
    except ApiError as error:
        if holder and error.status == 404:
            return None
        reason = error.message if error.unreachable else error
        advice = "give --namespace or --controller URL"
        raise InputError(f"cannot find the leading controller ({reason}); {advice}") from error
    if not (pod.get("status") or {}).get("podIP"):
        raise InputError("no controller is the leader; start one, or give --controller URL")
    return pod
