"""OVN_TLS_DIR names the directory of the three TLS files, and a flag takes precedence for its own file."""

import pytest

from ovnbridge.ovn.remotes import TLS_FLAGS, tls_files
from ovnbridge.settings import parse


@pytest.mark.parametrize(
    ("directory", "arguments", "expected"),
    [
        ("", [], ("/var/run/tls/key", "/var/run/tls/cert", "/var/run/tls/cacert")),
        ("/keys", [], ("/keys/key", "/keys/cert", "/keys/cacert")),
        ("/keys", ["--ovn-db-ca-cert=/ca.pem"], ("/keys/key", "/keys/cert", "/ca.pem")),
    ],
)
def test_the_variable_is_read_with_the_flags(monkeypatch, directory, arguments, expected):
    monkeypatch.setenv("OVN_TLS_DIR", directory)
    files = tls_files(parse(TLS_FLAGS, arguments, prog="ovnbridge")[0])
    assert (files.private_key, files.certificate, files.ca_certificate) == expected
