"""What a plug-in gets and may answer. The rules are those of client-go's `plugin/pkg/client/auth/exec`."""

from __future__ import annotations

import asyncio
import base64
import io
import json
import math
import os
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from ovnbridge.kube import exec_plugin, kubeconfig
from ovnbridge.kube.access import CredentialsError
from ovnbridge.kube.login import Login
from tests.support.waiting import until

ANSWER = """echo '{"status": {"token": "t"}}'"""


def encoded(text):
    return base64.b64encode(text.encode()).decode()


async def identity(script, cluster=None, user=None, **fields):
    """Log in with a shell script as the plug-in."""
    plugin = {"command": "sh", "args": ["-c", script], **fields}
    config = {
        "clusters": [{"name": "c", "cluster": cluster or {}}],
        "users": [{"name": "u", "user": {"exec": plugin, **(user or {})}}],
        "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}],
    }
    return await Login(*kubeconfig.select([(Path(), config)], "x")).identity()


def answering(**status):
    return f"echo '{json.dumps({'status': status})}'"


@pytest.fixture
def request_of(tmp_path):
    async def request(**options):
        await identity(f'printenv KUBERNETES_EXEC_INFO > "{tmp_path}/info"; {ANSWER}', **options)
        return json.loads((tmp_path / "info").read_text())

    return request


@pytest.fixture(params=[True, False], ids=["terminal", "pipe"])
def is_terminal(request):
    """Give this process a standard input with one line in it."""
    writer, reader = os.openpty() if request.param else reversed(os.pipe())
    os.write(writer, b"typed\n")
    original = os.dup(0)
    os.dup2(reader, 0)
    yield request.param
    os.dup2(original, 0)
    for descriptor in (original, reader, writer):
        os.close(descriptor)


async def test_the_kubeconfigs_variables_beat_the_shells_and_the_others_are_inherited(monkeypatch):
    monkeypatch.setenv("PROFILE", "shell")
    monkeypatch.setenv("REGION", "north")
    monkeypatch.setenv("UNSET", "shell")
    script = r'echo "{\"status\": {\"token\": \"$PROFILE-$REGION$UNSET\"}}"'
    given = await identity(script, env=[{"name": "PROFILE", "value": "kubeconfig"}, {"name": "UNSET"}])
    assert given.authorization == "Bearer kubeconfig-north"


async def test_the_request_names_the_cluster_only_if_the_kubeconfig_says_so(request_of, monkeypatch):
    monkeypatch.setenv("KUBERNETES_EXEC_INFO", "of an outer kubectl")
    cluster = {
        "server": "https://api.invalid",
        "tls-server-name": "name",
        "insecure-skip-tls-verify": True,
        "certificate-authority-data": encoded("authority"),
        "proxy-url": "http://proxy.invalid",
    }
    assert await request_of(cluster=cluster, interactiveMode="Never") == {
        "apiVersion": "client.authentication.k8s.io/v1",
        "kind": "ExecCredential",
        "spec": {"interactive": False},
    }
    older = "client.authentication.k8s.io/v1beta1"
    request = await request_of(cluster=cluster, provideClusterInfo=True, apiVersion=older)
    assert (request["apiVersion"], request["spec"]["cluster"]) == (older, cluster)


@pytest.mark.parametrize("fields", [{}, {"interactiveMode": "Never"}], ids=["IfAvailable", "Never"])
async def test_a_plug_in_reads_only_a_terminal(request_of, is_terminal, fields):
    is_interactive = is_terminal and not fields
    assert (await request_of(**fields))["spec"]["interactive"] is is_interactive
    given = await identity(r'read line; echo "{\"status\": {\"token\": \"got-$line\"}}"', **fields)
    assert given.authorization == ("Bearer got-typed" if is_interactive else "Bearer got-")


async def test_a_prompt_is_shown_at_once_and_the_token_is_not(capfd, monkeypatch):
    terminal = io.BytesIO()
    monkeypatch.setattr(sys, "stderr", io.TextIOWrapper(terminal, "utf-8", line_buffering=True))
    await identity(rf"printf 'Code\377: ' >&2; {ANSWER}")
    assert (terminal.getvalue().decode(), capfd.readouterr().out) == ("Code\ufffd: ", "")


@pytest.mark.parametrize(
    ("script", "reason"),
    [
        (f"{ANSWER}; echo expired >&2; exit 3", "sh failed: exec: process returned 3: expired$"),
        (answering(), "sh failed: no token and no client certificate"),
        (answering(clientKeyData="key"), "no token and no client certificate"),
        (answering(clientCertificateData="certificate"), "no token and no client certificate"),
        (answering(token="t", expirationTimestamp="2999-01-01T00:00:00"), "failed to decode its output: .*timezone"),
    ],
    ids=["status", "empty", "only a key", "only a certificate", "local time"],
)
async def test_an_unusable_answer(script, reason):
    with pytest.raises(CredentialsError, match=reason):
        await identity(script)


async def test_a_silent_plug_in_is_not_awaited_for_ever(monkeypatch):
    monkeypatch.setattr(exec_plugin, "_SECONDS", 0.01)
    with pytest.raises(CredentialsError, match=r"no answer within 0\.01 s"):
        await identity("exec sleep 60")


async def test_an_interrupted_login_ends_its_plug_in(tmp_path):
    file = tmp_path / "pid"
    login = asyncio.create_task(identity(f'echo Waiting >&2; echo $$ > "{file}"; exec sleep 60'))
    pid = int(await until(lambda: file.exists() and file.read_text()))
    login.cancel()
    await until(lambda: not Path(f"/proc/{pid}").exists(), "the plug-in ends", timeout=5)


async def test_a_token_is_renewed_before_it_expires_and_kept_if_it_does_not():
    async def lifetime(**duration):
        expiry = (datetime.now(UTC) + timedelta(**duration)).isoformat()
        return (await identity(answering(token="t", expirationTimestamp=expiry))).seconds

    assert 3400 < await lifetime(hours=1) < 3570
    assert await lifetime(hours=-1) == 0
    assert (await identity(ANSWER)).seconds == math.inf


async def test_the_plug_ins_key_pair_replaces_the_kubeconfigs_and_a_token_joins_it():
    own = {"client-certificate-data": encoded("own certificate"), "client-key-data": encoded("own key")}
    given = await identity(answering(clientCertificateData="certificate", clientKeyData="key"), user=own)
    assert given[:3] == ("", b"certificate", b"key")
    assert given.seconds < 3600
    assert (await identity(ANSWER, user=own))[:3] == ("Bearer t", b"own certificate", b"own key")
