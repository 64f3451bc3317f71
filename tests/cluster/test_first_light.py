"""The example manifest on a fresh cluster: every pod reaches every other, and everything looks as users know it."""

from __future__ import annotations

import argparse
import asyncio
import json
from collections.abc import Iterator
from importlib.metadata import entry_points

import pytest
import pytest_asyncio
from cluster_harness import ROOT, Cluster
from ovnbridge_lab import Completed
from ovnbridge_lab.role_processes import network_flags

from ovnbridge.cli import main
from tests.support.commands import python
from tests.support.labs import forked_python
from tests.support.shared_labs import THREE_NODES
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")
LAB = THREE_NODES


@pytest_asyncio.fixture(scope="module", loop_scope="module", autouse=True)
async def application(cluster: Cluster) -> None:
    await cluster.lab.apply(ROOT / "examples" / "first-light.yaml")
    await cluster.lab.wait_pods("first-light", timeout=60)


@pytest.mark.packets("pods")
@pytest.mark.oldest_ovn
async def test_every_pod_and_node_reaches_every_pod(cluster: Cluster) -> None:
    matrix = await cluster.lab.ping_matrix(nodes=True)
    assert matrix.ok, matrix.table()
    pods = (await cluster.get("pods", "-n", "first-light"))["items"]
    assert len(pods) == 6
    assert len({p["spec"]["nodeName"] for p in pods}) == 3, "spread over the nodes, so Geneve was crossed"


@pytest.mark.oldest_ovn
async def test_tcp_across_nodes(cluster: Cluster) -> None:
    pods = (await cluster.get("pods", "-n", "first-light"))["items"]
    web = [p for p in pods if p["metadata"]["labels"]["app"] == "web"]
    client = next(p for p in pods if p["metadata"]["labels"]["app"] == "client")
    for pod in web:
        address = pod["status"]["podIP"]
        script = (
            f"import urllib.request;print(urllib.request.urlopen('http://{address}:80/', timeout=5).read().decode())"
        )
        done = await cluster.lab.exec(
            client["metadata"]["name"], "/usr/bin/python3", "-c", script, namespace="first-light", timeout=15
        )
        assert pod["metadata"]["name"] in done.stdout


async def test_pod_annotations_and_ip_objects(cluster: Cluster) -> None:
    for pod in (await cluster.get("pods", "-n", "first-light"))["items"]:
        notes = pod["metadata"]["annotations"]
        name = pod["metadata"]["name"]
        assert notes["ovn.kubernetes.io/allocated"] == "true"
        assert notes["ovn.kubernetes.io/routed"] == "true"
        assert notes["ovn.kubernetes.io/logical_switch"] == "ovn-default"
        assert notes["ovn.kubernetes.io/logical_router"] == "ovn-cluster"
        assert notes["ovn.kubernetes.io/cidr"] == "10.16.0.0/16"
        assert notes["ovn.kubernetes.io/gateway"] == "10.16.0.1"
        assert notes["ovn.kubernetes.io/ip_address"] == pod["status"]["podIP"]
        ip = await cluster.get("ip", f"{name}.first-light")
        assert ip["spec"]["v4IpAddress"] == pod["status"]["podIP"]
        assert ip["spec"]["macAddress"] == notes["ovn.kubernetes.io/mac_address"]
        assert ip["spec"]["nodeName"] == pod["spec"]["nodeName"]
        assert ip["metadata"]["labels"]["ovn.kubernetes.io/ip_reserved"] == "false"


async def test_kubectl_shows_what_users_know(cluster: Cluster) -> None:
    subnets = (await cluster.lab.kubectl("get", "subnet")).splitlines()
    head = subnets[0].split()
    assert head[:6] == ["NAME", "PROVIDER", "VPC", "VLAN", "PROTOCOL", "CIDR"]
    assert {line.split()[0] for line in subnets[1:]} == {"join", "ovn-default"}
    assert (await cluster.lab.kubectl("get", "vpc")).splitlines()[0].split()[:3] == [
        "NAME",
        "ENABLEEXTERNAL",
        "ENABLEBFD",
    ]
    assert (await cluster.lab.kubectl("get", "ip")).splitlines()[0].split() == [
        "NAME",
        "V4IP",
        "V6IP",
        "MAC",
        "NODE",
        "SUBNET",
    ]
    pod = (await cluster.get("pods", "-n", "first-light"))["items"][0]["metadata"]["name"]
    described = await cluster.lab.kubectl("describe", "pod", "-n", "first-light", pod)
    assert "ovn.kubernetes.io/ip_address: 10.16." in described
    assert "PodNetwork" not in described  # events report only what a user needs to know


