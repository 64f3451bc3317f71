"""An installed package with only a kubeconfig, against the chart on real nodes; `verify` with planted faults."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import sys
import tarfile
from contextlib import asynccontextmanager
from xml.etree import ElementTree

import aiohttp
import pytest
import pytest_asyncio
import yaml
from install_harness import IMAGE, ROOT, install_package, rolled_out
from installed_cluster import installed_cluster
from ovnbridge_lab.kubevirt import held
from ovnbridge_lab.kubevirt.launcher import host_netns

from tests.support.chart import HELM
from tests.support.waiting import until

pytestmark = [
    pytest.mark.real_nodes,
    pytest.mark.slow,
    pytest.mark.timeout(900),
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(not IMAGE.exists(), reason="no image: make image"),
]

VALUES = {"ovnbridge.flowRecords": "all"}
OUTSIDE = "203.0.113.10"
CLASS = """
apiVersion: ovnbridge.io/v1alpha1
kind: NetworkClass
metadata: {name: gold}
spec: {namespaceSelector: {matchLabels: {tier: gold}}, pools: [{cidr: 10.128.0.0/12}], egressModes: [Node]}
"""


class Laptop:
    """It has no program of OVN, and no route to the nodes. Its kubeconfig's current context is another cluster."""

    def __init__(self, cluster, home):
        self.cluster, self.lab, self.home = cluster, cluster.lab, home
        self.environment = {"HOME": str(home), "PATH": "", "PYTHONPATH": str(install_package(home))}
        config = yaml.safe_load(self.lab.kubeconfig.read_text())
        config["clusters"].append({"name": "other", "cluster": {"server": "https://127.0.0.1:1"}})
        config["contexts"].append({"name": "other", "context": {"cluster": "other"}})
        for name in ("reader", "planner"):
            config["users"].append({"name": name, "user": config["users"][0]["user"] | {"as": name}})
            config["contexts"].append({"name": name, "context": config["contexts"][0]["context"] | {"user": name}})
        (home / ".kube").mkdir()
        (home / ".kube" / "config").write_text(yaml.safe_dump(config | {"current-context": "other"}))

    async def start(self, words, context="lab"):
        command = (sys.executable, "-m", "ovnbridge", f"--context={context}", *words.split())
        pipes = dict.fromkeys(("stdout", "stderr"), asyncio.subprocess.PIPE)
        return await asyncio.create_subprocess_exec(*command, cwd=self.home, env=self.environment, **pipes)

    async def run(self, words, status=0, context="lab"):
        process = await self.start(words, context)
        output, errors = (data.decode() for data in await process.communicate())
        assert process.returncode == status, output + errors
        return output if status != 1 else errors

    async def failures(self, words=""):
        """Return the groups that fail, and their causes and remedies."""
        tests = json.loads(await self.run(f"verify -o json {words}", 2))["tests"]
        failed = [test for test in tests if test["result"] == "failed"]
        return {test["group"] for test in failed}, {f"{test['cause']}; {test['remedy']}" for test in failed}

    async def leftovers(self):
        return (await self.lab.kubectl("get", "namespace", "-l", "ovnbridge.io/verify", "-o", "name")).split()


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def laptop(tmp_path_factory):
    async with installed_cluster("laptop", with_multus=False) as cluster:
        await cluster.configure(VALUES)
        await cluster.lab.apply(CLASS)
        yield Laptop(cluster, tmp_path_factory.mktemp("home"))


