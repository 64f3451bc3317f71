"""The commands with only a kubeconfig. The pods' commands run here, beside real servers of OVN's databases."""

from __future__ import annotations

import asyncio
import json
import sys
from types import SimpleNamespace

import aiohttp
import pytest
import yaml
from aiohttp import web
from ovnbridge_lab.objects import crd_directory

from ovnbridge.cli import main
from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.resource import POD
from tests.support import ovsdb
from tests.support.installations import OVNBRIDGE, cluster, pod, server, thing, workload

__all__ = ["cluster", "server"]
pytestmark = pytest.mark.ovn
SPACE = "ovn"
SUCCESS = b'\x03{"status":"Success"}'


async def run_command(request):
    """Follows the protocol v4.channel.k8s.io."""
    socket = web.WebSocketResponse(protocols=("v4.channel.k8s.io",))
    await socket.prepare(request)
    directory = request.app["directory"]
    words = [word.replace("/var/run/ovn", directory) for word in request.query.getall("command")]
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), asyncio.subprocess.PIPE)
    process = await asyncio.create_subprocess_exec(words[0].replace("python3", sys.executable), *words[1:], **pipes)

    async def answer():
        while data := await process.stdout.read(4096):
            await socket.send_bytes(b"\x01" + data)
        await socket.send_bytes(b"\x02" + await process.stderr.read())
        await socket.send_bytes(b'\x03{"message":"failed"}' if await process.wait() else SUCCESS)
        await socket.close()

    answering = asyncio.create_task(answer())
    async for message in socket:
        process.stdin.write(message.data[1:])
    process.stdin.close()
    await asyncio.wait_for(asyncio.gather(answering, process.wait(), return_exceptions=True), 20)
    request.app["ended"].append(words[0])
    return socket


def in_space(manifest, app):
    manifest["metadata"] |= {"namespace": SPACE, "labels": {"app": app}}
    return manifest


@pytest.fixture
async def site(cluster, server, tmp_path, monkeypatch, capsys):
    async def websocket(_, path, params, protocol):
        if site.is_forbidden:
            raise ApiError(403, "Rejected", path)
        site.pods.append(path.split("/")[-2])
        async with aiohttp.ClientSession() as session:
            opened = await session.ws_connect(url, params=params, protocols=(protocol,))
            session.detach()
            return opened

    async def command(words):
        status = await asyncio.to_thread(main, [*words.split(), f"--kubeconfig={tmp_path}/config"])
        return status, *capsys.readouterr()

    (tmp_path / "config").write_text(json.dumps(server.kubeconfig()))
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(Connection, "websocket", websocket)
    await cluster.store(*(yaml.safe_load(path.read_text()) for path in crd_directory().glob("*.yaml")))
    controller = in_space(workload("Deployment", "kube-ovn-controller", OVNBRIDGE), "kube-ovn-controller")
    arguments = {"command": ["ovnbridge", "--role=controller"], "args": ["--default-cidr=10.77.0.0/16", "--unknown"]}
    controller["spec"]["template"]["spec"]["containers"][0] |= arguments
    controller["spec"]["replicas"] = 0
    members = [in_space(pod("ovn-central", node), "ovn-central") for node in ("n1", "n2")]
    await cluster.store(thing("v1", "Namespace", SPACE, ""), controller, *members)
    with ovsdb.directory() as directory:
        servers = {}
        for kind, schema in (("nb", ovsdb.NB_SCHEMA), ("sb", ovsdb.SB_SCHEMA)):
            ovsdb.create(directory / f"{kind}.db", schema)
            servers[kind] = ovsdb.Server(directory, directory / f"{kind}.db", f"ovn{kind}_db")
            servers[kind].start()
        application = web.Application()
        application.router.add_get("/", run_command)
        site = SimpleNamespace(command=command, pods=[], ended=[], is_forbidden=False, **servers)
        application._state.update(directory=str(directory), ended=site.ended)
        runner = web.AppRunner(application)
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        url = f"http://127.0.0.1:{runner.addresses[0][1]}/"
        yield site
        await runner.cleanup()
        for one in servers.values():
            one.kill()


async def test_plan_finds_the_namespace_the_flags_and_the_databases(site):
    ovsdb.nbctl(site.nb, "ls-add", "by-hand")
    status, out, err = await site.command("plan")
    assert (status, err) == (2, "")
    assert ("10.77.0.0/16" in out, "by-hand" in out, "OVN SB: " in out) == (True, True, True)
    assert "10.78.0.0/16" in (await site.command("plan --default-cidr=10.78.0.0/16"))[1]
    assert "runs in namespace ovn, and not in shop" in (await site.command("plan -n shop"))[2]
    assert "no Pod 'shop/web'" in (await site.command("explain pod web -n shop"))[2]
    assert len(site.ended) >= len(site.pods) - 2, "each relay ends with its connection"


async def test_doctor_asks_each_member_and_says_why_one_does_not_answer(site):
    site.sb.kill()
    _, out, _ = await site.command("doctor -o json")
    found = [one for one in json.loads(out)["findings"] if one["check"] == "database-unreachable"]
    assert [one["objects"] for one in found] == [[f"OVN_Southbound pod/ovn-central-{node}/sb"] for node in ("n1", "n2")]
    assert "Errno" in found[0]["message"]


async def test_without_the_permission_only_the_commands_that_need_nb_fail(site):
    site.is_forbidden = True
    status, _, err = await site.command("status")
    assert (status, "`get` and `create` on pods/exec in namespace ovn" in err) == (1, True)
    assert "not examined: OVN NB cannot be read" in (await site.command("policy matrix"))[2]


async def test_databases_in_another_cluster_are_reached_through_the_controllers_pod(site, cluster):
    await cluster.delete(*await cluster.items(POD, SPACE))
    assert "namespace ovn has no pod of ovn-central" in (await site.command("plan"))[2]
    port = ovsdb.free_port()
    site.nb.appctl("ovsdb-server/add-remote", f"ptcp:{port}:127.0.0.1")
    controller = in_space(pod("kube-ovn-controller"), "kube-ovn-controller")
    controller["spec"]["containers"][0]["env"] = [{"name": "OVN_NB_ADDR", "value": f"tcp:[127.0.0.1]:{port}"}]
    await cluster.store(controller)
    assert ((await site.command("plan"))[0], set(site.pods)) == (2, {"kube-ovn-controller-n1"})


async def test_an_agent_is_asked_in_its_own_pod(site, cluster):
    async def rows(request):
        return web.json_response({"node": "n2", "rows": []}, status=200 if request.method == "POST" else 405)

    runner = web.ServerRunner(web.Server(rows))
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    agent = in_space(pod("kube-ovn-cni", "n2"), "kube-ovn-cni")
    agent["spec"]["containers"][0]["readinessProbe"] = {"httpGet": {"port": runner.addresses[0][1]}}
    await cluster.store(agent)
    closed = f"--agent-port={ovsdb.free_port()}"
    assert await site.command(f"plan --node n2 {closed}") == (0, "Node: 0 to write, 0 as wanted\n", "")
    assert "no pod of kube-ovn-cni runs on a node n3" in (await site.command(f"plan --node n3 {closed}"))[2]
    await runner.cleanup()
    assert "nothing answers on port" in (await site.command(f"plan --node n2 {closed}"))[2]
