"""The HTTPS side of the webhook: its replies, the names in its certificate, and how it keeps the caBundle."""

from __future__ import annotations

import argparse
import asyncio
import base64
import ssl
from types import SimpleNamespace
from unittest.mock import Mock

import aiohttp
import pytest

from ovnbridge.kube.connection import ApiError
from ovnbridge.pki.openssl import CertificateError
from ovnbridge.webhook import certificate
from ovnbridge.webhook.server import AdmissionServer, inject
from tests.support.tls import key_pair
from tests.support.virtual_time import in_virtual_time

BUNDLE = base64.b64encode(key_pair("localhost").certificate).decode()


def answer(body):
    if body == b"malformed":
        raise ValueError("no review")
    if body == b"outage":
        raise ApiError(500, "InternalError", "etcd")
    return b"%d" % len(body)


async def restrict(body):
    return b"-" + answer(body)


async def posted(path, body, answer=answer, **options):
    server = AdmissionServer(answer, malformed=ValueError, unready=lambda: None, **options)
    pair = key_pair("localhost")
    server.use(pair)
    await server.listen("127.0.0.1", 0)
    context = ssl.create_default_context(cadata=pair.certificate.decode())
    try:
        url = f"https://localhost:{server.port}{path}"
        async with aiohttp.ClientSession() as session, session.post(url, data=body, ssl=context) as reply:
            return reply.status, reply.content_type, await reply.text()
    finally:
        await server.close()
        with pytest.raises(ConnectionRefusedError):
            await asyncio.open_connection("127.0.0.1", server.port)


@pytest.mark.filterwarnings("ignore:Sending a large body")
@pytest.mark.parametrize(("path", "text"), [("/validating", "3145728"), ("/restricting", "-3145728")])
async def test_a_review_with_two_of_the_largest_objects_gets_json(path, text):
    assert await posted(path, bytes(3 << 20), restrict=restrict) == (200, "application/json", text)
    assert await posted(path, b"malformed", restrict=restrict) == (400, "text/plain", "no review\n")


async def test_a_review_is_answered_again_only_if_the_cache_may_be_behind(monkeypatch):
    monkeypatch.setattr("ovnbridge.webhook.server._CACHE_DELAY_SECONDS", 0)
    for body, count in ((b"stale", 2), (b"fresh", 1)):
        counted = Mock(return_value=b"reply")
        await posted("/validating", body, counted, may_be_stale=lambda *pair: pair == (b"stale", b"reply"))
        assert counted.call_count == count


async def test_a_write_that_cannot_be_judged_is_left_to_the_failure_policy():
    status, _, text = await posted("/restricting", b"outage", restrict=restrict)
    assert (status, "etcd" in text) == (503, True)
    assert (await posted("/restricting", b"{}"))[0] == 404


class Configurations:
    """Has one configuration, unless `error` is set."""

    def __init__(self, *bundles):
        self.webhooks = [{"name": f"hook{n}", "clientConfig": {"caBundle": text}} for n, text in enumerate(bundles)]
        self.error = None
        self.patches = []

    async def get(self, resource, namespace, name):
        if self.error:
            raise ApiError(self.error, "Reason", "message")
        return {"webhooks": self.webhooks}

    async def patch(self, resource, namespace, name, patch, kind):
        self.patches.append(patch)


async def test_only_a_different_bundle_is_written_and_only_to_the_webhook_that_was_read():
    api = Configurations(BUNDLE, "former")
    assert await inject(api, "name", key_pair("localhost").certificate)
    del api.webhooks[1]
    assert await inject(api, "name", key_pair("localhost").certificate)
    assert api.patches == [
        [
            {"op": "test", "path": "/webhooks/1/name", "value": "hook1"},
            {"op": "add", "path": "/webhooks/1/clientConfig/caBundle", "value": BUNDLE},
        ]
    ]
    api.error = 404
    assert await inject(api, "name", b"") is False
    api.error = 403
    with pytest.raises(ApiError):
        await inject(api, "name", b"")


class Server:
    port = 0

    def use(self, pair):
        self.pair = pair

    async def listen(self, host, port):
        assert not self.port, "the port is in use"
        self.port = port

    async def follow(self, directory):
        await asyncio.Event().wait()


@pytest.fixture
def secret(monkeypatch):
    """Stands for the shared Secret. It fails once for each of its `errors`."""
    secret = SimpleNamespace(names=None, errors=[], reads=0)

    async def shared_key_pair(connection, namespace, name, names):
        secret.reads += 1
        assert secret.reads < 100, "it does not pause"
        if secret.errors:
            raise secret.errors.pop()
        secret.names = names
        return key_pair("localhost")

    monkeypatch.setattr(certificate, "shared_key_pair", shared_key_pair)
    return secret


def serving(server, api, directory, *, inject_ca):
    names = {"webhook_service": "hook", "pod_namespace": "ovn", "webhook_secret": "s", "webhook_configuration": "c"}
    settings = argparse.Namespace(cert_dir=directory, port=8443, inject_ca=inject_ca, **names)
    return asyncio.create_task(certificate.serve_with_certificate(server, settings, api))


@in_virtual_time
async def test_the_bundle_arrives_after_failures_and_returns_after_its_removal(secret, tmp_path):
    server, api = Server(), Configurations("")
    secret.errors = [ApiError(500, "InternalError", "etcd"), CertificateError("half written")]
    api.error = 404
    task = serving(server, api, tmp_path, inject_ca=True)
    await asyncio.sleep(1)
    assert secret.reads == 1
    await asyncio.sleep(20)
    assert (server.port, server.pair) == (8443, key_pair("localhost"))
    assert {"hook.ovn.svc", "hook.ovn.svc.cluster.local"} < set(secret.names), "the API server asks for the first"
    api.error = None
    await asyncio.sleep(10)
    assert len(api.patches) == 1
    await asyncio.sleep(40)
    assert len(api.patches) == 2
    assert task.cancel()


@in_virtual_time
async def test_with_cert_manager_nothing_is_self_signed_while_its_certificate_is_late(secret, tmp_path):
    server, api = Server(), Configurations("of cert-manager")
    task = serving(server, api, tmp_path, inject_ca=False)
    await asyncio.sleep(60)
    assert server.port == 0
    pair = key_pair("localhost")
    (tmp_path / "tls.crt").write_bytes(pair.certificate)
    (tmp_path / "tls.key").write_bytes(pair.key)
    await asyncio.sleep(10)
    assert (server.port, server.pair, secret.reads, api.patches) == (8443, pair, 0, [])
    assert task.cancel()
