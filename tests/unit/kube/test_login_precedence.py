"""Which cluster and user a command gets. The rules are those of "Organizing Cluster Access Using kubeconfig Files"."""

from __future__ import annotations

import base64
import json
import os
import ssl
from pathlib import Path
from types import SimpleNamespace

import pytest

from ovnbridge.kube import credentials, kubeconfig
from ovnbridge.kube.access import CredentialsError
from ovnbridge.kube.credentials import Credentials, load_credentials
from ovnbridge.kube.kubeconfig import Cluster
from ovnbridge.kube.login import Identity
from ovnbridge.kube.tokens import request_token
from tests.support.tls import key_pair


def config(name, user=None, **cluster):
    return {
        "clusters": [{"name": "c", "cluster": {"server": f"http://{name}.invalid", **cluster}}],
        "users": [{"name": "u", "user": {"token": name} if user is None else user}],
        "contexts": [{"name": name, "context": {"cluster": "c", "user": "u"}}],
        "current-context": name,
    }


def written(path, content):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(content if isinstance(content, str) else json.dumps(content))
    return str(path)


async def load(source=None, *, context=None, server=None):
    return await load_credentials(kubeconfig=source, context=context, server=server)


async def header(loaded):
    headers = {}
    await loaded.authorize(headers)
    return headers.get("Authorization")


@pytest.fixture(autouse=True)
def empty_home(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr(credentials, "SERVICE_ACCOUNT", tmp_path / "account")
    for name in ("KUBECONFIG", "KUBERNETES_SERVICE_HOST", "HTTP_PROXY", "http_proxy", "NO_PROXY", "no_proxy"):
        monkeypatch.delenv(name, raising=False)


async def test_the_flag_beats_the_variable_the_pod_and_the_home_directory_in_this_order(tmp_path, monkeypatch):
    with pytest.raises(CredentialsError, match="no kubeconfig, and not in a cluster"):
        await load()
    assert await header(await load(server="http://only.invalid")) is None
    written(tmp_path / ".kube/config", config("home"))
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "pod.invalid")
    assert await header(await load()) == "Bearer home", "the pod has no token"
    written(tmp_path / "account/token", "pod")
    written(tmp_path / "account/ca.crt", key_pair("localhost").certificate.decode())
    assert await header(await load()) == "Bearer pod"
    monkeypatch.setenv("KUBECONFIG", written(tmp_path / "variable", config("variable")))
    assert await header(await load()) == "Bearer variable"
    assert await header(await load(written(tmp_path / "flag", config("flag")))) == "Bearer flag"
    monkeypatch.delenv("KUBECONFIG")
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST")
    assert await header(await load()) == "Bearer home", "a token without a server"


async def test_a_missing_file_is_an_error_and_no_reason_to_use_another_cluster(tmp_path):
    written(tmp_path / ".kube/config", config("home"))
    with pytest.raises(CredentialsError, match=r"no such kubeconfig: .*absent"):
        await load(str(tmp_path / "absent"))


async def test_the_first_file_wins_each_entry_and_the_current_context(tmp_path):
    first = config("first")
    first["contexts"].append({"name": "anonymous", "context": {"cluster": "c"}})
    second = config("second", {"token": "second"})
    second["users"].append({"name": "other", "user": {"token": "other"}})
    second["contexts"] = [{"name": name, "context": {"cluster": "c", "user": "other"}} for name in ("first", "second")]
    written(tmp_path / "first", first)
    paths = f":{written(tmp_path / 'empty', '')}:~/first:{written(tmp_path / 'second', second)}"
    loaded = await load(paths)
    assert (loaded.url, await header(loaded)) == ("http://first.invalid", "Bearer first")
    assert await header(await load(paths, context="second")) == "Bearer other"
    assert await header(await load(paths, context="anonymous")) is None
    assert await header(await load(first, context="anonymous")) is None
    assert (await load(paths, server="http://given.invalid/")).url == "http://given.invalid"
    with pytest.raises(CredentialsError, match=r"no context 'typo' \(there are first, anonymous, second\)"):
        await load(paths, context="typo")


@pytest.mark.parametrize(("command", "resolved"), [("./bin/login", "{}/bin/login"), ("login", "login")])
def test_relative_paths_start_at_the_file_and_a_bare_command_is_searched(tmp_path, command, resolved):
    user = {"client-certificate": "crt", "client-key": "/key", "exec": {"command": command, "args": None}}
    file = written(tmp_path / "config", config("x", user, **{"certificate-authority": "ca"}))
    cluster, user = kubeconfig.read(file)
    assert cluster.certificate_authority == f"{tmp_path}/ca"
    assert (user.client_certificate, user.client_key, user.token_file) == (f"{tmp_path}/crt", "/key", "")
    assert user.exec.command == resolved.format(tmp_path)
    user = kubeconfig.select([(Path("/etc"), config("x", {"client-key": "key"}))])[1]
    assert user.client_key == "/etc/key"


def test_embedded_data_beats_a_file_and_may_have_line_breaks(tmp_path):
    assert kubeconfig.content("ZGF0\n YQ==", written(tmp_path / "file", "file")) == b"data"


