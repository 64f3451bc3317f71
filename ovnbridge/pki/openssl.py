"""Creates and inspects keys and certificates with the openssl program. Blocking.

All keys are ECDSA P-256, and all data is PEM. Every function that runs openssl raises CertificateError if it fails.
"""

from __future__ import annotations

import re
import ssl
import tempfile
from pathlib import Path
from typing import Final

from ovnbridge.programs import ToolError, run

DATABASE_CA: Final = "ovnbridge-ovn-ca"
"""The common name of the OVN databases' CA, which is also the name of its Secret."""
_DAYS: Final = "3650"  # as in Kube-OVN
_CURVE: Final = ("-pkeyopt", "ec_paramgen_curve:prime256v1")
_NEW_KEY: Final = ("-newkey", "ec", *_CURVE, "-nodes")
_PRINT_SUBJECT: Final = ("-noout", "-subject", "-nameopt", "RFC2253")
_SUBJECT: Final = re.compile(r"^subject=CN=([A-Za-z0-9][A-Za-z0-9._-]{0,63})$", re.MULTILINE)
_CERTIFICATE: Final = re.compile(r"-----BEGIN CERTIFICATE-----.+?-----END CERTIFICATE-----\n?", re.DOTALL)


class CertificateError(ToolError):
    """A key or certificate cannot be created, read or used."""


def each(certificates: str) -> list[str]:
    """Split a PEM bundle into its certificates."""
    return _CERTIFICATE.findall(certificates)


def have_key(file: Path) -> None:
    """Create a private key unless the file exists."""
    if not file.exists():
        file.parent.mkdir(parents=True, exist_ok=True)
        new = file.with_name(f".{file.name}")
        new.touch(mode=0o600)
        _openssl("genpkey", "-algorithm", "EC", *_CURVE, "-out", new)
        new.replace(file)


def make_request(key: Path, name: str) -> str:
    """Return a certificate request for the subject `CN=name`."""
    return _openssl("req", "-new", "-key", key, "-subj", f"/CN={name}") + "\n"


def make_authority(name: str = DATABASE_CA) -> dict[str, bytes]:
    """Create a CA, and return its `cacert` and `cakey`."""
    with tempfile.TemporaryDirectory(prefix="ovnbridge-ca-") as directory:
        subject = ("-subj", f"/CN={name}", "-addext", "keyUsage=critical,keyCertSign,cRLSign")
        files = ("-keyout", "cakey", "-out", "cacert")
        _openssl("req", "-x509", "-new", *_NEW_KEY, "-days", _DAYS, *subject, *files, cwd=directory)
        return {name: Path(directory, name).read_bytes() for name in ("cacert", "cakey")}


def make_certificate(authority: dict[str, bytes]) -> dict[str, bytes]:
    """Create a key and a certificate for `CN=ovn`, and return `cacert`, `cert` and `key`."""
    with tempfile.TemporaryDirectory(prefix="ovnbridge-cert-") as directory:
        _openssl("req", "-new", *_NEW_KEY, "-subj", "/CN=ovn", "-keyout", "key", "-out", "request", cwd=directory)
        certificate = sign(authority, Path(directory, "request").read_bytes(), _DAYS)
        return {"cacert": authority["cacert"], "cert": certificate, "key": Path(directory, "key").read_bytes()}


def make_self_signed(names: tuple[str, ...], *, for_peer: bool = False) -> tuple[bytes, bytes]:
    """Return a self-signed server certificate for these DNS names, valid for ten years, and its key.

    With `for_peer`, a client can use it too, and its subject is the first name.
    """
    subject = names[0] if for_peer else "kube-ovn-webhook"
    usage = "serverAuth,clientAuth" if for_peer else "serverAuth"
    alternatives = ",".join(f"DNS:{name}" for name in names)
    lines = (
        *("[req]", "prompt=no", "distinguished_name=subject", "x509_extensions=extensions"),
        *("[subject]", f"CN={subject}"),
        *("[extensions]", "basicConstraints=critical,CA:TRUE", f"extendedKeyUsage={usage}"),
        f"subjectAltName={alternatives}\n",
    )
    with tempfile.TemporaryDirectory(prefix="ovnbridge-cert-") as directory:
        Path(directory, "openssl.cnf").write_text("\n".join(lines))
        files = ("-config", "openssl.cnf", "-keyout", "key", "-out", "cert")
        _openssl("req", "-x509", "-new", *_NEW_KEY, "-days", _DAYS, *files, cwd=directory)
        return Path(directory, "cert").read_bytes(), Path(directory, "key").read_bytes()


def sign(authority: dict[str, bytes], request: bytes, days: str) -> bytes:
    """Sign a request with a CA. The certificate has the request's subject."""
    with tempfile.TemporaryDirectory(prefix="ovnbridge-cert-") as directory:
        for name, content in {**authority, "request": request}.items():
            Path(directory, name).write_bytes(content)
        signed_by = ("-CA", "cacert", "-CAkey", "cakey", "-CAcreateserial")
        _openssl("x509", "-req", "-in", "request", *signed_by, "-days", days, "-out", "cert", cwd=directory)
        return Path(directory, "cert").read_bytes()


def requested_name(request: bytes) -> str:
    """Verify a request and return its common name. The subject must contain nothing else."""
    with tempfile.TemporaryDirectory(prefix="ovnbridge-cert-") as directory:
        Path(directory, "request").write_bytes(request)
        subject = _openssl("req", "-in", "request", "-verify", *_PRINT_SUBJECT, cwd=directory)
    common_name = _SUBJECT.search(subject)
    if common_name is None:
        raise CertificateError(f"the request is for {subject!r}, not for CN=NAME alone")
    return common_name[1]


def is_issued_to(certificate: Path, name: str) -> bool:
    """Return whether a certificate is readable and its subject is exactly `CN=name`. Does not raise."""
    return _try_openssl("x509", "-in", certificate, *_PRINT_SUBJECT) == f"subject=CN={name}"


def is_signed_by(certificate: Path, ca: Path) -> bool:
    """Return whether a certificate is valid now and signed by this CA. Does not raise."""
    return _try_openssl("verify", "-CAfile", ca, certificate) is not None


def outlasts(certificate: Path, seconds: int) -> bool:
    """Return whether a certificate is readable and does not expire within `seconds`. Does not raise."""
    return _try_openssl("x509", "-in", certificate, "-noout", "-checkend", str(seconds)) is not None


def validity(certificate: Path) -> tuple[float, float]:
    """Return a certificate's notBefore and notAfter as Unix times."""
    dates = _openssl("x509", "-in", certificate, "-noout", "-dates")
    begin, end = (ssl.cert_time_to_seconds(line.partition("=")[2]) for line in dates.splitlines())
    return begin, end


def _try_openssl(*arguments: str | Path) -> str | None:
    try:
        return _openssl(*arguments)
    except CertificateError:
        return None


def _openssl(*arguments: str | Path, cwd: str | None = None) -> str:
    try:
        return run("openssl", *arguments, cwd=cwd)
    except ToolError as error:
        raise CertificateError(str(error) if str(error).startswith("openssl") else f"openssl: {error}") from None