async def test_each_command_needs_only_the_kubeconfig(laptop):
    await laptop.lab.apply(ROOT / "examples" / "demo.yaml")
    await laptop.lab.wait_pods(timeout=180)
    await laptop.lab.exec("cart", "curl", "-m1", await address(laptop, "shop", "db"), namespace="shop", check=False)
    assert (await laptop.run("status --wait 120")).startswith("all is well")
    for words, expected in {
        "version": "cluster    ovnbridge ",
        "status": "2 of 2 nodes reach the API server",
        "doctor": "0 errors, 0 warnings, 1 note",
        "doctor --fix": "nothing to repair",
        "plan": "Kubernetes: 0 writes",
        "plan --node node2": "Node: 0 to write",
        "explain pod web -n red": "vpc: red/main\n",
        "trace -n red client web tcp/80": "DELIVERED to pod red/web",
        "policy check shop/web shop/db tcp 80": "allowed: ",
        "flows -n shop --verdict dropped": "NetworkPolicy shop/only-web",
    }.items():
        assert expected in await laptop.run(words), words
    with tarfile.open(laptop.home / (await laptop.run("sysdump")).strip()) as archive:
        names = {name.partition("/")[2] for name in archive.getnames()}
    assert ({"nb.db", "sb.db", "doctor.txt"} <= names, "MISSING.txt" in names) == (True, False)
    console = await laptop.start("console --port 0")
    url, _, token = (await console.stdout.readline()).decode().strip().partition("/#token=")
    async with aiohttp.ClientSession(url, headers={"Authorization": f"Bearer {token}"}) as session:
        question = {"source": "red/client", "target": "red/web", "port": "tcp 80"}
        trace = await (await session.post("/api/trace", json=question)).json()
        usage = await (await session.get("/api/usage")).json()
    console.terminate()
    await console.communicate()
    assert (trace["verdict"], "red/main/apps" in trace["tenantNetworks"].values()) == ("delivered", True)
    assert not any("desired" in note or "wants" in note for note in trace["notes"])
    assert usage["unread_nodes"] == 0
    await laptop.lab.kubectl("delete", "-f", str(ROOT / "examples" / "demo.yaml"), timeout=180)


async def address(laptop, namespace, pod):
    return await laptop.lab.kubectl("-n", namespace, "get", "pod", pod, "-o", "jsonpath={.status.podIP}")


async def test_a_missing_permission_is_named(laptop):
    assert 'cannot list resource "pods"' in await laptop.run("policy matrix", 1, "reader")
    await laptop.lab.kubectl("create", "clusterrole", "read", "--verb=list,watch", "--resource=*.*")
    await laptop.lab.kubectl("create", "clusterrolebinding", "read", "--clusterrole=read", "--user=reader")
    assert "`get` and `create` on pods/exec in namespace kube-system" in await laptop.run("status", 1, "reader")
    assert 'cannot get resource "daemonsets"' in await laptop.run("verify", 1, "reader")


async def test_upgrade_check_needs_no_secrets(laptop):
    kinds = (await laptop.lab.kubectl("api-resources", "--verbs=list", "-o", "name")).split()
    readable = f"--resource={','.join(kind for kind in kinds if kind != 'secrets')}"
    for name, *rule in (
        ("planner", "--verb=get,list", readable),
        ("exec", "--verb=get,create", "--resource=pods/exec"),
    ):
        assert "you need `" in await laptop.run("upgrade check -n kube-system", 1, "planner")
        await laptop.lab.kubectl("create", "clusterrole", name, *rule)
        await laptop.lab.kubectl("create", "clusterrolebinding", name, f"--clusterrole={name}", "--user=planner")
    assert "runs in kube-system" in await laptop.run("upgrade check", 0, "planner")


async def test_verify_passes_with_tenants_and_egress(laptop):
    async with held.Connections() as connections:
        connections.listen(await host_netns(laptop.lab, "outside"))
        output = await laptop.run(f"verify --class gold --outside {OUTSIDE}:{held.PORT} --junit report.xml")
    assert [line.split()[0] for line in output.splitlines()[:-2]] == ["ok"] * 12, output
    suite = ElementTree.parse(laptop.home / "report.xml").find("testsuite")
    facts = {entry.get("name"): entry.get("value") for entry in suite.iter("property")}
    assert (suite.get("failures"), facts["node2.kernel"]) == ("0", os.uname().release)
    assert await laptop.leftovers() == []


