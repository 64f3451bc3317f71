"""Who gets a node's certificate. Each denied request differs from the signed one in a single, valid detail."""

import asyncio
import base64
from types import SimpleNamespace

import msgspec
import pytest

from ovnbridge.model.kube import Node
from ovnbridge.model.resource import POD
from ovnbridge.pki import openssl, signer
from ovnbridge.pki.signer import REQUEST, Issuer, NodeCertificates, Pending, SigningRequest
from tests.support.cluster import node
from tests.support.waiting import until

SPACE = "kube-system"
CERTIFICATE = b"signed"


class Scene:
    """Records the status of the CertificateSigningRequests, which the embedded API lacks."""

    def __init__(self, connection, key, uids):
        self.key = key
        self.uids = uids
        self.status = {}
        self.delays = 0
        nodes = [msgspec.convert(node(f"n{n}", f"172.30.0.{n}", chassis=f"chassis-{n}"), Node) for n in (1, 2)]
        api = SimpleNamespace(get=connection.get, patch=self.patch)
        self.signer = NodeCertificates(api, Issuer("signer", "agents", self.issue), SPACE, lambda: nodes)

    async def patch(self, _resource, _space, name, change, subresource):
        self.status.setdefault(name, {}).update(change["status"])

    async def issue(self, _request, _seconds):
        if self.delays:
            self.delays -= 1
            raise Pending
        return CERTIFICATE

    def request(self, name="csr", chassis="chassis-1", account=f"{SPACE}:agents", pod="agent-1", uid_of="", **status):
        bound = {"name": pod, "uid": self.uids.get(uid_of or pod, "")}
        spec = {
            "request": base64.b64encode(openssl.make_request(self.key, chassis).encode()).decode(),
            "username": f"system:serviceaccount:{account}",
            "extra": {f"authentication.kubernetes.io/pod-{part}": [value] for part, value in bound.items()},
        }
        return msgspec.convert({"metadata": {"name": name}, "spec": spec, "status": status}, SigningRequest)

    def signed(self):
        return {name for name, status in self.status.items() if "certificate" in status}


@pytest.fixture
async def scene(connection, tmp_path):
    uids = {}
    for name, node_name in {"agent-1": "n1", "agent-2": "n2", "unscheduled": ""}.items():
        spec = {"nodeName": node_name, "containers": [{"name": "c", "image": "x"}]}
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
        uids[name] = (await connection.create(POD, SPACE, pod))["metadata"]["uid"]
    openssl.have_key(tmp_path / "key")
    return Scene(connection, tmp_path / "key", uids)


@pytest.mark.parametrize("chassis", ["chassis-1", "not-registered-yet"])
async def test_a_node_gets_a_certificate_for_its_chassis(scene, chassis):
    await scene.signer.answer(scene.request(chassis=chassis))
    assert base64.b64decode(scene.status["csr"]["certificate"]) == CERTIFICATE
    assert [condition["type"] for condition in scene.status["csr"]["conditions"]] == ["Approved"]


@pytest.mark.parametrize(
    ("difference", "words"),
    [
        ({"chassis": "chassis-2"}, "belongs to node n2, not to n1"),
        ({"chassis": "chassis-1/CN=chassis-2"}, "not for CN=NAME alone"),
        ({"pod": "agent-2"}, "belongs to node n1, not to n2"),
        ({"account": "shop:agents"}, "not the service account"),
        ({"account": f"{SPACE}:agents-2"}, "not the service account"),
        ({"uid_of": "agent-2"}, "was replaced"),
        ({"pod": "unscheduled"}, "has no node"),
        ({"pod": "deleted"}, "does not exist"),
        ({"pod": ""}, "not bound to a pod"),
    ],
)
async def test_anothers_chassis_account_or_pod_is_denied(scene, difference, words):
    await scene.signer.answer(scene.request(**difference))
    (condition,) = scene.status["csr"]["conditions"]
    assert condition["type"] == "Denied"
    assert words in condition["message"]
    assert not scene.signed()


async def test_only_pending_requests_are_signed_and_a_slow_issuer_is_asked_again(scene, monkeypatch):
    monkeypatch.setattr(signer, "Reflector", lambda **_: SimpleNamespace(run=asyncio.Event().wait))
    monkeypatch.setattr(signer, "_RETRY_SECONDS", 0.01)
    statuses = {
        "denied": {"conditions": [{"type": "Denied"}]},
        "failed": {"conditions": [{"type": "Failed"}]},
        "done": {"certificate": "eA=="},
        "deleted": {},
        "approved": {"conditions": [{"type": "Approved"}]},
        "new": {},
    }
    scene.delays = 2
    scene.signer.replace(REQUEST, {name: scene.request(name, **status) for name, status in statuses.items()})
    scene.signer.apply(REQUEST, "deleted", None)
    running = asyncio.create_task(scene.signer.run(None))
    try:
        await until(lambda: "new" in scene.signed())
    finally:
        running.cancel()
    assert scene.signed() == {"approved", "new"}
