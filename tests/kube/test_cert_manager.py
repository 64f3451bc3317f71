"""A node's IPsec certificate from cert-manager: the agent's and the controller's code, and a stand-in for the issuer.

The stand-in signs CertificateRequests with openssl, and writes the status that cert-manager documents.
"""

from __future__ import annotations

import asyncio
import base64
import subprocess
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import msgspec
import pytest

from ovnbridge.kube import blocking
from ovnbridge.kube.connection import Connection
from ovnbridge.model.resource import CONFIG_MAP, CUSTOM_RESOURCE_DEFINITION, POD, Resource
from ovnbridge.node.ipsec.keys import SIGNER, TunnelKeys
from ovnbridge.pki import signer
from ovnbridge.pki.cert_manager import CERTIFICATE_REQUEST, CertManagerAuthority
from ovnbridge.pki.databases import Secrets
from ovnbridge.pki.openssl import CertificateError, make_authority, sign
from ovnbridge.pki.signer import REQUEST, Issuer, NodeCertificates, Pending, SigningRequest
from ovnbridge.programs import ToolError
from tests.support.waiting import until

SPACE, DAYS = "kube-system", 86400
SCHEMA = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
DEFINITION = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "certificaterequests.cert-manager.io"},
    "spec": {
        "group": "cert-manager.io",
        "scope": "Namespaced",
        "names": {"plural": "certificaterequests", "kind": "CertificateRequest"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": SCHEMA}],
    },
}


