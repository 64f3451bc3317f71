"""The controller makes the databases' certificates and renews them; all controllers have the same."""

from __future__ import annotations

import asyncio
import base64
import ssl
from pathlib import Path

import pytest

from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.resource import POD
from ovnbridge.ovsdb.transport import TlsFiles, tls_context
from ovnbridge.pki.databases import DatabaseCertificates
from ovnbridge.webhook.server import SECRET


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

    async def told() -> str:
        pod = await connection.get(POD, "kube-system", "ovn-central-x")
        secret = await connection.get(SECRET, "kube-system", "kube-ovn-tls")
        assert pod["metadata"]["annotations"]["ovnbridge.io/certificate"] == secret["metadata"]["resourceVersion"]
        return str(secret["metadata"]["resourceVersion"])

    directories = [tmp_path / str(number) for number in range(3)]
    controllers = [DatabaseCertificates(connection, "kube-system", files(one)) for one in directories]
    await asyncio.gather(*(controller.ensure() for controller in controllers))
    first = {(one / "cert").read_bytes() for one in directories}
    assert len(first) == 1
    version = await told()
    assert tls_context(files(directories[0])).verify_mode == ssl.CERT_REQUIRED
    authority = (directories[0] / "cacert").read_bytes()

    monkeypatch.setenv("KUBE_OVN_TLS_ROTATION_INTERVAL", "1ms")
    await DatabaseCertificates(connection, "kube-system", files(directories[0])).ensure()
    monkeypatch.delenv("KUBE_OVN_TLS_ROTATION_INTERVAL")
    assert await told() != version, "a kubelet looks at a mounted Secret at once when the pod changes"
    await controllers[1].ensure()
    assert (directories[0] / "cert").read_bytes() == (directories[1] / "cert").read_bytes() not in first
    assert (directories[1] / "cacert").read_bytes() == authority, "certificates of before and after trust each other"

    await connection.delete(SECRET, "kube-system", "ovnbridge-node-ca")
    await controllers[0].ensure()
    await told()
    nodes = await controllers[0].nodes_authority()
    secret = await connection.get(SECRET, "kube-system", "kube-ovn-tls")
    assert base64.b64decode(secret["data"]["nodes"]) == nodes["cacert"], "the databases know who signs from now on"


async def test_nothing_is_made_where_databases_speak_clear_text(connection: Connection, tmp_path: Path) -> None:
    await DatabaseCertificates(connection, "kube-system", files(tmp_path)).ensure()
    with pytest.raises(ApiError) as refused:
        await connection.get(SECRET, "kube-system", "kube-ovn-tls")
    assert refused.value.status == 404
