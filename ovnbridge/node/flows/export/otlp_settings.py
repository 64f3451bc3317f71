"""Reads the environment variables of OpenTelemetry's exporters. A variable for logs overrides the general one."""

from __future__ import annotations

import os
import ssl
from collections.abc import Mapping
from typing import Final, NamedTuple
from urllib.parse import unquote

from ovnbridge.settings import Unusable, comma_list

_PREFIXES: Final = ("OTEL_EXPORTER_OTLP_LOGS_", "OTEL_EXPORTER_OTLP_")
_DEFAULT_MILLISECONDS: Final = "10000"


class _Variable(NamedTuple):
    name: str
    value: str


class Settings:
    """The headers, the compression, the time-out and the certificates. Raises Unusable."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        def variable(suffix: str) -> _Variable:
            names = [prefix + suffix for prefix in _PREFIXES]
            name = next(filter(environment.get, names), names[-1])
            return _Variable(name, environment.get(name, "").strip())

        self.headers = _headers(variable("HEADERS"))
        self.gzip = _is_gzip(variable("COMPRESSION"))
        self.seconds = _seconds(variable("TIMEOUT"))
        self._authority = variable("CERTIFICATE")
        self._certificate = variable("CLIENT_CERTIFICATE")
        self._key = variable("CLIENT_KEY")
        if self._key.value and not self._certificate.value:
            raise Unusable(f"{self._key.name} needs {self._certificate.name}")
        self._context: ssl.SSLContext | None = None
        self._loaded: list[tuple[int, int]] = []

    def context(self) -> ssl.SSLContext:
        """Return the TLS context. It is a new one if a file has been renewed. Raises Unusable, but only at first."""
        try:
            files = [os.stat(file.value) for file in (self._authority, self._certificate, self._key) if file.value]
        except OSError:
            files = []
        versions = [(file.st_ino, file.st_mtime_ns) for file in files]
        if self._context is None or versions != self._loaded:
            try:
                self._context = self._load()
                self._loaded = versions
            except Unusable:  # A certificate and its key are not always replaced at once.
                if self._context is None:
                    raise
        return self._context

    def _load(self) -> ssl.SSLContext:
        authority, certificate = self._authority, self._certificate
        try:
            context = ssl.create_default_context(cafile=authority.value or None)
        except OSError as error:
            problem = f"{authority.value} is no readable file of PEM certificates"
            raise Unusable(f"{authority.name}: {problem}: {error}") from error
        try:
            if certificate.value:  # Without a password, OpenSSL would ask for one on the terminal.
                context.load_cert_chain(certificate.value, self._key.value or None, password="")
        except OSError as error:
            problem = "must be readable PEM files of a certificate and its unencrypted key"
            raise Unusable(f"{certificate.name} and {self._key.name} {problem}: {error}") from error
        return context


def _headers(variable: _Variable) -> dict[str, str]:
    headers = {}
    for entry in comma_list(variable.value):
        name, equals, value = (part.strip() for part in entry.partition("="))
        line = name + unquote(value)
        if not (name and equals and line.isascii() and line.isprintable()) or ":" in name:
            raise Unusable(f"{variable.name} must have the form name=value,name=value, in printable ASCII")
        headers[name] = unquote(value)
    return headers


def _is_gzip(variable: _Variable) -> bool:
    if variable.value.lower() not in ("", "none", "gzip"):
        raise Unusable(f"{variable.name} must be gzip or none")
    return variable.value.lower() == "gzip"


def _seconds(variable: _Variable) -> float:
    milliseconds = variable.value or _DEFAULT_MILLISECONDS
    if not (milliseconds.isdecimal() and len(milliseconds) < 10 and int(milliseconds) > 0):
        raise Unusable(f"{variable.name} must be a positive number of milliseconds")
    return int(milliseconds) / 1000