class Scene:
    """One node and the controller. It stores the CertificateSigningRequests, which the embedded API lacks."""

    def __init__(self, connection: Connection, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.connection, self.directory = connection, directory
        self.authority = CertManagerAuthority(connection, SPACE, "company")
        issuer = Issuer(SIGNER, "kube-ovn-cni", self.authority.issue, delegate="company")
        self.signer = NodeCertificates(connection, issuer, SPACE, list)
        self.asked: list[dict[str, Any]] = []
        self.bundle: dict[str, Any] = {}
        self.uid, self.passed, patch = "", 0, connection.patch

        async def patched(resource: Resource, space: str, name: str, change: Mapping[str, Any], **more: Any) -> Any:
            if resource != REQUEST:
                return await patch(resource, space, name, change, **more)
            return self.asked[-1].setdefault("status", {}).update(change["status"])

        monkeypatch.setattr(connection, "patch", patched)
        monkeypatch.setattr(blocking, "request", self._request)

    def _request(self, path, body=None):
        return self.bundle if "/configmaps/" in path else self._call(path, body)

    def _call(self, _: str, body: Any = None) -> Any:
        if body is not None:
            extra = {f"authentication.kubernetes.io/pod-{k}": [v] for k, v in (("name", "agent"), ("uid", self.uid))}
            spec = {**body["spec"], "username": f"system:serviceaccount:{SPACE}:kube-ovn-cni", "extra": extra}
            self.asked.append({"metadata": {**body["metadata"], "name": f"csr-{len(self.asked)}"}, "spec": spec})
        return self.asked[-1]

    def keys(self, issuer: str) -> TunnelKeys:
        return TunnelKeys(self.directory, "n1", 30 * DAYS, now=lambda: time.time() + self.passed, issuer=issuer)

    async def trust(self, *authorities: dict[str, bytes]) -> None:
        secrets, content = Secrets(self.connection, SPACE), b"".join(one["cacert"] for one in authorities)
        await secrets.put("ovn-ipsec-ca", {"cacert": content}, await secrets.get("ovn-ipsec-ca"))
        await self.authority.ensure()
        self.bundle = await self.connection.get(CONFIG_MAP, SPACE, "ovn-ipsec-ca")

    async def answer(self) -> None:
        await self.signer.answer(msgspec.convert(self.asked[-1], SigningRequest))

    async def forwarded(self) -> list[dict[str, Any]]:
        return list((await self.connection.list(CERTIFICATE_REQUEST, SPACE))["items"])

    async def forward(self, keys: TunnelKeys) -> dict[str, Any]:
        """Let the node ask and the controller forward, and return the CertificateRequest."""
        with pytest.raises(ToolError, match="not signed yet"):
            keys.look("chassis-1")
        for _ in range(2):
            with pytest.raises(Pending):
                await self.answer()
        (found,) = await self.forwarded()
        return found

    async def conclude(self, found: dict[str, Any], **status: Any) -> None:
        await self.connection.patch(CERTIFICATE_REQUEST, SPACE, found["metadata"]["name"], {"status": status})
        await self.answer()
        assert await self.forwarded() == []

    async def sign(self, keys: TunnelKeys, authority: dict[str, bytes]) -> dict[str, Any]:
        found = await self.forward(keys)
        signed = sign(authority, base64.b64decode(found["spec"]["request"]), "30")
        ready = {"type": "Ready", "status": "True", "reason": "Issued"}
        await self.conclude(found, certificate=base64.b64encode(signed).decode(), conditions=[ready])
        assert keys.look("chassis-1") == ""
        (self.directory / "ca").write_bytes(authority["cacert"])
        verify = ["openssl", "verify", "-CAfile", self.directory / "ca", self.directory / "x509/tunnels.pem"]
        await asyncio.to_thread(subprocess.run, verify, check=True, capture_output=True)
        return dict(found["spec"])


@pytest.fixture
async def scene(connection: Connection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Scene:
    made = Scene(connection, tmp_path, monkeypatch)
    spec = {"nodeName": "n1", "containers": [{"name": "c", "image": "x"}]}
    pod = await connection.create(
        POD, SPACE, {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "agent"}, "spec": spec}
    )
    made.uid = pod["metadata"]["uid"]
    await connection.create(CUSTOM_RESOURCE_DEFINITION, "", DEFINITION)
    return made


async def test_the_issuer_signs_and_changes_its_ca(scene: Scene) -> None:
    first, second, keys = make_authority("first"), make_authority("second"), scene.keys("company")
    await scene.trust(second, first)
    spec = await scene.sign(keys, first)
    assert spec["issuerRef"] == {"group": "cert-manager.io", "kind": "ClusterIssuer", "name": "company"}
    assert (spec["duration"], spec["usages"]) == ("2592000s", ["digital signature", "ipsec tunnel"])
    scene.passed = DAYS
    assert (keys.look("chassis-1"), len(scene.asked)) == ("", 1), "the order of the CAs does not matter"
    await scene.trust(second)
    await scene.sign(keys, second)


@pytest.mark.parametrize("condition", [("Denied", "True", "policy"), ("Ready", "False", "Failed")])
async def test_the_node_learns_why_the_issuer_rejected_its_request(
    scene: Scene, condition: tuple[str, str, str]
) -> None:
    await scene.trust(make_authority())
    keys, output = scene.keys("company"), dict(zip(("type", "status", "reason"), condition, strict=True))
    await scene.conclude(await scene.forward(keys), conditions=[{**output, "message": "too long"}])
    with pytest.raises(ToolError, match="ClusterIssuer company: too long"):
        keys.look("chassis-1")


@pytest.mark.parametrize("issuer", ["", "another"])
async def test_agent_and_controller_must_name_the_same_issuer(scene: Scene, issuer: str) -> None:
    await scene.trust(make_authority())
    keys = scene.keys(issuer)
    with pytest.raises(ToolError, match="not signed yet"):
        keys.look("chassis-1")
    await scene.answer()
    with pytest.raises(ToolError, match="controller uses ClusterIssuer company"):
        keys.look("chassis-1")
    assert await scene.forwarded() == []


async def test_what_is_missing_is_named(connection: Connection) -> None:
    authority = CertManagerAuthority(connection, SPACE, "company")
    with pytest.raises(CertificateError, match="into key cacert of Secret ovn-ipsec-ca"):
        await authority.ensure()
    with pytest.raises(CertificateError, match="cert-manager is not installed"):
        await authority.issue(b"request", 0)


async def test_the_controller_asks_again_until_the_issuer_answers(
    scene: Scene, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(signer, "_RETRY_SECONDS", 0.05)
    monkeypatch.setattr(signer.Reflector, "run", lambda _: asyncio.sleep(0))
    await scene.trust(make_authority())
    with pytest.raises(ToolError, match="not signed yet"):
        scene.keys("company").look("chassis-1")
    running = asyncio.create_task(scene.signer.run(scene.connection))
    try:
        scene.signer.apply(REQUEST, "csr-0", msgspec.convert(scene.asked[0], SigningRequest))
        await until(scene.forwarded)
        name, status = (await scene.forwarded())[0]["metadata"]["name"], {"certificate": "c2lnbmVk"}
        await scene.connection.patch(CERTIFICATE_REQUEST, SPACE, name, {"status": status})
        await until(lambda: scene.asked[0].get("status", {}).get("certificate") == status["certificate"])
    finally:
        running.cancel()
