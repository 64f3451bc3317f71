"""The controller makes the databases' certificates and renews them; all controllers have the same."""

from __future__ import annotations

import asyncio
import base64
import ssl
import subprocess
import time
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import pytest

from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.resource import POD
from ovnbridge.ovsdb.transport import TlsFiles, tls_context
from ovnbridge.pki.databases import DatabaseCertificates
from ovnbridge.pki.openssl import CertificateError, make_authority, make_certificate
from ovnbridge.pki.serving import SECRET


def files(directory: Path) -> TlsFiles:
    names = (str(directory / name) for name in ("key", "cert", "cacert"))
    return TlsFiles(*names)


async def test_made_once_shared_and_renewed(
    connection: Connection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("ENABLE_SSL", "true")
    member = {"metadata": {"name": "ovn-central-x", "labels": {"app": "ovn-central"}}}
    container = {"name": "nb", "image": "ovnbridge"}
    await connection.create(POD, "kube-system", {**member, "spec": {"containers": [container]}})

    async def reported() -> str:
        pod = await connection.get(POD, "kube-system", "ovn-central-x")
        secret = await connection.get(SECRET, "kube-system", "kube-ovn-tls")
        assert pod["metadata"]["annotations"]["ovnbridge.io/certificate"] == secret["metadata"]["resourceVersion"]
        return str(secret["metadata"]["resourceVersion"])

    directories = [tmp_path / str(number) for number in range(3)]
    controllers = [DatabaseCertificates(connection, "kube-system", files(one)) for one in directories]
    await asyncio.gather(*(controller.ensure() for controller in controllers))
    first = {(one / "cert").read_bytes() for one in directories}
    assert len(first) == 1
    version = await reported()
    assert tls_context(files(directories[0])).verify_mode == ssl.CERT_REQUIRED
    authority = (directories[0] / "cacert").read_bytes()

    monkeypatch.setenv("KUBE_OVN_TLS_ROTATION_INTERVAL", "1ms")
    await DatabaseCertificates(connection, "kube-system", files(directories[0])).ensure()
    monkeypatch.delenv("KUBE_OVN_TLS_ROTATION_INTERVAL")
    assert await reported() != version, "a kubelet looks at a mounted Secret at once when the pod changes"
    await controllers[1].ensure()
    assert (directories[0] / "cert").read_bytes() == (directories[1] / "cert").read_bytes() not in first
    assert (directories[1] / "cacert").read_bytes() == authority, "certificates of before and after trust each other"

    await connection.delete(SECRET, "kube-system", "ovnbridge-node-ca")
    await controllers[0].ensure()
    await reported()
    nodes = await controllers[0].nodes_authority()
    secret = await connection.get(SECRET, "kube-system", "kube-ovn-tls")
    assert base64.b64decode(secret["data"]["nodes"]) == nodes["cacert"], "the databases know who signs from now on"


async def test_nothing_is_made_where_databases_speak_clear_text(connection: Connection, tmp_path: Path) -> None:
    await DatabaseCertificates(connection, "kube-system", files(tmp_path)).ensure()
    with pytest.raises(ApiError) as rejected:
        await connection.get(SECRET, "kube-system", "kube-ovn-tls")
    assert rejected.value.status == 404


YEAR = 365 * 86400


async def store_foreign_secret(connection: Connection) -> dict[str, bytes]:
    """Store a Secret as Kube-OVN's chart does: a certificate of ten years, and no key of its CA."""
    content = make_certificate(make_authority("kube-ovn-ca"))
    annotations = {"meta.helm.sh/release-name": "kube-ovn", "ovnbridge.io/made": "2001-01-01T00:00:00+00:00"}
    data = {name: base64.b64encode(value).decode() for name, value in content.items()}
    metadata = {"name": "kube-ovn-tls", "annotations": annotations}
    await connection.create(SECRET, "kube-system", {"metadata": metadata, "data": data})
    return content


async def content_after(years: float, connection: Connection, directory: Path) -> dict[str, bytes]:
    """Run the controller's check some years from now, and return the Secret's content."""
    later = SimpleNamespace(time=lambda: time.time() + years * YEAR)
    with mock.patch("ovnbridge.pki.databases.time", later):
        await DatabaseCertificates(connection, "kube-system", files(directory)).ensure()
    secret = await connection.get(SECRET, "kube-system", "kube-ovn-tls")
    assert secret["metadata"]["annotations"]["meta.helm.sh/release-name"] == "kube-ovn"
    return {name: base64.b64decode(value) for name, value in secret["data"].items()}


def accept_each_other(first: dict[str, bytes], second: dict[str, bytes], directory: Path) -> bool:
    """Return whether openssl verifies the certificate of each with the CAs of the other."""
    for verifier, peer in ((first, second), (second, first)):
        (directory / "trusted").write_bytes(verifier["cacert"])
        command = ["openssl", "verify", "-CAfile", directory / "trusted"]
        if subprocess.run(command, input=peer["cert"], capture_output=True).returncode:
            return False
    return True


async def test_another_ca_is_kept_and_its_certificate_is_replaced_in_two_steps(connection, tmp_path, monkeypatch):
    monkeypatch.setenv("ENABLE_SSL", "true")
    original = await store_foreign_secret(connection)
    for years in (0, 4.9):
        assert original.items() <= (await content_after(years, connection, tmp_path)).items()

    refreshed = await content_after(5.1, connection, tmp_path)
    assert refreshed["cacert"] != original["cacert"]
    assert accept_each_other(original, refreshed, tmp_path)
    assert await content_after(7.4, connection, tmp_path) == refreshed

    renewed = await content_after(7.7, connection, tmp_path)
    assert renewed["cert"] != original["cert"]
    assert original["cacert"] in renewed["cacert"]
    assert accept_each_other(refreshed, renewed, tmp_path)


async def test_an_expired_certificate_and_its_ca_are_replaced_at_once(connection, tmp_path, monkeypatch):
    monkeypatch.setenv("ENABLE_SSL", "true")
    original = await store_foreign_secret(connection)
    renewed = await content_after(10.1, connection, tmp_path)
    assert original["cacert"] not in renewed["cacert"]
    assert accept_each_other(renewed, renewed, tmp_path)


async def test_a_secret_that_the_controller_may_not_update_is_used(server, connection, tmp_path, monkeypatch):
    monkeypatch.setenv("ENABLE_SSL", "true")
    original = await store_foreign_secret(connection)
    server.faults.fail(403, count=None, match="PUT .*/secrets/")
    assert await content_after(0, connection, tmp_path) == original
    assert (tmp_path / "cert").read_bytes() == original["cert"]


async def test_a_tenant_cluster_only_reads_the_copy_of_a_hosted_secret(
    connection: Connection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("ENABLE_SSL", "true")
    monkeypatch.setenv("OVN_DB_EXTERNAL", "true")
    monkeypatch.setenv("KUBE_OVN_TLS_ROTATION_INTERVAL", "1ms")
    certificates = DatabaseCertificates(connection, "kube-system", files(tmp_path))
    with pytest.raises(CertificateError, match="copy it from the namespace of the databases"):
        await certificates.ensure()
    assert (await connection.list(SECRET, "kube-system"))["items"] == []

    nodes = make_authority("nodes")
    content = make_certificate(make_authority("hosted")) | {"nodes": nodes["cacert"], "nodes-key": nodes["cakey"]}
    data = {name: base64.b64encode(value).decode() for name, value in content.items()}
    copy = await connection.create(SECRET, "kube-system", {"metadata": {"name": "kube-ovn-tls"}, "data": data})
    await certificates.ensure()
    assert (tmp_path / "cert").read_bytes() == content["cert"]
    assert await certificates.nodes_authority() == nodes
    (secret,) = (await connection.list(SECRET, "kube-system"))["items"]
    assert secret["metadata"]["resourceVersion"] == copy["metadata"]["resourceVersion"]
