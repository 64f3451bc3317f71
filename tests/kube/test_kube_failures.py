"""Both clients of the API server, and the node's check of IP objects, against each failure of a server with TLS."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager
from urllib.parse import urlsplit

import pytest
from aiohttp import web
from msgspec.structs import replace

from ovnbridge.kube import access, blocking
from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.crd.address import IP
from ovnbridge.model.resource import POD
from ovnbridge.node.cni import verify
from ovnbridge.node.cni.attachment import Attachment
from ovnbridge.node.cni.result import Address
from ovnbridge.programs import ToolError
from tests.support import tls
from tests.support.cluster import ip

MAC = "02:00:00:00:00:01"
LEASE = ip("a/web", "s1", "10.21.0.2", mac=MAC)
ATTACHMENT = Attachment(
    port="web.a",
    owner="web",
    namespace="a",
    pod_uid="first",
    provider="ovn",
    subnet="s1",
    mac=MAC,
    addresses=(Address(ip="10.21.0.2", cidr="10.21.0.0/24"),),
)
NO_REPLY = 0


class Api:
    """A server that gives every request the same status and, with 200, the same object."""

    def __init__(self):
        self.status = 200
        self.body = LEASE
        self.tokens = []

    async def handle(self, request):
        self.tokens.append(request.headers.get("Authorization"))
        if self.status == NO_REPLY:
            request.transport.abort()
        failure = {"kind": "Status", "code": self.status, "reason": "Planted", "message": "as the test wants"}
        return web.json_response(self.body if self.status == 200 else failure, status=self.status or 500)


@pytest.fixture
def in_pod(tmp_path, monkeypatch):
    """Start a server with one certificate, for a pod that trusts another or the same. Yield it and a connection."""

    @asynccontextmanager
    async def start(presented=("localhost",), trusted=("localhost",)):
        api = Api()
        (tmp_path / "token").write_text("secret")
        (tmp_path / "ca.crt").write_bytes(tls.key_pair(*trusted).certificate)
        monkeypatch.setattr(access, "SERVICE_ACCOUNT", tmp_path)
        for variable in ("KUBECONFIG", "HTTPS_PROXY", "https_proxy"):
            monkeypatch.delenv(variable, raising=False)
        async with tls.server(api.handle, tls.key_pair(*presented)) as url:
            monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "localhost")
            monkeypatch.setenv("KUBERNETES_SERVICE_PORT", str(urlsplit(url).port))
            cluster = {"server": url, "certificate-authority": str(tmp_path / "ca.crt")}
            (tmp_path / "kubeconfig").write_text(
                f"{{current-context: c, contexts: [{{name: c, context: {{cluster: c, user: u}}}}],"
                f" clusters: [{{name: c, cluster: {cluster}}}], users: [{{name: u, user: {{token: secret}}}}]}}"
            )
            connection = await Connection.open(kubeconfig=str(tmp_path / "kubeconfig"))
            try:
                yield api, connection
            finally:
                await connection.close()

    return start


@pytest.mark.parametrize(
    ("presented", "trusted"),
    [(("localhost",), ("localhost", "another")), (("other.example",), ("other.example",))],
    ids=["another CA", "another name"],
)
async def test_a_server_that_cannot_be_verified_gets_no_token(in_pod, presented, trusted):
    async with in_pod(presented, trusted) as (api, connection):
        with pytest.raises(ApiError, match="CERTIFICATE_VERIFY_FAILED"):
            await connection.get(POD, "a", "web")
        with pytest.raises(ToolError, match="CERTIFICATE_VERIFY_FAILED"):
            await asyncio.to_thread(blocking.request, "/api/v1/nodes")
    assert api.tokens == []


async def test_the_blocking_client_takes_only_success_for_an_object_and_only_404_for_its_absence(in_pod):
    async with in_pod() as (api, _):
        for api.status in (NO_REPLY, 301, 401, 403, 404, 409, 429, 500, 503):
            with pytest.raises(ToolError) as raised:
                await asyncio.to_thread(blocking.request, "/api/v1/nodes")
            assert isinstance(raised.value, blocking.NotFound) == (api.status == 404), api.status
        api.status = 200
        assert await asyncio.to_thread(blocking.request, "/api/v1/nodes") == LEASE
    assert set(api.tokens) == {"Bearer secret"}


async def is_confirmed(ledger, attachment=ATTACHMENT):
    return isinstance(await ledger.confirm(attachment), IP)


@pytest.mark.parametrize("status", [NO_REPLY, 401, 403, 404, 500])
async def test_only_an_outage_lets_a_sandbox_start_with_the_ip_object_that_its_pod_had(in_pod, status):
    async with in_pod() as (api, connection):
        ledger = verify.Ledger(connection, failures=(ApiError,))
        api.status = status
        assert not await is_confirmed(ledger), "it was never verified"
        api.status = 200
        assert await is_confirmed(ledger)
        api.status = status
        for _ in range(2):
            assert await is_confirmed(ledger) == (status == NO_REPLY)
        assert not await is_confirmed(ledger, replace(ATTACHMENT, pod_uid="second")), "a new pod of the same name"
        assert not await is_confirmed(ledger, replace(ATTACHMENT, mac="02:00:00:00:00:02")), "edited annotations"


async def test_an_unreadable_ip_object_confirms_nothing(in_pod):
    async with in_pod() as (api, connection):
        api.body = LEASE | {"spec": {"podName": 7}}
        assert "cannot be read" in await verify.Ledger(connection, failures=(ApiError,)).confirm(ATTACHMENT)


async def test_the_ip_objects_that_were_verified_last_are_remembered(in_pod, monkeypatch):
    monkeypatch.setattr(verify, "_REMEMBERED", 2)
    attachments = {port: replace(ATTACHMENT, port=port) for port in "abcd"}
    async with in_pod() as (api, connection):
        ledger = verify.Ledger(connection, failures=(ApiError,))
        for port in "abacad":
            assert await is_confirmed(ledger, attachments[port])
        api.status = NO_REPLY
        assert [port for port in "abcd" if await is_confirmed(ledger, attachments[port])] == ["a", "d"]


@pytest.mark.parametrize(
    ("status", "node", "may_run"),
    [(200, "n1", True), (200, "n2", False), (404, "", False), (NO_REPLY, "", True), (403, "", True), (500, "", True)],
)
async def test_only_a_definite_answer_says_that_a_pod_has_left_the_node(in_pod, status, node, may_run):
    async with in_pod() as (api, connection):
        api.status = status
        api.body = {"spec": {"nodeName": node}}
        assert await verify.Ledger(connection, failures=(ApiError,)).pod_may_run("a/web", "n1") == may_run
