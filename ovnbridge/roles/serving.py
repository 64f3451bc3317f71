"""Configures the metrics and health server from `ENABLE_BIND_LOCAL_IP`, `--secure-serving` and `--tls-*`.

If these settings cannot be applied, the process exits, so that a port that should be protected is never left open.
"""

from __future__ import annotations

import argparse
import os
import re
import ssl
from collections.abc import Iterable, Iterator
from typing import Final

from ovnbridge.kube.guard import Guard
from ovnbridge.pki.openssl import CertificateError
from ovnbridge.pki.serving import load_key_pair, make_key_pair
from ovnbridge.roles.shared import Shared
from ovnbridge.settings import Flag, Unusable, boolean, comma_list

SERVING_FLAGS: Final = (
    Flag("secure-serving", False, "serve metrics over TLS, authorized by Kubernetes RBAC", boolean),
    Flag("tls-min-version", "", "lowest TLS version of the metrics server"),
    Flag("tls-max-version", "", "highest TLS version of the metrics server"),
    Flag("tls-cipher-suites", (), "cipher suites of the metrics server, comma separated", comma_list),
)
"""The flags of every role that serves metrics."""
_VERSIONS: Final = {"12": ssl.TLSVersion.TLSv1_2, "13": ssl.TLSVersion.TLSv1_3}
_VERSION: Final = re.compile(r"(?:version)?(?:tls)?v?1[._]?([0-3])", re.IGNORECASE)


async def serve(settings: argparse.Namespace, shared: Shared, port: int, pod_ips: Iterable[str] = ()) -> None:
    """Serve the health endpoints and, unless --enable-metrics=false, the metrics. Raises Unusable."""
    metrics = getattr(settings, "enable_metrics", True)
    local = local_addresses(pod_ips)
    if settings.secure_serving:
        shared.health.secure(await _context(settings), Guard(await shared.connection()))
    # Also listen on loopback, because actions (`plan --node`, `doctor --fix`) accept only local callers.
    for address in dict.fromkeys((*local, "127.0.0.1")) if local else ("0.0.0.0",):
        await shared.health.listen(address, port, metrics=metrics)


def local_addresses(pod_ips: Iterable[str] = ()) -> tuple[str, ...]:
    """Return the pod's addresses if ENABLE_BIND_LOCAL_IP restricts servers to them, otherwise none."""
    if os.environ.get("ENABLE_BIND_LOCAL_IP", "").lower() != "true":
        return ()
    from_environment = os.environ.get("POD_IPS") or os.environ.get("POD_IP", "")
    return tuple(pod_ips) or tuple(comma_list(from_environment))


def problems(settings: argparse.Namespace) -> Iterator[str]:
    """Yield a message for each invalid TLS flag."""
    given = (settings.tls_min_version, settings.tls_max_version, *settings.tls_cipher_suites)
    if any(given) and not settings.secure_serving:
        yield "--tls-min-version, --tls-max-version and --tls-cipher-suites need --secure-serving"
        return
    for name in ("tls_min_version", "tls_max_version"):
        text = getattr(settings, name)
        if text and _version(text) is None:
            yield f"--{name.replace('_', '-')} {text!r} is not supported: use TLS12 or TLS13"


async def _context(settings: argparse.Namespace) -> ssl.SSLContext:
    """Return a TLS context with a self-signed certificate for this process, as in Kube-OVN."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = _version(settings.tls_min_version) or ssl.TLSVersion.TLSv1_2
    context.maximum_version = _version(settings.tls_max_version) or ssl.TLSVersion.MAXIMUM_SUPPORTED
    if suites := settings.tls_cipher_suites:
        try:
            context.set_ciphers(":".join(map(_openssl_name, suites)))
        except ssl.SSLError:
            raise Unusable(f"--tls-cipher-suites {','.join(suites)}: none of them is known") from None
    try:
        pair = await make_key_pair(("ovnbridge", "localhost"))
    except CertificateError as error:
        raise Unusable(f"--secure-serving: {error}") from error
    load_key_pair(context, pair)
    return context


def _version(text: str) -> ssl.TLSVersion | None:
    """Parse a TLS version such as `TLS12`, `VersionTLS12` or `1.2`. Return None if it is not supported."""
    found = _VERSION.fullmatch(text.strip())
    return _VERSIONS.get(f"1{found[1]}") if found else None


def _openssl_name(suite: str) -> str:
    """Convert an IANA cipher suite name to OpenSSL's. The suites of TLS 1.3 are always enabled.

    For example, `TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256` becomes `ECDHE-RSA-AES128-GCM-SHA256`.
    """
    name = suite.removeprefix("TLS_").replace("_WITH_", "_").replace("AES_", "AES")
    return name.removesuffix("_SHA256").replace("_", "-") if "CHACHA20" in name else name.replace("_", "-")
