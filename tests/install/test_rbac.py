"""What the chart's accounts may do on a real API server, with tokens as kubelets mount them: bound to a node's pod."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import re
import ssl
import subprocess
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

import aiohttp
import pytest
import pytest_asyncio
import yaml
from ovnbridge_lab.kubernetes import ControlPlaneError, RealControlPlane, find_binaries, is_before, selected_version
from ovnbridge_lab.objects import wait_for_crds

from ovnbridge.kube import access
from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.resource import EVENT, IP, NODE, POD, Resource
from ovnbridge.node.ipsec.keys import TunnelKeys
from ovnbridge.ovn.certificate import NodeCertificate
from ovnbridge.ovn.tools import ToolError
from ovnbridge.pki.signer import REQUEST
from tests.support.ovsdb import Server, directory, free_port

pytestmark = [
    pytest.mark.real_kubernetes,
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(find_binaries() is None, reason="the real control plane is not built: run `make kube`"),
]
ROOT = Path(__file__).parents[2]
SPACE = "kube-system"
LEASE: dict[str, Any] = {
    "apiVersion": "kubeovn.io/v1",
    "kind": "IP",
    "metadata": {"name": "web.shop", "finalizers": ["kubeovn.io/kube-ovn-controller"]},
    "spec": {
        "podName": "web",
        "namespace": "shop",
        "subnet": "ovn-default",
        "nodeName": "n2",
        "ipAddress": "10.16.0.5",
    },
}
SCRAPER = """
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: scraper}
rules: [{nonResourceURLs: [/metrics], verbs: [get]}]
"""


def pod(name: str, account: str, node: str) -> dict[str, Any]:
    spec = {"serviceAccountName": account, "nodeName": node, "containers": [{"name": "c", "image": "i"}]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "namespace": SPACE}, "spec": spec}


class Installed:
    """A control plane with the chart's objects; kubeconfigs are those that its pods would have."""

    def __init__(self, plane: RealControlPlane) -> None:
        self.plane = plane

    async def token(self, account: str, node: str) -> str:
        """The token of a pod with this account on this node."""
        name = f"{account}-{node}"
        await self.plane.kubectl("apply", "-f", "-", stdin=json.dumps(pod(name, account, node)))
        bound = ("--bound-object-kind=Pod", f"--bound-object-name={name}")
        return await self.plane.kubectl("create", "token", account, "-n", SPACE, *bound)

    async def account(self, account: str, node: str) -> Path:
        """The kubeconfig of such a pod."""
        return self.config(f"{account}-{node}", await self.token(account, node))

    def config(self, name: str, token: str) -> Path:
        found = self.plane.kubeconfig()
        found["users"][0]["user"] = {"token": token.strip()}
        path = self.plane.directory / f"{name}.kubeconfig"
        path.write_text(yaml.safe_dump(found))
        return path


async def rejection(request: Awaitable[object]) -> str:
    """Return the API server's rejection message, or "" if it accepts the request."""
    try:
        await request
    except ApiError as error:
        return error.message
    return ""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def installed(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Installed]:
    directory = tmp_path_factory.mktemp("plane")
    async with RealControlPlane(directory=directory, scheduler=False, controller_manager=False) as plane:
        chart = [ROOT / "tools" / "helm", "template", "ovnbridge", ROOT / "charts" / "ovnbridge", "-n", SPACE]
        chart += ["--set", "ovnbridge.speaker={--cluster-as=65000}", f"--kube-version={selected_version()}"]
        rendered = subprocess.run(chart, capture_output=True, text=True, check=True).stdout
        port = free_port()  # this API server has no route to a Service
        rendered = re.sub("service: .*/restricting.*", f"url: https://localhost:{port}/restricting", rendered)
        await plane.kubectl("apply", "--server-side", "-f", "-", stdin=rendered)
        await wait_for_crds(plane.kubectl)
        nodes = [{"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}} for name in ("n1", "n2")]
        await plane.kubectl("apply", "-f", "-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": nodes}))
        await plane.kubectl("create", "-f", "-", stdin=json.dumps(LEASE))
        async with restricting(Installed(plane), port) if is_before(30) else contextlib.nullcontext():
            yield Installed(plane)


