"""A tenant who may only create pods in his namespace, beside one who behaves well: real packets, real agents."""

from __future__ import annotations

import asyncio
import contextlib
import random
import re
import signal
from collections.abc import AsyncIterator
from typing import Any

import pytest
import pytest_asyncio
from cluster_harness import Cluster, leading, running
from ovnbridge_lab.client import ApiError

from ovnbridge.model.resource import POD
from tests.support import manifests
from tests.support.hostile_objects import NETWORKS, NOTES, STRINGS
from tests.support.labs import chart_lab
from tests.support.manifests import apply, ovn
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")
HOSTILE = 200
ROUTES = ("[]", "{", '[{"dst":"0.0.0.0/0","gw":"10.16.0.2"}]', '[{"dst":"x\\nerror: forged","gw":"10.16.0.2"}]')


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def secure() -> AsyncIterator[Cluster]:
    reason = "the webhook admits everything while it is down, so the controller and the agents must protect alone"
    async with chart_lab(nodes=2, webhook=False, reason=reason) as lab:
        cluster = Cluster(lab, counts_requests=True)
        for name in ("good", "bad"):
            await apply(cluster.lab, {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
        await apply(cluster.lab, pod("victim", "good", "node1"), pod("client", "good", "node2"))
        await lab.wait_pods("good")
        yield cluster


def pod(name: str, space: str, node: str, **notes: str) -> dict[str, Any]:
    container = {"image": "busybox", "command": ["sleep", "infinity"]}
    return manifests.pod(name, node, notes, namespace=space, container=container)


async def said(cluster: Cluster, name: str, space: str, reason: str) -> str:
    """The latest event of a pod with this reason."""
    events = (await cluster.get("events", "-n", space))["items"]
    found = [e["message"] for e in events if e["involvedObject"]["name"] == name and e["reason"] == reason]
    return found[-1] if found else ""


PING = ("ping", "-n", "-i", "0.05", "-c", "100", "-W", "2")


def unanswered(said: str) -> list[int]:
    """Numbers of the pings without an answer."""
    answered = set(map(int, re.findall(r"icmp_seq=(\d+) ttl", said)))
    return [number for number in range(1, 101) if number not in answered]


async def lost(cluster: Cluster, of: str, space: str, to: str) -> list[int]:
    """Those of a hundred from a pod, 20 a second."""
    done = await cluster.lab.exec(of, *PING, to, namespace=space, check=False, timeout=60)
    return unanswered(done.stdout)


async def undisturbed(cluster: Cluster) -> bool:
    """Whether a tenant's pings between nodes all have answers, when those between the nodes themselves have.

    These pass the same links and switches, but neither OVN nor ovnbridge: what they lose is the busy host's
    fault, and a round in which they lose some is void. A round may still be bad luck; three before three good ones
    are not.
    """
    node, rounds = (await cluster.get("node", "node2"))["status"]["addresses"][0]["address"], {True: 0, False: 0}
    target = (await cluster.get("pod", "victim", "-n", "good"))["status"]["podIP"]
    while max(rounds.values()) < 3:
        control, tenant = await asyncio.gather(
            cluster.lab.node_exec("node1", *PING, node, check=False, timeout=60),
            cluster.lab.exec("client", *PING, target, namespace="good", check=False, timeout=60),
        )
        if not unanswered(control.stdout):
            rounds[not unanswered(tenant.stdout)] += 1
    return rounds[True] == 3


async def test_a_pod_with_its_neighbours_address(secure: Cluster) -> None:
    """He writes all that the controller would write, while there is none."""
    notes = (await secure.get("pod", "victim", "-n", "good"))["metadata"]["annotations"]
    controller = secure.lab.component("controller")
    await controller.kill(signal.SIGKILL)
    await apply(secure.lab, pod("thief", "bad", "node2", **notes))
    reported = await until(lambda: said(secure, "thief", "bad", "PodNetworkWaiting"), what="an event that says why")
    assert "IP object thief.bad" in reported
    assert (await secure.get("pod", "thief", "-n", "bad"))["status"].get("podIP") is None
    await controller.start()
    await leading(secure)

    async def address_of_thief():
        return (await secure.get("pod", "thief", "-n", "bad"))["status"].get("podIP")

    # Such annotations are also those of a pod that was restored from a backup, so the pod starts as a new one.
    own = await until(address_of_thief, timeout=120, what="an address of its own")
    assert own not in notes["ovn.kubernetes.io/ip_address"].split(",")
    mac = (await secure.get("pod", "thief", "-n", "bad"))["metadata"]["annotations"]["ovn.kubernetes.io/mac_address"]
    assert mac != notes["ovn.kubernetes.io/mac_address"]


@pytest.mark.slow
async def test_the_node_where_a_pod_was_hangs(secure: Cluster) -> None:
    """A pod of the same name and address elsewhere gets every packet, and its predecessor none."""
    address = ovn(ip_address="10.16.0.77")
    await apply(secure.lab, pod("moves", "good", "node1", **address))
    await secure.lab.wait_pods("good")
    before = await secure.lab.pod_prefix("moves", "good")
    agent = secure.lab.component("cni-node1")
    await agent.kill(signal.SIGSTOP)
    try:
        await secure.lab.kubectl("delete", "pod", "moves", "-n", "good", "--force", "--grace-period=0")
        await apply(secure.lab, pod("moves", "good", "node2", **address))
        await secure.lab.wait_pods("good")
        old = await echoes(before)
        assert await lost(secure, "client", "good", "10.16.0.77") == []
        assert await lost(secure, "victim", "good", "10.16.0.77") == []
        assert await echoes(before) == old
    finally:
        await agent.kill(signal.SIGCONT)


async def echoes(prefix: tuple[str, ...]) -> int:
    """Echo requests that a sandbox has received."""
    process = await asyncio.create_subprocess_exec(*prefix, "cat", "/proc/net/snmp", stdout=asyncio.subprocess.PIPE)
    names, values = [line.split() for line in (await process.communicate())[0].decode().splitlines() if "Icmp:" in line]
    return int(values[names.index("InEchos")])


@pytest.mark.packets("port-security")
async def test_a_secondary_address_answers_external_clients(secure: Cluster) -> None:
    front = {"cidrBlock": "192.0.2.0/26", "excludeIps": ["192.0.2.10"], "namespaces": ["good"]}
    await apply(
        secure.lab,
        {"apiVersion": "kubeovn.io/v1", "kind": "Subnet", "metadata": {"name": "front"}, "spec": front},
        pod("holder", "good", "node1", **ovn(logical_switch="front", port_vips="192.0.2.10")),
    )
    await secure.lab.wait_pods("good")
    await secure.lab.exec("holder", "ip", "address", "add", "192.0.2.10/32", "dev", "eth0", namespace="good")
    node = (await secure.get("node", "node1"))["status"]["addresses"][0]["address"]
    await secure.lab.central_exec("ip", "route", "add", "192.0.2.0/26", "via", node)

    async def answers() -> bool:
        done = await secure.lab.central_exec("ping", "-c1", "-W1", "192.0.2.10", check=False)
        return bool(done.returncode == 0)

    await until(answers, what="an answer from the further address")


async def test_ports_of_databases_are_for_nodes(secure: Cluster) -> None:
    """A pod reaches a server on a node, but not where OVN's databases listen; another node does."""
    address = (await secure.get("node", "node2"))["status"]["addresses"][0]["address"]
    servers = [running(secure.lab, "node2", "/usr/bin/python3", "-m", "http.server", port) for port in ("6642", "7642")]
    async with servers[0], servers[1]:

        async def reached(port: int, *, of: str = "") -> bool:
            command = ("curl", "-so", "/dev/null", "-m", "2", f"http://{address}:{port}/")
            if of:
                asked = await secure.lab.exec(of, *command, namespace="good", check=False)
            else:
                asked = await secure.lab.node_exec("node1", *command, check=False)
            return bool(asked.returncode == 0)

        for port in (6642, 7642):
            await until(lambda port=port: reached(port), what=f"node1 reaches port {port} of node2")
        await until(lambda: reached(7642, of="victim"), what="a pod does")
        assert not await reached(6642, of="victim"), "a pod of another node"
        assert not await reached(6642, of="client"), "a pod of the same"


async def test_a_namespace_with_a_grant_reaches_the_client_ports_of_databases(secure: Cluster) -> None:
    lab = secure.lab
    address = (await secure.get("node", "node2"))["status"]["addresses"][0]["address"]
    await apply(lab, {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "cloud"}})
    await apply(lab, pod("far", "cloud", "node1"), pod("near", "cloud", "node2"))
    await lab.wait_pods("cloud")

    async def connects(name: str, namespace: str, port: int) -> bool:
        command = ("curl", "-so", "/dev/null", "-m", "2", f"http://{address}:{port}/")
        return (await lab.exec(name, *command, namespace=namespace, check=False)).returncode == 0

    async def grant_is_gone() -> bool:
        return "database-clients" not in (await lab.node_exec("node2", "nft", "list", "ruleset")).stdout

    server = ("/usr/bin/python3", "-m", "http.server")
    async with running(lab, "node2", *server, "6641"), running(lab, "node2", *server, "6643"):
        await lab.node_exec("node1", "curl", "-s", "--retry", "30", "--retry-connrefused", f"http://{address}:6643/")
        await lab.kubectl("annotate", "namespace", "cloud", "ovnbridge.io/allow-databases=true")
        for name in ("far", "near"):
            await until(lambda name=name: connects(name, "cloud", 6641), what=f"pod {name} reaches NB's port")
        assert not await connects("far", "cloud", 6643), "the Raft port"
        assert not await connects("victim", "good", 6641), "another namespace"
        await lab.kubectl("annotate", "namespace", "cloud", "ovnbridge.io/allow-databases-")
        await until(grant_is_gone, what="node2 removes the grant")
        assert not await connects("far", "cloud", 6641)
    await lab.kubectl("delete", "namespace", "cloud", "--wait=false")


def hostile(seed: int, count: int) -> list[dict[str, Any]]:
    """Pods with hostile annotations."""
    pick, found = random.Random(seed), []
    providers = ("ovn", "ovn", "ovn", "nad.bad.ovn", "x.y")
    for number in range(count):
        notes = {f"{pick.choice(providers)}.kubernetes.io/{n}": pick.choice(STRINGS) for n in pick.sample(NOTES, k=4)}
        notes |= ovn(routes=pick.choice(ROUTES)) if number % 5 == 0 else {}
        notes |= {"k8s.v1.cni.cncf.io/networks": pick.choice(STRINGS + NETWORKS)} if number % 3 == 0 else {}
        found.append(pod(f"h{seed}-{number}", "bad", f"node{number % 2 + 1}", **notes))
    return found


async def lost_while(cluster: Cluster, crowd: list[dict[str, Any]], names: list[str]) -> int:
    """How many of a tenant's pings are lost while a crowd comes, and after it two pods of his own."""
    target = (await cluster.get("pod", "victim", "-n", "good"))["status"]["podIP"]
    client = await cluster.lab.client()

    async def come() -> None:
        for obj in crowd:
            with contextlib.suppress(ApiError):  # too long for the API server
                await client.create(POD, obj)
        await apply(cluster.lab, *(pod(name, "good", f"node{number}") for number, name in enumerate(names, 1)))
        await cluster.lab.wait_pods("good", timeout=60)

    coming, count = asyncio.create_task(come()), 0
    while not coming.done():
        count += len(await lost(cluster, "client", "good", target))
    await coming
    return count


@pytest.mark.slow
@pytest.mark.timeout(900)
async def test_a_few_hundred_hostile_pods(secure: Cluster) -> None:
    """The well-behaved tenant's pods start in time, keep their addresses and lose no ping by what is hostile."""
    before = {p["metadata"]["name"]: p["status"]["podIP"] for p in (await secure.get("pods", "-n", "good"))["items"]}
    # The lab's switch runs in userspace and drops packets while any port is added: the same number of pods without
    # annotations gives the baseline. Rejected pods get no port, so hostile ones should cause less loss.
    missed = {"harmless": 0, "hostile": 0}
    for start in range(0, HOSTILE, 50):
        plain = [pod(f"n{start}-{number}", "bad", f"node{number % 2 + 1}") for number in range(50)]
        missed["harmless"] += await lost_while(secure, plain, [f"calm{start}", f"calm{start + 1}"])
    await secure.lab.kubectl("delete", "pods", "--all", "-n", "bad")
    for start in range(0, HOSTILE, 50):
        missed["hostile"] += await lost_while(secure, hostile(start, 50), [f"fresh{start}", f"fresh{start + 1}"])
    assert len((await secure.get("pods", "-n", "bad"))["items"]) > HOSTILE // 2
    assert missed["hostile"] <= missed["harmless"] + 10, missed
    # From now on the kubelet keeps trying to start the rejected pods.
    assert await undisturbed(secure)
    after = {p["metadata"]["name"]: p["status"]["podIP"] for p in (await secure.get("pods", "-n", "good"))["items"]}
    assert {name: after[name] for name in before} == before
    assert len(set(after.values())) == len(after)
    theirs = [
        p["status"]["podIP"] for p in (await secure.get("pods", "-n", "bad"))["items"] if p["status"].get("podIP")
    ]
    assert not {*theirs} & {*after.values()}
    assert secure.lab.component("controller").pid is not None
    log = (secure.lab.directory / "logs" / "controller.log").read_text(errors="replace")
    assert "Traceback" not in log
    await secure.lab.kubectl("delete", "pods", "--all", "-n", "bad")
