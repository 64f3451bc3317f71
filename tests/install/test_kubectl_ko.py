"""Every command of `kubectl ko`, on real nodes with the image and the chart (`make image nodes`)."""

from __future__ import annotations

import asyncio
import json
import os
import re
import subprocess
import sys
import tarfile
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio
from install_harness import IMAGE, KUBE_VERSION, ROOT, datapath_values
from ovnbridge_lab import Lab

from tests.support.labs import chart_lab
from tests.support.manual_shell import KUBECTL_NOISE

SCHEMAS = Path("/usr/share/ovn")

pytestmark = [
    pytest.mark.real_nodes,
    pytest.mark.slow,
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(not IMAGE.exists(), reason="no image: make image"),
]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster() -> AsyncIterator[Lab]:
    """Two nodes with an application; databases in clear text, as those that the test shares with other clusters."""
    async with chart_lab(
        "kubectl-ko", nodes=2, kubernetes="real", nodes_run="containers", ovn="none", kube_proxy="nftables"
    ) as lab:
        await lab.load_images(IMAGE)
        chart = [ROOT / "tools" / "helm", "template", KUBE_VERSION, "ovnbridge", ROOT / "charts" / "ovnbridge"]
        manifest = subprocess.run(
            [*chart, "-n", "kube-system", *datapath_values(), "--set=func.ENABLE_IC=true,networking.ENABLE_SSL=false"],
            capture_output=True, text=True, check=True,
        )  # fmt: skip
        await lab.kubectl("apply", "--server-side", "-f", "-", input=manifest.stdout)
        await lab.kubectl("wait", "--for=condition=Ready", "node", "--all", "--timeout=240s", timeout=250)
        await lab.apply(ROOT / "examples" / "first-light.yaml")
        wait = ("wait", "--for=condition=Available", "deployment", "--all", "--timeout=240s")
        for namespace in ("first-light", "kube-system"):
            await lab.kubectl("-n", namespace, *wait, timeout=250)
        yield lab


async def ko(lab: Lab, *words: str, status: int = 0, **environment: str) -> str:
    """What a command prints; fails when it ends otherwise than with `status`."""
    path = f"{ROOT / 'kubectl-ko'}:{os.environ['PATH']}"
    process = await asyncio.create_subprocess_exec(
        *("kubectl", "ko", *words), stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.STDOUT,
        env={**os.environ, "PATH": path, "KUBECONFIG": str(lab.kubeconfig), **environment},
    )  # fmt: skip
    output = (await process.communicate())[0].decode()
    assert process.returncode == status, output
    return KUBECTL_NOISE.sub("", output)


async def pods(lab: Lab, app: str) -> list[tuple[str, str]]:
    """Names with their namespace, and addresses."""
    found = json.loads(await lab.kubectl("-n", "first-light", "get", "pod", "-l", f"app={app}", "-o", "json"))["items"]
    return [(f"first-light/{pod['metadata']['name']}", pod["status"]["podIP"]) for pod in found]


async def test_what_is_in_ovn_and_open_vswitch(cluster: Lab) -> None:
    (client, _), *_ = await pods(cluster, "client")
    for words, expected in {
        "nbctl ls-list": "ovn-default",
        "sbctl --bare --columns=hostname list chassis": "node2",
        "vsctl node2 list-br": "br-int",
        "ofctl node2 dump-ports-desc br-int": "ovn0",
        "dpctl node2 show": "lookups: hit:",
        "appctl node2 version": "ovs-vswitchd",
        "appctl node2 -t ovn-controller version": "ovn-controller",
        "nb status": "Role: leader",
        "sb status": "status: ok",
        "nb dbstatus": "OVN_Southbound: status: ok",
        f"explain pod {client}": "vpc: ovn-cluster",
        "doctor": "0 errors",
        "plan": "Kubernetes: 0 writes",
        "status --wait 60": "all is well",
        "plan --node node2": "Node: 0 to write",
        "explain route 10.16.0.0/16 --node=node1": "Subnet ovn-default",
        "env-check": "01-kube-ovn.conflist",
        "help": "KUBE_OVN_NS",
    }.items():
        assert expected in await ko(cluster, *words.split()), words
    output = await ko(cluster, "vsctl", "nowhere", "show", status=1)
    assert output.startswith("kubectl ko: no pod with label app=ovs runs on node nowhere")


async def test_where_packets_go(cluster: Lab) -> None:
    ((client, _),), ((web, address), *_) = await pods(cluster, "client"), await pods(cluster, "web")
    traced = await ko(cluster, "trace", client, web, "tcp", "80")
    assert traced.startswith(f"DELIVERED to pod {web}\n")
    assert "Datapath actions: " in traced
    assert "ls_in_l2_lkup" in await ko(cluster, "ovn-trace", client, address, "tcp", "80")
    assert "no port has the address 10.16.99.99" in await ko(cluster, "trace", client, "10.16.99.99", status=2)
    assert "no port has the address" in await ko(cluster, "ovn-trace", client, "10.16.99.99", status=0)
    assert (await ko(cluster, "policy", "check", client, web, "80")).startswith("allowed: ")
    capture = asyncio.create_task(ko(cluster, "tcpdump", web, "-c", "1", "icmp"))
    while not capture.done():
        await cluster.exec(
            client.partition("/")[2], "ping", "-c1", "-W1", address, namespace="first-light", check=False
        )
    assert f"{address}: ICMP echo request" in await capture