@contextlib.asynccontextmanager
async def restricting(installed: Installed, port: int) -> AsyncIterator[None]:
    """Run the webhook with its own account, which does the job of the policies on Kubernetes 1.29."""
    command = [sys.executable, "-m", "ovnbridge", "--role=webhook", f"--port={port}", "--health-probe-port=0"]
    command += ["--webhook-service=localhost", f"--kubeconfig={await installed.account('kube-ovn-webhook', 'n1')}"]
    agent = await Connection.open(kubeconfig=str(await installed.account("kube-ovn-cni", "n1")))
    mark = {"metadata": {"annotations": {"first": "write"}}}
    assert "failed calling webhook" in await rejection(agent.patch(NODE, "", "n2", mark))
    with running(command, installed.plane.directory) as ended:
        async with asyncio.timeout(120):
            while await rejection(agent.patch(NODE, "", "n1", mark)):
                assert not ended()
                await asyncio.sleep(0.5)
        await agent.close()
        yield


@pytest.fixture
def northbound() -> Iterator[Server]:
    with directory() as path:
        server = Server.standalone(path)
        yield server
        server.kill()


async def test_an_agent_writes_to_what_is_its_own(installed: Installed) -> None:
    """The whole of what its ClusterRole lets it write: Nodes and their status, IP objects, events."""
    agent = await Connection.open(kubeconfig=str(await installed.account("kube-ovn-cni", "n1")))
    mark, ready = {"metadata": {"annotations": {"x": "y"}}}, {"status": {"conditions": []}}

    def event(host: str) -> dict[str, Any]:
        about = {"apiVersion": "v1", "kind": "Pod", "name": "web", "namespace": "default"}
        body = {"apiVersion": "v1", "kind": "Event", "metadata": {"generateName": "e", "namespace": "default"}}
        return {**body, "involvedObject": about, "reason": "R", "source": {"host": host}}

    async def patch(kind: Resource, name: str, change: dict[str, Any], part: str = "") -> str:
        return await rejection(agent.patch(kind, "", name, change, subresource=part))

    async with asyncio.timeout(60):  # the API server follows policies by a watch
        while not await patch(NODE, "n2", mark):
            await asyncio.sleep(0.2)
    assert await patch(NODE, "n1", mark) == ""
    assert await patch(NODE, "n1", ready, "status") == ""
    assert "the agent of node n1 may write to its own Node only" in await patch(NODE, "n2", mark)
    assert "its own Node only" in await patch(NODE, "n2", ready, "status")
    assert await rejection(agent.create(EVENT, "default", event("n1"))) == ""
    assert "must have that node in source.host" in await rejection(agent.create(EVENT, "default", event("n2")))

    here = {"nodeName": "n1", "attachIps": [], "attachSubnets": [], "attachMacs": []}
    wrong = {"ipAddress": "10.16.0.6", "v4IpAddress": "10.16.0.6", "macAddress": "x", "podName": "x", "namespace": "x"}
    changes: list[dict[str, Any]] = [{"spec": {**here, field: value}} for field, value in wrong.items()]
    changes += [{"spec": {"nodeName": "n3"}}, {"metadata": {"finalizers": None}, "spec": here}]
    changes += [{"metadata": {"labels": {"ovn.kubernetes.io/ip_reserved": "true"}}, "spec": here}]
    for change in changes:
        assert "may only record its own node in an IP object" in await patch(IP, "web.shop", change), change
    label = {"labels": {"s": "", "ovn.kubernetes.io/node-name": "n1"}}
    assert await patch(IP, "web.shop", {"metadata": label, "spec": here}) == "", "a pod that has moved here"

    token = await installed.plane.kubectl("create", "token", "kube-ovn-cni", "-n", SPACE)
    unbound = await Connection.open(kubeconfig=str(installed.config("unbound", token)))
    assert "not bound to a pod" in await rejection(unbound.patch(NODE, "", "n1", mark))
    controller = await Connection.open(kubeconfig=str(await installed.account("ovn", "n1")))
    assert await rejection(controller.patch(NODE, "", "n2", mark)) == ""
    for connection in (agent, unbound, controller):
        await connection.close()