async def test_helm_test_runs_it_and_leaves_no_permission(laptop):
    command = f"'{HELM}' test ovnbridge -n kube-system --logs --timeout 10m"
    assert "the network works" in await laptop.cluster.output(command)
    assert "ovnbridge-verify" not in await laptop.lab.kubectl("get", "clusterrolebinding,clusterrole")


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGKILL])
async def test_nothing_stays_after_a_signal(laptop, number):
    async def is_clean():
        return await laptop.leftovers() == []

    process = await laptop.start("verify --class gold")
    await process.stderr.readuntil(b"testing pods")
    process.send_signal(number)
    await process.communicate()
    assert await is_clean() == (number != signal.SIGKILL)
    await until(is_clean, "the pods have deleted their namespaces", 180)


@asynccontextmanager
async def underlay_drops(laptop, match):
    hook = "type filter hook forward priority 0"
    await laptop.lab.node_exec("fabric", "nft", f"table bridge fault {{ chain drops {{ {hook}; {match} drop; }}; }}")
    try:
        yield
    finally:
        await laptop.lab.node_exec("fabric", "nft", "delete table bridge fault")


@pytest.mark.parametrize(
    ("match", "group", "words"),
    [
        ("udp dport 6081", "pods", "do not pass between node1 and node2; allow UDP port 6081"),
        ("udp dport 6081 ip length > 1358", "large packets", "set the chart's networking.pods.mtu to 1300"),
    ],
)
async def test_a_fault_of_the_underlay_is_named(laptop, match, group, words):
    """Geneve with OVN's option adds 58 bytes to a pod's packet."""
    async with underlay_drops(laptop, match):
        groups, causes = await laptop.failures()
    assert (groups, [words in cause for cause in causes]) == ({group}, [True]), causes


async def test_an_open_boundary_is_named(laptop):
    patch = ("patch", "networkclass", "gold", "--type=merge", "-p")
    await laptop.lab.kubectl(*patch, '{"spec": {"platform": {"pods": [{"namespaceSelector": {}}]}}}')
    groups, causes = await laptop.failures("--class gold")
    await laptop.lab.kubectl(*patch, '{"spec": {"platform": null}}')
    assert groups == {"tenants' boundary"}
    assert all("boundary is open" in cause and "platform" in cause for cause in causes), causes


async def test_tenants_without_dns_are_named(laptop):
    await laptop.cluster.configure(
        VALUES | {"ovnbridge.extraArgs.controller": ["--shared-services=default/kubernetes"]}
    )
    groups, causes = await laptop.failures("--class gold")
    assert groups == {"tenants' DNS"}
    assert all("do not reach the cluster's DNS" in cause and "--shared-services" in cause for cause in causes), causes


async def test_a_wrong_cni_directory_is_named(laptop):
    """The agent has installed the plug-in where the runtime looked at that time."""
    plugin = laptop.lab.cni_directories("node2")[1] / "kube-ovn"
    plugin.rename(plugin.with_name("elsewhere"))
    groups, causes = await laptop.failures("--timeout 30")
    plugin.with_name("elsewhere").rename(plugin)
    assert groups == {"pods start"}
    assert all("the runtime looks for CNI plug-ins in" in cause for cause in causes), causes


async def test_a_stopped_agent_is_named(laptop):
    only_node1 = {"spec": {"template": {"spec": {"nodeSelector": {"kubernetes.io/hostname": "node1"}}}}}
    await laptop.lab.kubectl("-n", "kube-system", "patch", "daemonset", "kube-ovn-cni", "-p", json.dumps(only_node1))
    await rolled_out(laptop.lab)
    groups, causes = await laptop.failures("--timeout 30")
    assert groups == {"pods start"}
    assert all(cause.startswith("agent-not-ready: Node node2") for cause in causes), causes
