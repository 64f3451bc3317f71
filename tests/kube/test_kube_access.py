"""Proxy rules, impersonation, kubeconfig logins and blocking requests, against servers on the loopback interface."""

from __future__ import annotations

import asyncio
import base64
import json
import ssl
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web
from http_server import connected, server_context, serving
from kube_harness import config, status
from ovnbridge_lab.certificates import CertificateAuthority

from ovnbridge.kube import access, blocking
from ovnbridge.kube.connection import ApiError, Connection

PROXY = "http://proxy.invalid:3128"


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> CertificateAuthority:
    made = CertificateAuthority(tmp_path_factory.mktemp("ca"))
    made.ensure()
    return made


@pytest.mark.parametrize(
    ("host", "no_proxy", "proxied"),
    [  # as documented for golang.org/x/net/http/httpproxy.Config
        ("10.96.0.1", "", True),
        ("10.96.0.1", "example.org, 10.96.0.0/12", False),
        ("10.112.0.1", "10.96.0.0/12", True),
        ("10.96.0.1", "10.96.0.1:443", False),
        ("10.96.0.1:6443", "10.96.0.1:443", True),
        ("10.96.0.1", ".0.1,bad/entry,,:443", True),
        ("127.0.0.1:6443", "", False),
        ("localhost", "", False),
        ("[::1]", "", False),
        ("[fd00::1]", "fd00:0::1", False),
        ("[fd00::1]", "fd00::/64", False),
        ("[fd00::1]:6443", "[fd00::1]:6443", False),
        ("[fd00::1]", "10.0.0.0/8", True),
        ("example.org", "EXAMPLE.org", False),
        ("api.example.org", "example.org", False),
        ("api.example.org", "*.example.org", False),
        ("example.org", ".example.org", True),
        ("badexample.org", "example.org", True),
        ("example.org", "*", False),
    ],
)
def test_no_proxy_follows_the_rules_of_go(host: str, no_proxy: str, proxied: bool) -> None:
    found = access.environment_proxy(f"https://{host}", {"HTTPS_PROXY": PROXY, "no_proxy": no_proxy})
    assert found == (PROXY if proxied else None)


def test_upper_case_variable_wins_and_its_scheme_defaults_to_http() -> None:
    environment = {"HTTPS_PROXY": "proxy.invalid:3128", "https_proxy": "other.invalid"}
    assert access.environment_proxy("https://example.org", environment) == PROXY
    assert access.environment_proxy("http://example.org", environment) is None


async def headers_of(user: dict[str, Any]) -> list[Any]:
    """Return the headers of a request and of a watch."""
    seen = []

    def handler(request: web.Request) -> web.Response:
        seen.append(request.headers)
        return web.Response(body=b"{}\n")

    async with connected(handler, user) as connection:
        await connection.request("GET", "/x")
        assert [line async for line in connection.stream("/x", {}, idle_timeout=5)] == [b"{}"]
    return seen


async def test_impersonation_headers_are_sent() -> None:
    extra = {"acme.com/project": ["x", "y"]}
    user = {"token": "t", "as": "reader", "as-uid": "7", "as-groups": ["a", "b"], "as-user-extra": extra}
    for headers in await headers_of(user):
        assert (headers["Impersonate-User"], headers["Impersonate-Uid"]) == ("reader", "7")
        assert headers.getall("Impersonate-Group") == ["a", "b"]
        assert headers.getall("Impersonate-Extra-acme.com%2Fproject") == ["x", "y"]
    with pytest.raises(ApiError, match="need a user name"):
        await headers_of({"as-groups": ["a"]})


def plugin(directory: Path, status_expression: str, **fields: Any) -> dict[str, Any]:
    program = directory / "plugin.py"
    program.write_text(
        "import json, os\n"
        "info = json.loads(os.environ['KUBERNETES_EXEC_INFO'])\n"
        f"print(json.dumps(info | {{'status': {status_expression}}}))\n"
    )
    return {"exec": {"command": sys.executable, "args": [str(program)], **fields}}


async def test_a_plugin_receives_the_cluster_and_its_variables(tmp_path: Path) -> None:
    expiry = "'expirationTimestamp': '2999-01-01T00:00:00Z'"
    token = f"{{'token': os.environ['WHO'] + info['spec']['cluster']['server'], {expiry}}}"
    user = plugin(tmp_path, token, provideClusterInfo=True, env=[{"name": "WHO", "value": "me@"}])
    headers = (await headers_of(user))[0]
    assert headers["Authorization"] == f"Bearer me@http://{headers['Host']}"


async def test_the_key_of_a_plugin_does_not_stay_in_a_file(authority: CertificateAuthority, tmp_path: Path) -> None:
    pair = authority.client("plugin", "someone")
    output = {"clientCertificateData": pair.certificate.read_text(), "clientKeyData": pair.key.read_text()}

    def handler(request: web.Request) -> web.Response:
        assert request.transport is not None
        return web.Response(text=request.transport.get_extra_info("peercert")["subject"][0][0][1])

    async with serving(handler, server_context(authority, "127.0.0.1")) as url:
        kubeconfig = config(url)
        kubeconfig["clusters"][0]["cluster"]["certificate-authority"] = str(authority.certificate)
        kubeconfig["users"][0]["user"] = plugin(tmp_path, repr(output))
        connection = await Connection.open(kubeconfig=kubeconfig)
        assert await connection.request("GET", "/x") == b"someone"
        await connection.close()


