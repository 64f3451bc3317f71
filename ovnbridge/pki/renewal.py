"""Decides the next step in the renewal of the Secret `kube-ovn-tls`. Blocking, because it runs openssl.

Other programs, such as Neutron, keep copies of the Secret. A certificate of ovnbridge's own CA can be replaced at any
time, because the copies trust that CA. Kube-OVN keeps no key of its CA, so its certificate must be replaced with one of
another CA. That takes two steps, which leave time to refresh the copies:

1. At half of the certificate's life, ovnbridge's CA is added to `cacert`.
2. At half of the time that then remains, the certificate is replaced.

A CA stays in `cacert` until it expires, because it may have signed the certificates of other clients.
"""

from __future__ import annotations

import enum
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from ovnbridge.pki import openssl


class Step(enum.Enum):
    """What the controller does with the Secret."""

    KEEP = enum.auto()
    TRUST_OWN_CA = enum.auto()
    ISSUE = enum.auto()


def next_step(
    content: Mapping[str, bytes], own_ca: bytes, *, now: float, interval_passed: bool, trusted_since: float | None
) -> Step:
    """Return the step for a Secret's content. `own_ca` is empty if ovnbridge has no CA yet. Raises CertificateError.

    `interval_passed`: the Secret is older than the rotation interval. `trusted_since`: the time of `TRUST_OWN_CA`.
    """
    certificates = openssl.each(content.get("cert", b"").decode(errors="replace"))
    if not (certificates and content.get("key") and content.get("cacert")):
        return Step.ISSUE
    certificate = certificates[0].encode()
    begin, end = _validity(certificate)
    past_half = now > (begin + end) / 2
    if now > end:
        return Step.ISSUE
    if own_ca and _is_signed_by(certificate, own_ca):
        return Step.ISSUE if interval_passed or past_half else Step.KEEP
    if not past_half:
        return Step.KEEP
    if trusted_since is None or not own_ca or own_ca.strip() not in content["cacert"]:
        return Step.TRUST_OWN_CA
    return Step.ISSUE if now > (trusted_since + end) / 2 else Step.KEEP


def trust_bundle(own_ca: bytes, former: bytes, *, now: float) -> bytes:
    """Return ovnbridge's CA, followed by the other CAs of a bundle that have not expired. Raises CertificateError."""
    bundle = [own_ca.strip()]
    for text in openssl.each(former.decode(errors="replace")):
        authority = text.strip().encode()
        _, end = _validity(authority)
        if authority not in bundle and now <= end:
            bundle.append(authority)
    return b"\n".join(bundle) + b"\n"


def _validity(certificate: bytes) -> tuple[float, float]:
    with _file(certificate) as path:
        return openssl.validity(path)


def _is_signed_by(certificate: bytes, authority: bytes) -> bool:
    with _file(certificate) as certificate_path, _file(authority) as authority_path:
        return openssl.is_signed_by(certificate_path, authority_path)


@contextmanager
def _file(content: bytes) -> Iterator[Path]:
    with tempfile.NamedTemporaryFile(prefix="ovnbridge-cert-") as file:
        file.write(content)
        file.flush()
        yield Path(file.name)
