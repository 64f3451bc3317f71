"""The rules for reaching the API server: in-cluster address, TLS trust, bearer token and proxy.

`connection` and `blocking` both use them. This module imports only the standard library, because the supervisors of
OVN's daemons load it.
"""

from __future__ import annotations

import ipaddress
import os
import ssl
from collections.abc import Mapping
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

SERVICE_ACCOUNT: Final = Path("/var/run/secrets/kubernetes.io/serviceaccount")
_PORTS: Final = {"http": 80, "https": 443}


class CredentialsError(Exception):
    """There is no usable configuration, or a token cannot be obtained."""


def in_cluster_url() -> str:
    """Return the API server's URL from the variables that the kubelet sets, or "" outside a pod."""
    host, port = os.environ.get("KUBERNETES_SERVICE_HOST", ""), os.environ.get("KUBERNETES_SERVICE_PORT", "443")
    if not host:
        return ""
    return f"https://[{host}]:{port}" if ":" in host else f"https://{host}:{port}"


def bearer(token: str) -> str:
    """Return the Authorization header for a token. Raises CredentialsError."""
    token = token.strip()  # a file usually ends in a newline
    if not token or not token.isprintable():
        raise CredentialsError("the token is not a line of text")
    return f"Bearer {token}"


def tls_context(authority: bytes, *, verify: bool = True) -> ssl.SSLContext:
    """Trust the cluster's CA, or the system's CAs if `authority` is empty. Raises CredentialsError."""
    try:
        context = ssl.create_default_context(cadata=authority.decode() or None)
    except (ssl.SSLError, ValueError) as error:
        raise CredentialsError(f"the cluster's CA is not a PEM certificate: {error}") from error
    # Python 3.13 sets this flag. It rejects the certificates of clusters whose CA has no key identifier.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    if not verify:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def environment_proxy(url: str, environment: Mapping[str, str] = os.environ) -> str | None:
    """Return the proxy for a URL from HTTPS_PROXY, HTTP_PROXY and NO_PROXY, by the rules of Go's net/http."""

    def variable(name: str) -> str:
        return environment.get(name.upper()) or environment.get(name, "")

    parts = urlsplit(url)
    proxy = variable(f"{parts.scheme}_proxy") if parts.scheme in _PORTS else ""
    host = parts.hostname
    if not proxy or not host:
        return None
    address = _address(host)
    if host == "localhost" or (address is not None and address.is_loopback):
        return None
    try:
        port = parts.port or _PORTS[parts.scheme]
    except ValueError:
        raise CredentialsError(f"the API server's address {url} has an invalid port") from None
    if any(_excludes(entry.strip().lower(), host, port) for entry in variable("no_proxy").split(",")):
        return None
    return proxy if "://" in proxy else f"http://{proxy}"


def _excludes(entry: str, host: str, port: int) -> bool:
    """Return whether a NO_PROXY entry matches: `*`, a CIDR, or an address or domain with an optional port."""
    address = _address(host)
    if entry == "*":
        return True
    if "/" in entry:
        try:
            return address is not None and address in ipaddress.ip_network(entry, strict=False)
        except ValueError:
            return False
    name, colon, entry_port = entry.rpartition(":")
    if not colon or _address(entry) is not None:
        name, entry_port = entry, ""
    if not name or entry_port not in ("", str(port)):
        return False
    if address is not None:
        return address == _address(name.strip("[]"))
    if name.startswith((".", "*.")):  # subdomains only
        return host.endswith(name.removeprefix("*"))
    return host == name or host.endswith(f".{name}")


def _address(text: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    """Parse an IP address, or return None. An IPv4-mapped IPv6 address becomes IPv4."""
    try:
        address = ipaddress.ip_address(text)
    except ValueError:
        return None
    return getattr(address, "ipv4_mapped", None) or address