async def test_a_node_gets_a_certificate_for_its_own_chassis(
    installed: Installed, northbound: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The node's side as its container runs it, and a controller with the permissions that the chart gives it."""
    for name, value in {"ENABLE_SSL": "true", "OVN_TLS_DIR": str(tmp_path / "node")}.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", str(installed.plane.port))
    (tmp_path / "token").write_text(await installed.token("ovn-ovs", "n1"))
    (tmp_path / "ca.crt").write_bytes(installed.plane.authority.read_bytes())
    monkeypatch.setattr(access, "SERVICE_ACCOUNT", tmp_path)

    monkeypatch.setenv("POD_NAMESPACE", SPACE)
    requests = await Connection.open(kubeconfig=str(installed.plane.kubeconfig_path))
    for number in (1, 2):
        notes = {"ovn.kubernetes.io/chassis": f"chassis-{number}"}
        await requests.patch(NODE, "", f"n{number}", {"metadata": {"annotations": notes}})
    own = NodeCertificate("chassis-1")
    assert await refused(own.have), "nobody is there yet who signs"
    files = {"private-key": "key", "certificate": "cert", "ca-cert": "cacert"}
    command = [sys.executable, "-m", "ovnbridge", "--role=controller", "--pprof-port=0", "--enable-ovn-ipsec"]
    command += [f"--ovn-db-{flag}={tmp_path / 'controller' / name}" for flag, name in files.items()]
    command += [f"--ovn-nb-addr={northbound.remote}", f"--kubeconfig={await installed.account('ovn', 'n2')}"]
    with running(command, tmp_path) as ended:
        async with asyncio.timeout(120):
            while await refused(own.have):
                assert not ended()
                await asyncio.sleep(0.1)
            authority = (tmp_path / "node" / "cacert").read_bytes()
            assert authority == (tmp_path / "controller" / "cacert").read_bytes(), "by whom it knows the databases"
            assert own.renew() is None, "no other one is asked for"

            assert await refused(NodeCertificate("chassis-2").have)
            (wanted,) = [one for one in (await requests.list(REQUEST))["items"] if "certificate" not in one["status"]]
            spec = {name: wanted["spec"][name] for name in ("signerName", "request", "usages")}
            await requests.create(REQUEST, "", {"metadata": {"name": "by-hand"}, "spec": spec})
            for name, reason in (
                (wanted["metadata"]["name"], "chassis chassis-2 belongs to node n2, not to n1"),
                ("by-hand", "kubernetes-admin is not the service account of the node daemons"),
            ):
                while not (output := (await requests.get(REQUEST, "", name))["status"].get("conditions")):
                    await asyncio.sleep(0.1)
                assert [(one["type"], one["message"]) for one in output] == [("Denied", reason)]

            # The node's agent gets another one, for its tunnels.
            keys = TunnelKeys(tmp_path / "keys", "n1", 86400)
            assert await refused(lambda: keys.look("chassis-1")), "its daemons may not ask for it"
            (tmp_path / "token").write_text(await installed.token("kube-ovn-cni", "n1"))
            while await refused(lambda: keys.look("chassis-1")):
                assert not ended()
                await asyncio.sleep(0.1)
            assert await refused(lambda: TunnelKeys(tmp_path / "others", "n1", 86400).look("chassis-2"))
    await requests.close()


async def refused(step: Callable[[], object]) -> bool:
    """Whether a step of a container's command reports that it has to wait."""
    try:
        await asyncio.to_thread(step)
    except ToolError:
        return True
    return False


ROLES = {
    "controller": ("ovn", "pprof-port", ("--ovn-nb-addr=tcp:127.0.0.1:1", "--ovn-sb-addr=tcp:127.0.0.1:1")),
    "webhook": ("kube-ovn-webhook", "health-probe-port", ("--port=0", "--inject-ca=false")),
    "cni": ("kube-ovn-cni", "pprof-port", ("--ovs-socket=/nowhere",)),
    "speaker": (
        "kube-ovn-speaker",
        "pprof-port",
        ("--cluster-as=65000", "--neighbor-as=65001", "--neighbor-address=127.0.0.9"),
    ),
    "pinger": ("kube-ovn-pinger", "port", ("--interval=60",)),
    "monitor": ("ovn-central", "metrics-port", ("--ovn-nb-addr=tcp:127.0.0.1:1", "--ovn-sb-addr=tcp:127.0.0.1:1")),
}


@contextlib.contextmanager
def running(command: Sequence[str], directory: Path) -> Iterator[Callable[[], str]]:
    """A role's process; yields its output once it has exited, and "" before."""
    environment = {**os.environ, "NODE_NAME": "n1", "POD_IP": "127.0.0.1", "ENABLE_BIND_LOCAL_IP": "true"}
    log = directory / "log"
    with log.open("wb") as file:
        process = subprocess.Popen(command, env=environment, stdout=file, stderr=file, cwd=directory)
    try:
        yield lambda: "" if process.poll() is None else f"status {process.returncode}: {log.read_text()}"
    finally:
        process.terminate()  # a killed speaker would leave its bgpd behind
        process.wait()


@pytest.mark.parametrize("role", ROLES)
async def test_metrics_are_for_whom_the_api_server_lets_read_them(
    installed: Installed, role: str, tmp_path: Path
) -> None:
    """Each role as a process with its own account, which may ask whose a token is."""
    account, flag, flags = ROLES[role]
    kubectl, port = installed.plane.kubectl, free_port()
    await kubectl("apply", "-f", "-", stdin=SCRAPER)
    tokens = {"": ""}
    for name in ("prometheus", "tenant"):
        with contextlib.suppress(ControlPlaneError):  # it is there from the role before
            await kubectl("create", "serviceaccount", name)
        tokens[name] = (await kubectl("create", "token", name)).strip()
    binding = ("create", "clusterrolebinding", "scraper", "--clusterrole=scraper")
    with contextlib.suppress(ControlPlaneError):
        await kubectl(*binding, "--serviceaccount=default:prometheus")
    command = [sys.executable, "-m", "ovnbridge", f"--role={role}", f"--{flag}={port}", "--secure-serving", *flags]
    config = await installed.account(account, "n1")
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with running([*command, f"--kubeconfig={config}"], tmp_path) as ended:
        async with aiohttp.ClientSession(f"https://127.0.0.1:{port}") as session:

            async def status(path: str, token: str) -> int:
                headers = {"Authorization": f"Bearer {token}"} if token else {}
                async with session.get(path, headers=headers, ssl=context) as reply:
                    return reply.status

            async with asyncio.timeout(60):
                while True:
                    assert not ended()
                    with contextlib.suppress(aiohttp.ClientError):
                        await status("/livez", "")
                        break
                    await asyncio.sleep(0.1)
            assert {name: await status("/metrics", token) for name, token in tokens.items()} == {
                "": 401,
                "tenant": 403,
                "prometheus": 200,
            }
        async with aiohttp.ClientSession(f"http://127.0.0.1:{port}") as session:
            with pytest.raises(aiohttp.ClientError):
                await session.get("/metrics")


async def test_a_database_member_may_only_set_leader_labels(installed: Installed) -> None:
    connection = await Connection.open(kubeconfig=str(await installed.account("ovn-central", "n1")))
    await installed.token("ovn", "n1")
    await installed.plane.kubectl("-n", SPACE, "label", "pod", "ovn-central-n1", "app=ovn-central")
    leads = {"metadata": {"labels": {"ovn-nb-leader": "true"}}}
    try:
        assert not await rejection(connection.patch(POD, SPACE, "ovn-central-n1", leads))
        for name, change in (
            ("ovn-n1", leads),
            ("ovn-central-n1", {"metadata": {"labels": {"app": "kube-ovn-webhook"}}}),
            ("ovn-central-n1", {"spec": {"activeDeadlineSeconds": 1}}),
        ):
            assert "may only set the leader labels" in await rejection(connection.patch(POD, SPACE, name, change))
    finally:
        await connection.close()


async def as_tenant(installed: Installed, command: str, manifest: object = None) -> str:
    """Return the rejection of a user who may write Namespaces, and Services and slices in one of them, or ""."""
    try:
        await installed.plane.kubectl(*command.split(), "--as=tenant", stdin=json.dumps(manifest))
    except ControlPlaneError as error:
        return str(error)
    return ""


async def test_a_tenant_grants_itself_nothing(installed: Installed) -> None:
    for command in (
        "create clusterrole namespaces --verb=* --resource=namespaces,namespaces/status",
        "create clusterrolebinding namespaces --clusterrole=namespaces --user=tenant",
    ):
        await installed.plane.kubectl(*command.split())
    assert await as_tenant(installed, "create namespace own") == ""
    await installed.plane.kubectl("label", "namespace", "own", "ovnbridge.io/tenant-network=required")
    assert await as_tenant(installed, "label namespace own team=a") == ""
    assert await as_tenant(installed, "annotate namespace own example.com/ovnbridge.io=a") == ""
    granted = {"name": "granted", "annotations": {"ovnbridge.io/tenant-services": "*"}}
    for command in (
        "create -f -",
        "annotate namespace own ovnbridge.io/tenant-services=*",
        "label namespace own ovnbridge.io/network-admin=true",
        "label namespace own --overwrite ovnbridge.io/tenant-network=no",
        "label namespace own ovnbridge.io/tenant-network-",
        'patch namespace own --subresource=status -p {"metadata":{"labels":{"ovnbridge.io/network-admin":"true"}}}',
    ):
        manifest = {"apiVersion": "v1", "kind": "Namespace", "metadata": granted}
        assert "are grants" in await as_tenant(installed, command, manifest), command
    if not is_before(30):
        await check_services_without_the_webhook(installed)


async def check_services_without_the_webhook(installed: Installed) -> None:
    for command in (
        "create role writer -n own --verb=* --resource=services,endpointslices",
        "create rolebinding writer -n own --role=writer --user=tenant",
        "annotate namespace default ovnbridge.io/external-ips=203.0.113.10",
    ):
        await installed.plane.kubectl(*command.split())
    assert await as_tenant(installed, "create service clusterip web -n own --tcp=80") == ""
    takes_address = 'patch service web -n own -p {"spec":{"externalIPs":["203.0.113.10"]}}'
    assert "may not use externalIPs" in await as_tenant(installed, takes_address)
    await installed.plane.kubectl("annotate", "namespace", "own", "ovnbridge.io/external-ips=203.0.113.10")
    async with asyncio.timeout(30):  # The API server reads Namespaces from a cache.
        while await as_tenant(installed, takes_address):
            await asyncio.sleep(0.2)
    for manager, is_accepted in (("endpointslice-controller.k8s.io", False), ("tenant", True)):
        metadata = {"name": "web", "namespace": "own", "labels": {"endpointslice.kubernetes.io/managed-by": manager}}
        manifest = {"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata}
        refusal = await as_tenant(installed, "create -f -", {**manifest, "addressType": "IPv4", "endpoints": []})
        assert refusal == "" if is_accepted else "only Kubernetes writes" in refusal
