"""The real control plane passes requests on to the server of an APIService, with the caller's identity."""

from __future__ import annotations

import json
import ssl

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer
from ovnbridge_lab.certificates import CertificateAuthority
from ovnbridge_lab.kubernetes import RealControlPlane, find_binaries

pytestmark = [
    pytest.mark.real_kubernetes,
    pytest.mark.skipif(find_binaries() is None, reason="the real control plane is not built: run `make kube`"),
]
REGISTRATION = """
apiVersion: v1
kind: Service
metadata: {name: extension, namespace: default}
spec: {type: ExternalName, externalName: 127.0.0.1}
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {name: v1.example.com}
spec:
  group: example.com
  version: v1
  groupPriorityMinimum: 100
  versionPriority: 100
  insecureSkipTLSVerify: true
  service: {name: extension, namespace: default, port: %d}
"""


async def caller(request):
    subject = dict(part for (part,) in request.transport.get_extra_info("peercert")["subject"])
    return web.json_response({"proxy": subject["commonName"], "user": request.headers.get("X-Remote-User")})


async def test_an_extension_verifies_the_proxy_and_learns_the_user(tmp_path):
    async with RealControlPlane(directory=tmp_path, controller_manager=False, scheduler=False) as plane:
        published = ("-n", "kube-system", "configmap/extension-apiserver-authentication")
        await plane.kubectl("wait", "--for=create", *published)
        settings = json.loads(await plane.kubectl("get", *published, "-o=json"))["data"]
        assert settings["client-ca-file"] not in settings["requestheader-client-ca-file"]

        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cadata=settings["requestheader-client-ca-file"])
        context.verify_mode = ssl.CERT_REQUIRED
        own = CertificateAuthority(plane.authority.parent).server("extension", ["127.0.0.1"])
        context.load_cert_chain(own.certificate, own.key)
        extension = RawTestServer(caller)
        await extension.start_server(ssl=context)
        async with extension:
            await plane.kubectl("create", "-f", "-", stdin=REGISTRATION % extension.port)
            await plane.kubectl("wait", "--for=condition=Available", "apiservice/v1.example.com", "--timeout=60s")
            seen = json.loads(await plane.kubectl("get", "--raw", "/apis/example.com/v1/callers"))
    assert seen["user"] == "kubernetes-admin"
    assert [seen["proxy"]] == json.loads(settings["requestheader-allowed-names"])