@pytest.mark.parametrize("text", ["{{{", "a: \x00", "a: !!int x"])
async def test_an_unreadable_file_is_named(tmp_path, text):
    with pytest.raises(CredentialsError, match="broken cannot be read"):
        await load(written(tmp_path / "broken", text))


async def test_a_token_file_beats_a_token_and_must_have_one(tmp_path):
    user = {"token": "inline", "tokenFile": written(tmp_path / "token", "file\n")}
    assert await header(await load(config("x", user))) == "Bearer file"
    written(tmp_path / "token", "")
    with pytest.raises(CredentialsError, match=r"token is empty|not a line of text"):
        await load(config("x", user))


async def test_a_token_file_is_read_again_without_a_refusal(tmp_path, monkeypatch):
    monkeypatch.setattr(credentials, "REFRESH_SECONDS", 0)
    loaded = await load(config("x", {"tokenFile": written(tmp_path / "token", "old")}))
    written(tmp_path / "token", "new")
    assert await header(loaded) == "Bearer new"


@pytest.mark.filterwarnings("ignore::DeprecationWarning:kubernetes_asyncio")
async def test_a_valid_id_token_is_used_and_checked_again_later():
    claims = base64.b64encode(json.dumps({"exp": 2**33}).encode()).decode().rstrip("=")
    provider = {"name": "oidc", "config": {"id-token": f"e30.{claims}.x"}}
    loaded = await load(config("x", {"auth-provider": provider}))
    assert await header(loaded) == f"Bearer e30.{claims}.x"
    loaded._clock = lambda: loaded._renewed + 300
    assert await loaded.refused()
    assert loaded._identity.seconds < 300, "the library renews a token five minutes before it expires"


@pytest.mark.parametrize(
    ("cluster", "mode"), [({}, ssl.CERT_REQUIRED), ({"insecure-skip-tls-verify": True}, ssl.CERT_NONE)]
)
async def test_the_server_is_verified_unless_the_kubeconfig_says_otherwise(cluster, mode):
    assert (await load(config("x", **cluster), server="https://api.invalid")).tls.verify_mode == mode


async def test_the_kubeconfigs_proxy_beats_the_environments(monkeypatch):
    monkeypatch.setenv("HTTP_PROXY", "http://environment.invalid")
    assert (await load(config("x"))).proxy == "http://environment.invalid"
    assert (await load(config("x", **{"proxy-url": "http://own.invalid"}))).proxy == "http://own.invalid"


async def test_nobody_is_impersonated_by_default_and_no_header_can_be_added():
    assert (await load(config("x"))).impersonation == ()
    with pytest.raises(CredentialsError, match="control character"):
        await load(config("x", {"as": "reader\r\nImpersonate-Group: system:masters"}))


def test_a_key_of_another_certificate_is_an_error():
    identity = Identity(certificate=key_pair("localhost").certificate.strip(), key=key_pair("localhost", "other").key)
    with pytest.raises(CredentialsError, match=r"client certificate cannot be used: .*MISMATCH"):
        Credentials(Cluster(server="https://api.invalid"), identity)
    assert Credentials(Cluster(server="http://api.invalid"), identity).tls is None


async def test_a_login_is_renewed_when_it_expires_or_is_refused_but_not_in_a_loop():
    now = 1000
    answers = [Identity("second", seconds=100), Identity("third", seconds=100), CredentialsError("offline")]

    async def renew():
        if isinstance(answers[0], Exception):
            raise answers.pop(0)
        return answers.pop(0)

    loaded = Credentials(Cluster(server="http://api.invalid"), Identity("first", seconds=100), renew, lambda: now)
    now += 99
    assert await header(loaded) == "first"
    now += 2
    assert await header(loaded) == "second"
    now += 1
    assert not await loaded.refused()
    now += 30
    assert await loaded.refused()
    assert await header(loaded) == "third"
    now += 101
    assert [await header(loaded), await header(loaded)] == ["third", "third"]


async def test_a_requested_token_is_for_one_audience_and_as_short_as_kubernetes_allows():
    async def request(method, path, *, body, timeout):
        assert (method, path, timeout) == ("POST", "/api/v1/namespaces/ovn/serviceaccounts/agent/token", 5)
        assert json.loads(body) == {
            "apiVersion": "authentication.k8s.io/v1",
            "kind": "TokenRequest",
            "spec": {"audiences": ["flows"], "expirationSeconds": 600},
        }
        return b'{"status": {"token": "granted"}}'

    assert await request_token(SimpleNamespace(request=request), "ovn", "agent", "flows", 5) == "granted"


@pytest.mark.skipif(not hasattr(os, "memfd_create"), reason="this Python has no memfd_create")
def test_a_clients_key_is_loaded_from_memory():
    paths = []
    context = SimpleNamespace(load_cert_chain=lambda path: paths.append(os.readlink(path)))
    credentials._load_client_certificate(context, b"certificate", b"key")
    assert [path.partition(":")[0] for path in paths] == ["/memfd"]


async def test_a_token_beats_a_password_and_an_auth_provider():
    for other in (
        {"username": "u", "password": "p"},
        {"auth-provider": {"name": "oidc", "config": {"id-token": "old"}}},
    ):
        assert await header(await load(config("x", {"token": "own", **other}))) == "Bearer own"