async def test_ovn_nbctl_show(cluster: Cluster) -> None:
    shown = await cluster.nb("show")
    for name in ("(join)", "(ovn-default)", "port node-node1", "router-port: ovn-cluster-ovn-default", "100.64.0.1/16"):
        assert name in shown


async def test_conditions_are_true(cluster: Cluster) -> None:
    async def ready() -> bool:
        subnets = (await cluster.get("subnets"))["items"]
        states = [{c["type"]: c["status"] for c in s.get("status", {}).get("conditions", [])} for s in subnets]
        return all(state.get("Ready") == "True" for state in states)

    await until(ready, what="all subnets Ready")

    async def counted() -> bool:
        status = (await cluster.get("subnet", "ovn-default"))["status"]
        return bool(status["v4usingIPs"] == 6 and status["v4availableIPs"] == 65533 - 6)

    await until(counted, what="six addresses in use")


@pytest.mark.packets("subnets")
async def test_custom_subnets_v6_and_dual_stack(cluster: Cluster) -> None:
    objects: list[dict[str, object]] = []
    for name, cidr in (("six", "fd00:10:6::/64"), ("both", "10.66.0.0/24,fd00:10:66::/64")):
        objects.append({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
        objects.append(
            {
                "apiVersion": "kubeovn.io/v1",
                "kind": "Subnet",
                "metadata": {"name": name},
                "spec": {"cidrBlock": cidr, "namespaces": [name]},
            }
        )
    await cluster.lab.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))

    async def bound() -> bool:
        found = [(await cluster.get("namespace", name))["metadata"].get("annotations", {}) for name in ("six", "both")]
        return [f.get("ovn.kubernetes.io/logical_switch") for f in found] == ["six", "both"]

    await until(bound, what="namespaces bound to their subnets")
    pods = [
        {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": f"{name}{node}", "namespace": name},
            "spec": {
                "nodeName": f"node{node}",
                "containers": [{"name": "c", "image": "x", "ports": [{"containerPort": 80}]}],
            },
        }
        for name in ("six", "both")
        for node in (1, 2)
    ]
    await cluster.lab.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": pods}))
    for name in ("six", "both"):
        await cluster.lab.wait_pods(name, timeout=60)
    both = await cluster.get("pod", "-n", "both", "both1")
    assert [p["ip"] for p in both["status"]["podIPs"]] == ["10.66.0.2", "fd00:10:66::2"]
    for name in ("six", "both"):
        other = await cluster.get("pod", "-n", name, f"{name}2")
        for entry in other["status"]["podIPs"]:
            done = await cluster.lab.exec(f"{name}1", "ping", "-c2", "-W2", entry["ip"], namespace=name, check=False)
            assert done.returncode == 0, f"{name}1 → {entry['ip']}: {done.stdout}"
    await cluster.lab.kubectl("delete", "pod", "-n", "six", "--all", "--grace-period=1")
    await cluster.lab.kubectl("delete", "pod", "-n", "both", "--all", "--grace-period=1")
    await cluster.lab.kubectl("delete", "namespace", "six", "both")
    await cluster.lab.kubectl("delete", "subnet", "six", "both")


async def ovnbridge(cluster: Cluster, *arguments: str) -> Completed:
    """One of the commands that look at a running cluster."""
    where = (
        f"--kubeconfig={cluster.lab.remote.paths.nodes_kubeconfig}",
        *("--nb=tcp:172.30.0.10:6641", "--sb=tcp:172.30.0.10:6642"),
        *network_flags(cluster.lab.options),
    )
    return await cluster.lab.central_exec(*forked_python(), "-m", "ovnbridge", *arguments, *where, timeout=90)


@pytest.mark.oldest_ovn
async def test_where_a_packet_goes(cluster: Cluster) -> None:
    """`trace` by the judgement of ovn-trace: the pod itself, a backend of a Service, the node that leads outside."""
    pods = (await cluster.get("pod", "-n", "first-light", "-o", "json"))["items"]
    (web, *_), (api, *_) = ([p for p in pods if p["metadata"]["labels"]["app"] == name] for name in ("web", "api"))
    service = await cluster.get("service", "-n", "first-light", "web")
    source = f"first-light/{api['metadata']['name']}"
    for target, verdict in (
        ((web["status"]["podIP"], "tcp", "80"), f"DELIVERED to pod first-light/{web['metadata']['name']}\n"),
        ((service["spec"]["clusterIP"], "tcp", "80"), "DELIVERED to pod first-light/web-"),
        (("203.0.113.10",), f"DELIVERED to node {api['spec']['nodeName']}, which forwards it\n"),
    ):
        output = await ovnbridge(cluster, "trace", source, *target)
        assert output.stdout.startswith(verdict)