async def test_doctor_on_a_node_finds_the_daemons_of_the_chart(cluster: Lab) -> None:
    kubeconfig = cluster.directory / "on-node.kubeconfig"  # The lab's own names a port on the host's loopback.
    kubeconfig.write_text(re.sub(r"127\.0\.0\.1:\d+", "172.30.0.10:6443", Path(cluster.kubeconfig).read_text()))
    doctor = (sys.executable, "-m", "ovnbridge", "doctor", "--node", "node2", f"--kubeconfig={kubeconfig}")
    central = ("-n", "kube-system", "get", "pod", "-l", "app=ovn-central", "-o", "jsonpath={.items[0].status.hostIP}")
    host = await cluster.kubectl(*central)
    databases = (f"--nb=tcp:{host}:6641", f"--sb=tcp:{host}:6642")
    done = await cluster.node_exec("node2", *doctor, *databases, check=False, timeout=120)
    assert "0 errors" in done.stdout, done.stdout + done.stderr


async def test_probes_and_measurements(cluster: Lab) -> None:
    assert (await ko(cluster, "diagnose", "all")).count("all is well") == 2
    assert (await ko(cluster, "diagnose", "node", "node2")).splitlines() == ["== node2", "all is well"]
    assert (await ko(cluster, "diagnose", "subnet", "ovn-default")).count("all is well") == 2
    # The command does not wait for its servers to end, and the next one also reports each ping that is lost meanwhile.
    servers = ("pod", "-l", "app=ovn-default-conn-check-server")
    await cluster.kubectl("-n", "kube-system", "wait", "--for=delete", *servers, "--timeout=60s", timeout=70)
    output = await ko(cluster, "diagnose", "IPPorts", "tcp-172.30.0.10-6443,tcp-172.30.0.10-1")
    assert output.count("FAILED tcp 172.30.0.10 1 does not answer\n1 problem\n") == 2
    measured = await ko(cluster, "perf", "--delete-leaders", PERF_SECONDS="1", PERF_SIZES="64")
    assert len(re.findall(r"^64 +[\d.]+.?s +[\d.]+Mbits/sec +[\d.]+.?s ", measured, re.MULTILINE)) == 3
    assert len(re.findall(r"^64 +[\d.]+ms +[\d.]+% +[\d.]+Mbits/sec$", measured, re.MULTILINE)) == 2, measured
    recovered = re.findall(r"^(\w+): all members are ready \d+ s after", measured, re.MULTILINE)
    assert recovered == ["nb", "sb", "northd"]


async def test_what_is_taken_home(cluster: Lab, tmp_path: Path) -> None:
    archive, folder = tmp_path / "dump.tar.gz", tmp_path / "logs"
    assert await ko(cluster, "sysdump", str(archive)) == f"{archive}\n"
    with tarfile.open(archive) as packed:
        names = [name.partition("/")[2] for name in packed.getnames()]
    assert "nb.db" in names
    assert "MISSING.txt" not in names  # the permissions of the controller's account are enough
    assert [name for name in names if name.startswith("logs/node2/ovs-ovn")]
    await ko(cluster, "log", "all", str(folder))
    for place in ("node1/kube-ovn", "node1/ovn", "node2/openvswitch", "node2/linux/nftables", "nb.db", "doctor.txt"):
        assert (folder / place).exists(), place


async def test_what_joined_clusters_share(cluster: Lab, tmp_path: Path) -> None:
    assert "interconnection is not configured" in await ko(cluster, "icnbctl", "show", status=1)
    on_node = await cluster.remote.in_machine("node1")
    for kind, port in (("nb", 6645), ("sb", 6646)):
        file, control = tmp_path / f"{kind}.db", f"--unixctl={tmp_path}/{kind}.ctl"
        subprocess.run(["ovsdb-tool", "create", file, SCHEMAS / f"ovn-ic-{kind}.ovsschema"], check=True)
        ends = ("--detach", "--no-chdir", f"--pidfile={tmp_path}/{kind}.pid", control)  # with the lab
        subprocess.run([*on_node, "ovsdb-server", *ends, f"--remote=ptcp:{port}:0.0.0.0", file], check=True)
    address = await cluster.kubectl("get", "node", "node1", "-o", "jsonpath={.status.addresses[0].address}")
    await cluster.kubectl(
        *("-n", "kube-system", "create", "configmap", "ovn-ic-config"),
        *("--from-literal=enable-ic=false", f"--from-literal=ic-db-host={address}"),
    )
    await ko(cluster, "icnbctl", "ts-add", "ts")
    assert "ts" in (await ko(cluster, "icnbctl", "--bare", "--columns=name", "list", "Transit_Switch")).split()
    await ko(cluster, "icsbctl", "create", "Availability_Zone", "name=east")
    assert "east" in await ko(cluster, "icsbctl", "show")


async def test_databases_are_kept_and_come_back(cluster: Lab, tmp_path: Path) -> None:
    backup = tmp_path / "nb.backup"
    await ko(cluster, "nb", "backup", str(backup))
    await ko(cluster, "sb", "backup", str(tmp_path / "sb.backup"))
    assert "there is nothing to restore" in await ko(cluster, "sb", "restore", str(tmp_path / "sb.backup"), status=1)
    await ko(cluster, "nbctl", "ls-add", "made-by-hand")
    await ko(cluster, "nb", "restore", str(backup))
    assert "made-by-hand" not in await ko(cluster, "nbctl", "ls-list")
    # The server takes a name that it does not know for its own, and leaves its cluster.
    assert "is none of the servers" in await ko(cluster, "nb", "kick", "nobody", status=1)
    (own,) = re.findall(r"^Server ID: (\w+)", await ko(cluster, "nb", "status"), re.MULTILINE)
    assert "is the only server" in await ko(cluster, "nb", "kick", own, status=1)
    assert 'daemon set "kube-ovn-cni" successfully rolled out' in await ko(cluster, "reload")
    await ko(cluster, "status", "--wait", "60")
