"""`ovnbridge sysdump` against a scripted API server: what it asks for, what it packs, and what it names as missing."""

from __future__ import annotations

import argparse
import contextlib
import io
import json
import sys
import tarfile
from types import SimpleNamespace

import msgspec
import pytest

from ovnbridge.compile.options import Options
from ovnbridge.kube.connection import ApiError
from ovnbridge.operations import sysdump
from ovnbridge.operations.sources import api_server
from ovnbridge.operations.sources.files import InputError
from ovnbridge.ovsdb.transport import TlsFiles

CONTAINER = {"name": "main", "env": [{"name": "PASSWORD", "value": "sesame"}]}
AGENT = {
    "metadata": {"name": "agent"},
    "spec": {"nodeName": "n1", "containers": [CONTAINER]},
    "status": {"containerStatuses": [{"name": "main", "restartCount": 1}, {"name": "side", "restartCount": 0}]},
}
PENDING = {"metadata": {"name": "pending"}, "spec": {}}


class NodeState(msgspec.Struct):
    node: str
    state: str
    reason: str = ""


class Page(msgspec.Struct):
    nodes: list[NodeState]


class Server:
    """Has two pages of pods, and no other object. It stands for the reader of flows too."""

    def __init__(self):
        self.credentials = None
        self.requests = []
        self.errors = {}
        self.agents = [PENDING, AGENT]
        self.nodes = []
        """What the reader of flows says about each node."""

    async def request(self, method, path, *, params=None, timeout):
        assert method == "GET"
        params = dict(params or {})
        self.requests.append((path, params))
        if status := self.errors.get(path):
            raise ApiError(status, "Reason", f"status {status}")
        if path.endswith("/log"):
            return json.dumps(params).encode()
        page = {"items": [], "metadata": {}}
        if path == "/api/v1/namespaces/ovn/pods":
            page["items"] = self.agents
        elif path == "/api/v1/pods":
            is_first = params.get("continue") != "next"
            page = {"items": [AGENT if is_first else PENDING], "metadata": {"continue": "next" if is_first else ""}}
        return json.dumps(page).encode()

    async def read(self, limit):
        return Page(self.nodes)

    async def close(self):
        pass


@pytest.fixture
def server(monkeypatch):
    server = Server()

    async def open_connection(kubeconfig, context):
        assert (kubeconfig, context) == ("admin", "")
        return server

    def cluster_flows(connection, options, *, namespace, scope):
        assert (namespace, scope.backlog, scope.per_ring) == ("ovn", 10_000, True)
        return contextlib.nullcontext(connection)

    monkeypatch.setattr(api_server, "open_connection", open_connection)
    monkeypatch.setattr(sysdump, "cluster_flows", cluster_flows)
    return server


@pytest.fixture
def program(tmp_path, monkeypatch):
    """Write a script that stands for a program. At first, ovsdb-client and Python print their arguments."""
    (tmp_path / "bin").mkdir()

    def write(name, script):
        (tmp_path / "bin" / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / "bin" / name).chmod(0o755)

    write("python", 'echo "$@"')
    write("ovsdb-client", 'echo "$@"')
    monkeypatch.setenv("PATH", str(tmp_path / "bin"))
    monkeypatch.setattr(sys, "executable", "python")
    return write