@pytest.mark.oldest_ovn
async def test_one_screen(cluster: Cluster) -> None:
    output = await ovnbridge(cluster, "status", "--wait=30")
    assert output.stdout.startswith("all is well\n")
    assert "ovn-default" in output.stdout


EVERY_COMMAND = """
import contextlib, io, json, sys
from ovnbridge.cli import main
printed = []
for words in json.loads(sys.argv[1]):
    with contextlib.redirect_stdout(io.StringIO()) as out:
        main([*words, "--output", "json"])
    printed.append(out.getvalue())
print(json.dumps(printed))
"""
WITHOUT_RESULT = {
    *(f"ovn {daemon}" for daemon in ("db", "ic-db", "relay", "northd", "switch-db", "switch", "controller")),
    "ovn dpdk-switch",
    *(f"ovn {container}" for container in ("central", "node")),
    *(f"lab {verb}" for verb in ("up", "down", "run", "load", "exec", "logs", "node", "outside", "kubectl")),
    "lab demo",
    "lab examples",
    "lab kubevirt",
    "lab console",
    "console",
}
"""Commands that run other programs, and pass on what these print."""
ON_DATABASE_FILES = {"ovn backup", "ovn restore", "ovn recover"}
"""`tests/ovn/test_raft_members.py` reads their JSON."""
ON_FLOW_RECORDS = {"flows", "policy suggest"}
"""`tests/cluster/test_flow_records.py` reads their JSON."""
ON_AN_INSTALLATION = ("upgrade check", "verify", "version")  # in tests/install
ON_KUBE_OVN = {"migrate check", "migrate start", "migrate rollback"}
"""`tests/migration/test_migrate.py` reads their JSON."""


def leaves(parser: argparse.ArgumentParser, name: str = "") -> Iterator[tuple[str, argparse.ArgumentParser]]:
    groups = [action for action in parser._actions if isinstance(action, argparse._SubParsersAction)]
    if not groups:
        yield name, parser
    for word, inner in groups[0].choices.items() if groups else ():
        yield from leaves(inner, f"{name} {word}".strip())


async def test_every_command_prints_json(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    lab = cluster.lab
    pods = (await cluster.get("pod", "-n", "first-light"))["items"]
    one, other = (f"first-light/{pod['metadata']['name']}" for pod in pods[:2])
    policy = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "none"}, "spec": {}}
    (lab.directory / "policy.json").write_text(json.dumps(policy))
    asked = {
        "plan": ("", "operations"),
        "explain": (f"pod {one}", "kind"),
        "status": ("", "well"),
        "doctor": ("", "findings"),
        "trace": (f"{one} {other}", "arrives"),
        "policy check": (f"{one} {other} 80", "allowed"),
        "policy matrix": ("", "allowed"),
        "policy diff": (f"-n first-light {lab.directory}/policy.json", "opens"),
        "sysdump": (f"-o {lab.directory}/dump.tar.gz", "file"),
        "uninstall": ("", "done"),  # without --yes
        "ovn status": ("", "healthy"),
    }
    parser = argparse.ArgumentParser()
    commands = parser.add_subparsers()
    for point in entry_points(group="ovnbridge.commands"):
        point.load()(commands)
    with_json = {name for name, leaf in leaves(parser) if "--output" in leaf._option_string_actions}
    assert with_json == dict(leaves(parser)).keys() - WITHOUT_RESULT
    assert with_json == {
        *asked,
        *ON_DATABASE_FILES,
        *ON_FLOW_RECORDS,
        *ON_KUBE_OVN,
        *ON_AN_INSTALLATION,
        "lab status",
        "vpn client",
    }
    lines = [f"{name} {words}".split() for name, (words, _) in asked.items()]
    done = await python(lab, "-c", EVERY_COMMAND, json.dumps(lines), timeout=180)
    assert not done.returncode, done.stderr
    for (name, (_, key)), text in zip(asked.items(), json.loads(done.stdout), strict=True):
        found = json.loads(text)
        assert key in (found[0] if isinstance(found, list) else found), name
    assert await asyncio.to_thread(main, ["lab", "status", "--name", lab.options.name, "--output", "json"]) == 0
    assert json.loads(capsys.readouterr().out)[0]["components"]
