"""Certificates of encrypted tunnels: asked for, renewed, and of another authority without a moment of distrust."""

from __future__ import annotations

import base64
import subprocess
import time
from pathlib import Path
from typing import Any

import pytest

from ovnbridge.kube import blocking
from ovnbridge.node.ipsec.keys import TunnelKeys
from ovnbridge.ovn.tools import ToolError
from ovnbridge.pki.openssl import make_authority, sign

DAYS = 86400


class Cluster:
    """The API server and the controller, as far as a node's certificate needs them."""

    def __init__(self) -> None:
        self.authority = make_authority("first")
        self.trusted = [self.authority]
        self.signs = True
        self.away = False
        self.requests: list[dict[str, Any]] = []

    def call(self, path: str, body: Any = None) -> Any:
        if self.away:
            raise ToolError("no answer")
        if "/configmaps/" in path:
            return {"data": {"cacert": "".join(one["cacert"].decode() for one in self.trusted)}}
        if body is not None:
            self.requests.append(body)
            return {"metadata": {"name": f"request-{len(self.requests)}"}}
        if not self.signs:
            return {"status": {}}
        signed = sign(self.authority, base64.b64decode(self.requests[-1]["spec"]["request"]), "10")
        return {"status": {"certificate": base64.b64encode(signed).decode()}}


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Cluster:
    made = Cluster()
    monkeypatch.setattr(blocking, "request", made.call)
    return made


def believed(directory: Path, authority: dict[str, bytes]) -> bool:
    """Whether openssl verifies the certificate, as another node that trusts this CA would."""
    (directory / "other").write_bytes(authority["cacert"])
    command = ["openssl", "verify", "-CAfile", directory / "other", directory / "x509" / "tunnels.pem"]
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


def test_asked_for_and_renewed_after_half_of_its_life(cluster: Cluster, tmp_path: Path) -> None:
    passed = 0.0
    keys = TunnelKeys(tmp_path, "n1", 10 * DAYS, now=lambda: time.time() + passed)
    cluster.signs = False
    with pytest.raises(ToolError, match="request-1 is not signed yet"):
        keys.look("chassis-1")
    cluster.signs = True
    assert keys.look("chassis-1") == ""
    (request,) = cluster.requests
    assert request["metadata"]["generateName"] == "ovn-ipsec-n1-"
    assert {name: request["spec"][name] for name in ("signerName", "usages", "expirationSeconds")} == {
        "signerName": "kubeovn.io/signer",
        "usages": ["ipsec tunnel"],
        "expirationSeconds": 10 * DAYS,
    }
    assert believed(tmp_path, cluster.authority)
    assert (tmp_path / "private" / "tunnels.pem").stat().st_mode & 0o077 == 0

    cluster.away = True
    assert "no answer" in keys.look("chassis-1"), "it works without the API server"
    with pytest.raises(ToolError, match="no answer"):
        keys.look("chassis-2")
    cluster.away = False
    passed = 4 * DAYS
    assert keys.look("chassis-1") == ""
    assert len(cluster.requests) == 1
    passed, cluster.signs = 6 * DAYS, False
    assert "not signed yet" in keys.look("chassis-1"), "it works with the old one until there is another"
    cluster.signs = True
    before = (tmp_path / "x509" / "tunnels.pem").read_text()
    assert keys.look("chassis-1") == ""
    assert (tmp_path / "x509" / "tunnels.pem").read_text() != before
    assert keys.look("chassis-2") == ""
    assert len(cluster.requests) == 3, "a machine that is another chassis now"

    assert keys.forget()
    assert not list(tmp_path.rglob("*.pem"))
    assert not keys.forget()


def test_another_authority_signs_when_all_nodes_know_it(cluster: Cluster, tmp_path: Path) -> None:
    passed = 0.0
    keys = TunnelKeys(tmp_path, "n1", 10 * DAYS, now=lambda: time.time() + passed)
    keys.look("chassis-1")
    old, new = cluster.authority, make_authority("second")
    cluster.authority, cluster.trusted = new, [new, old]
    keys.look("chassis-1")
    assert len(list((tmp_path / "x509ca").iterdir())) == 2, "it believes those who were faster"
    assert believed(tmp_path, old)
    passed = 400
    keys.look("chassis-1")
    assert believed(tmp_path, new)
    cluster.trusted = [new]
    keys.look("chassis-1")
    assert len(list((tmp_path / "x509ca").iterdir())) == 1
    assert len(cluster.requests) == 2

    third = make_authority("third")
    cluster.authority, cluster.trusted = third, [third]
    keys.look("chassis-1")
    assert believed(tmp_path, third), "a node that was away during the change asks at once"