@pytest.fixture
def command(server, program, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    async def run(*words, sb=("--sb=tcp:south",)):
        tls = TlsFiles("key", "certificate", "authority")

        def sources(values):
            remotes = (tuple(filter(None, text.split(","))) for text in (values.nb, values.sb))
            return sysdump.Sources(*remotes, tls, ("--a=b c",), Options(namespace="ovn"))

        parser = argparse.ArgumentParser()
        sysdump.add_command(parser.add_subparsers(), lambda run: run, sources)
        values = parser.parse_args(["sysdump", "--kubeconfig=admin", "--nb=ssl:a,ssl:b", *sb, *words])
        return await values.run(values)

    return run


def texts(content):
    with tarfile.open(fileobj=io.BytesIO(content), mode="r:gz") as packed:
        files = [member for member in packed if member.isfile()]
        return {member.name.partition("/")[2]: packed.extractfile(member).read().decode() for member in files}


@pytest.fixture
def dump(command, tmp_path):
    async def files(*words, **options):
        result = await command(*words, **options)
        (path,) = tmp_path.glob("ovnbridge-sysdump-*")
        assert list(result.lines(result.value)) == [path.name]
        packed = texts(path.read_bytes())
        assert packed.get("MISSING.txt", "").splitlines() == result.value.missing
        return packed

    return files


async def test_no_secret_is_read_and_no_environment_is_packed(dump, server):
    files = await dump()
    assert [name for name, text in files.items() if "sesame" in text] == []
    assert [path for path, _ in server.requests if "secrets" in path] == []
    selectors = [params.get("fieldSelector", "") for path, params in server.requests if path.endswith("configmaps")]
    assert "metadata.name=ovn-vpc-nat-config" in selectors
    assert all(selector.startswith("metadata.name=") for selector in selectors)
    assert all("labelSelector" in params for path, params in server.requests if path.endswith("deployments"))
    (events,) = [params for path, params in server.requests if path.endswith("events")]
    assert events["fieldSelector"] == "type=Warning"


async def test_each_page_of_objects_is_a_list_with_kinds(dump, server):
    files = await dump()
    pages = [json.loads(files[f"objects/pods.core-{number}.json"]) for number in (1, 2)]
    assert [(page["apiVersion"], page["kind"]) for page in pages] == [("v1", "PodList")] * 2
    assert pages[0]["items"][0]["spec"] == {"nodeName": "n1", "containers": [{"name": "main"}]}
    assert pages[1]["items"] == [{"apiVersion": "v1", "kind": "Pod", **PENDING}]
    assert "objects/subnets.kubeovn.io-1.json" in files
    assert all("limit" in params for path, params in server.requests if path.endswith(("/v1/pods", "events")))


async def test_the_logs_are_those_of_the_components_and_of_their_last_crash(dump, server):
    files = await dump("--lines=7")
    logs = {name: json.loads(text) for name, text in files.items() if name.startswith("logs/")}
    assert {name: (asked["container"], asked["tailLines"], asked.get("previous")) for name, asked in logs.items()} == {
        "logs/n1/agent.main.log": ("main", "7", None),
        "logs/n1/agent.main.previous.log": ("main", "7", "true"),
        "logs/n1/agent.side.log": ("side", "7", None),
    }
    assert all("limitBytes" in asked for asked in logs.values())
    requests = dict(server.requests)
    assert "/api/v1/namespaces/ovn/pods/agent/log" in requests
    assert requests["/api/v1/namespaces/ovn/pods"]["labelSelector"].startswith("app in (kube-ovn-controller,kube-ovn-")


async def test_the_databases_the_flags_and_the_output_of_commands(dump, program):
    program("ovn-nbctl", 'echo "ovn-nbctl $1"; echo more')
    files = await dump()
    assert {name for name in files if "/" not in name} == {
        *("nb.db", "sb.db", "controller-flags", "status.txt", "doctor.txt"),
        *("versions.txt", "warnings.json", "kubernetes-version.json", "flows.json"),
    }
    assert files["nb.db"].endswith(
        "--no-leader-only -p key -c certificate -C authority backup ssl:a,ssl:b OVN_Northbound\n"
    )
    assert files["sb.db"].endswith("--no-leader-only backup tcp:south OVN_Southbound\n")
    assert files["controller-flags"] == "'--a=b c'\n"
    assert files["doctor.txt"] == "-m ovnbridge doctor --nb=ssl:a,ssl:b --sb=tcp:south --kubeconfig=admin --a=b c\n"
    assert files["versions.txt"].splitlines()[2:] == ["ovn-nbctl --version"]


async def test_what_cannot_be_had_is_named_and_leaves_no_half_file(dump, server, program):
    program("ovsdb-client", "echo half; echo refused >&2; exit 1")
    program("python", "echo crashed >&2")
    server.errors = {
        "/api/v1/nodes": 404,
        "/apis/kubevirt.io/v1/virtualmachines": 404,
        "/apis/kubevirt.io/v1/virtualmachineinstances": 403,
        "/api/v1/namespaces/ovn/pods": 403,
    }
    files = await dump(sb=())
    assert set(files["MISSING.txt"].splitlines()) == {
        "OVN NB: refused",
        "OVN SB: its address is unknown: give --nb and --sb",
        "nodes: status 404",
        "virtualmachineinstances: status 403",
        "logs: status 403",
        "status.txt: crashed",
        "doctor.txt: crashed",
    }
    assert not files.keys() & {"nb.db", "sb.db", "status.txt"}
    assert "objects/pods.core-1.json" in files


async def test_silent_nodes_and_a_wrong_namespace_are_named_on_the_terminal_too(dump, server, capsys):
    server.nodes = [NodeState("n1", "unreachable", "timed out"), NodeState("n2", "ok"), NodeState("n3", "forbidden")]
    server.agents = []
    files = await dump()
    flows, logs = files["MISSING.txt"].splitlines()
    assert (flows, "flows.json" in files) == ("flow records: n1, n3: timed out", True)
    assert logs.startswith("logs: no pods of ovnbridge in namespace ovn ")
    assert f"not in the archive: {flows}" in capsys.readouterr().err


async def test_a_program_that_is_absent_or_hangs_is_named(dump, program, tmp_path, monkeypatch):
    (tmp_path / "bin/ovsdb-client").unlink()
    program("python", "exec /bin/sleep 60")
    monkeypatch.setattr(sysdump, "_SECONDS", 0.02)
    files = await dump()
    assert "OVN NB: ovsdb-client is not installed here" in files["MISSING.txt"]
    assert "status.txt: python: timed out after 0.02 s" in files["MISSING.txt"]
    assert "nb.db" not in files


async def test_standard_output_has_only_the_archive(command, monkeypatch, tmp_path):
    output = SimpleNamespace(buffer=io.BytesIO())
    monkeypatch.setattr(sys, "stdout", output)
    result = await command("-o", "-")
    assert "nb.db" in texts(output.buffer.getvalue())
    assert list(result.lines(result.value)) == []
    assert [path.name for path in tmp_path.iterdir()] == ["bin"]
    with pytest.raises(InputError, match="give -o FILE"):
        await command("-o", "-", "--output=json")


async def test_a_failed_write_keeps_the_former_file(command, tmp_path, monkeypatch):
    def disk_is_full(*_):
        raise OSError(28, "No space left on device")

    (tmp_path / "dump").write_text("former")
    monkeypatch.setattr(tarfile.TarFile, "add", disk_is_full)
    with pytest.raises(InputError, match="dump: No space left"):
        await command("-o", "dump", "--output=json")
    assert [file.read_text() for file in tmp_path.glob("dump*")] == ["former"]