async def test_an_expired_oidc_token_is_refreshed() -> None:
    def issuer(request: web.Request) -> web.Response:
        if request.method == "GET":
            return web.json_response({"token_endpoint": f"http://{request.host}/token"})
        return web.json_response({"id_token": "new", "refresh_token": "next"})

    expired = f"e30.{base64.b64encode(json.dumps({'exp': 1}).encode()).decode().rstrip('=')}.x"
    async with serving(issuer) as url:
        settings = {"id-token": expired, "client-id": "c", "client-secret": "s", "idp-issuer-url": url}
        user = {"auth-provider": {"name": "oidc", "config": settings | {"refresh-token": "r"}}}
        assert (await headers_of(user))[0]["Authorization"] == "Bearer new"
        user = {"auth-provider": {"name": "oidc", "config": settings}}
        assert (await headers_of(user))[0]["Authorization"] == f"Bearer {expired}"


async def test_blocking_requests(
    authority: CertificateAuthority, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """They bypass the proxy for loopback, and clear the strict X.509 flag that Python 3.13 sets."""
    create, contexts = ssl.create_default_context, []

    def strict(**arguments: Any) -> ssl.SSLContext:
        contexts.append(create(**arguments))
        contexts[-1].verify_flags |= ssl.VERIFY_X509_STRICT
        return contexts[-1]

    async def handler(request: web.Request) -> web.Response:
        if request.path == "/gone":
            return web.json_response(status(404, "NotFound", message="no such thing"), status=404)
        if request.path == "/last":  # The server closes an idle connection without a notice.
            asyncio.get_running_loop().call_soon(request.transport.close)
        return web.json_response([request.method, request.headers["Authorization"], await request.text()])

    (tmp_path / "token").write_text("secret\n")
    (tmp_path / "ca.crt").write_bytes(authority.certificate.read_bytes())
    async with serving(handler, server_context(authority, "127.0.0.1")) as url:
        monkeypatch.setattr(ssl, "create_default_context", strict)
        monkeypatch.setattr(access, "SERVICE_ACCOUNT", tmp_path)
        monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
        monkeypatch.setenv("KUBERNETES_SERVICE_PORT", url.rpartition(":")[2])
        monkeypatch.setenv("HTTPS_PROXY", url)
        assert await asyncio.to_thread(blocking.request, "/x") == ["GET", "Bearer secret", ""]
        assert await asyncio.to_thread(blocking.request, "/x", {"a": 1}) == ["POST", "Bearer secret", '{"a": 1}']
        with pytest.raises(blocking.NotFound, match="no such thing"):
            await asyncio.to_thread(blocking.request, "/gone")
        contexts_before = len(contexts)
        await asyncio.to_thread(lambda: [blocking.request("/x") for _ in range(3)])
        assert len(contexts) <= contexts_before + 1, "a thread keeps its connection"
        assert await asyncio.to_thread(lambda: [blocking.request(path)[0] for path in ("/last", "/x")]) == ["GET"] * 2
    assert {context.verify_flags & ssl.VERIFY_X509_STRICT for context in contexts} == {0}


def test_pods_do_not_import_what_they_do_not_need(tmp_path: Path, authority: CertificateAuthority) -> None:
    (tmp_path / "token").write_text("secret")
    (tmp_path / "ca.crt").write_bytes(authority.certificate.read_bytes())
    program = (
        "import sys, pathlib, ovnbridge.ovn.members\n"
        "assert not {'asyncio', 'aiohttp', 'msgspec'} & set(sys.modules)\n"
        "import asyncio, ovnbridge.roles.cni\n"
        "from ovnbridge.kube import credentials\n"
        "credentials.SERVICE_ACCOUNT = pathlib.Path(sys.argv[1])\n"
        "asyncio.run(credentials.load_credentials(kubeconfig=None, context=None, server=None))\n"
        "from ovnbridge.kube import kubeconfig, login\n"
        "asyncio.run(login.Login(kubeconfig.Cluster(), kubeconfig.User(token='secret')).identity())\n"
        "assert not {'kubernetes_asyncio', 'pyroute2.ndb', 'sqlite3', 'cryptography'} & set(sys.modules)\n"
        "from pyroute2 import IPRoute\n"
    )
    subprocess.run([sys.executable, "-c", program, tmp_path], env={"KUBERNETES_SERVICE_HOST": "127.0.0.1"}, check=True)


async def test_the_tls_server_name_counts_through_a_socks_proxy(authority):
    async def copy(reader, writer):
        while data := await reader.read(65536):
            writer.write(data)
        writer.close()

    async def socks(reader, writer):
        """RFC 1928: no authentication, and CONNECT to an IPv4 address."""
        await reader.readexactly((await reader.readexactly(2))[1])
        writer.write(b"\5\0")
        replies, requests = await asyncio.open_connection(
            "127.0.0.1", int.from_bytes((await reader.readexactly(10))[8:])
        )
        writer.write(b"\5\0\0\1" + bytes(6))
        await asyncio.gather(copy(reader, requests), copy(replies, writer), return_exceptions=True)

    async def handler(_):
        return web.json_response("answer")

    async def answer(name):
        cluster = {"server": url, "certificate-authority": str(authority.certificate), "tls-server-name": name}
        cluster["proxy-url"] = f"socks5://127.0.0.1:{proxy.sockets[0].getsockname()[1]}"
        contexts = {"contexts": [{"name": "c", "context": {"cluster": "c"}}], "current-context": "c"}
        connection = await Connection.open(kubeconfig={"clusters": [{"name": "c", "cluster": cluster}], **contexts})
        try:
            return await connection.request("GET", "/version")
        finally:
            await connection.close()

    async with serving(handler, server_context(authority, "kubernetes")) as url:
        proxy = await asyncio.start_server(socks, "127.0.0.1")
        assert await answer("kubernetes") == b'"answer"'
        with pytest.raises(ApiError, match="mismatch"):
            await answer("another")
        proxy.close()
