"""Policies with real packets: who gets through, also while policies, labels and pods change."""

from __future__ import annotations

import asyncio
import itertools
import json
from collections.abc import AsyncIterator
from typing import Any

import pytest
import pytest_asyncio
from cluster_harness import STANDARD_LAYOUT, Cluster, lab_options, settle

from tests.support import manifests
from tests.support.shared_labs import THREE_NODES
from tests.support.waiting import until
from tests.support.web_server import WEB_SERVER

pytestmark = pytest.mark.asyncio(loop_scope="module")

PROBE = """
import select, socket, sys, time
target, seconds, patience, *control = sys.argv[1:]
def reached():
    waits, found, ends = {}, set(), time.time() + float(patience)
    for address in (target, *control):
        one = socket.socket()
        one.setblocking(False)
        one.connect_ex((address, 8080))
        waits[one] = address
    begun = list(waits)
    while waits and (left := ends - time.time()) > 0:
        for one in select.select([], list(waits), [], left)[1]:
            address = waits.pop(one)
            if not one.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
                found.add(address)
    for one in begun:
        one.close()
    return found
made = failed = 0
ends = time.time() + float(seconds)
while time.time() < ends:
    found = reached()
    made += target in found
    failed += target not in found and found >= set(control)
    time.sleep(0.01)
print(made, failed)
"""
"""Connections one after the other. With a `control`, which no policy is about, a failure counts only if the connection
to the control that began at the same moment was made: a stalled host drops nothing."""
AT_ONCE = """
import socket, sys, time
def reached(address):
    try:
        socket.create_connection((address, 8080), timeout=0.2).close()
        return True
    except OSError:
        return False
denied, allowed = sys.argv[1:]
ends = time.time() + 2
while time.time() < ends:
    if reached(denied):
        sys.exit("a denied connection was made")
ends = time.time() + 20
while not reached(allowed):
    if time.time() > ends:
        sys.exit("an allowed connection is not made")
"""
"""What a pod of a burst does, from its first moment on."""
ECHO_REPLY = """
import socket, sys
raw = socket.socket(type=socket.SOCK_RAW, proto=socket.IPPROTO_ICMP)
raw.sendto(bytes.fromhex("0000fffd00010001"), (sys.argv[1], 0))
"""
WEB = "10.16.7.7"


@pytest_asyncio.fixture(
    scope="module",
    loop_scope="module",
    params=["embedded", pytest.param("real", marks=pytest.mark.real_kubernetes), STANDARD_LAYOUT],
)
async def cluster(request: pytest.FixtureRequest) -> AsyncIterator[Cluster]:
    async with THREE_NODES.borrow(**lab_options(request.param)) as lab:
        yield Cluster(lab, counts_requests=False)


def pod(name: str, app: str, node: str, **notes: str) -> dict[str, Any]:
    container = {"command": WEB_SERVER}
    container |= {"ports": [{"name": "http", "containerPort": 8080}]}
    container |= {"readinessProbe": {"httpGet": {"path": "/", "port": 8080}, "periodSeconds": 1}}
    made = {"namespace": "shop", "labels": {"app": app}, "container": container, "terminationGracePeriodSeconds": 0}
    return manifests.pod(name, node, manifests.ovn(**notes), **made)


def policy(selector: Any, peer: Any, log: bool = False) -> str:
    meta = {"name": "web", "namespace": "shop", "annotations": {"ovn.kubernetes.io/enable_log": str(log).lower()}}
    spec = {"podSelector": selector, "ingress": [{"from": [peer], "ports": [{"port": "http"}]}]}
    return json.dumps({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": meta, "spec": spec})


def app(*names: str) -> dict[str, Any]:
    return {"matchExpressions": [{"key": "app", "operator": "In", "values": names}]}


async def reached(
    cluster: Cluster, source: str, target: str = WEB, seconds: float = 0.3, patience: float = 0.25, control: str = ""
) -> tuple[int, int]:
    """Connections that were made and that failed, one after the other for some time.

    A dropped packet is sent again after a second: with almost as much patience, only that is a failure.
    """
    probe = ("/usr/bin/python3", "-c", PROBE, target, str(seconds), str(patience), *([control] if control else []))
    done = await cluster.lab.exec(source, *probe, namespace="shop", timeout=seconds + 60)
    made, failed = done.stdout.split()
    return int(made), int(failed)


async def opens(cluster: Cluster, source: str, target: str = WEB) -> None:
    """Wait until all connections from a pod are made."""

    async def all_are_made() -> bool:
        made, failed = await reached(cluster, source, target)
        return bool(made) and not failed

    await until(all_are_made, what=f"{source} gets through")


async def is_closed(cluster: Cluster, source: str, target: str = WEB) -> None:
    await settle(cluster.lab)
    made, failed = await reached(cluster, source, target, seconds=1)
    assert (made, failed > 0) == (0, True), f"{source} gets through"


@pytest_asyncio.fixture(autouse=True, loop_scope="module")
async def shop(cluster: Cluster) -> AsyncIterator[None]:
    """Each test starts with a server, two clients and no ACL."""
    space = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}}
    web = pod("web", "web", "node1", ip_address=WEB)
    await manifests.apply(cluster.lab, space, web, pod("client", "client", "node2"), pod("other", "other", "node2"))
    await cluster.lab.wait_pods("shop")
    yield
    await cluster.lab.kubectl("delete", "pod", "-n", "shop", "-l", "app notin (web, client, other)")
    await cluster.lab.kubectl("delete", "networkpolicy,service", "-n", "shop", "--all")
    await cluster.lab.kubectl("delete", "security-groups", "--all")

    async def has_no_acl() -> bool:
        return "to-lport" not in await cluster.nb("list", "ACL")

    await until(has_no_acl, what="without policies there is no ACL")


async def protect_web(cluster: Cluster) -> None:
    """Apply a policy that admits only the pod `client` to the pod `web`."""
    await cluster.lab.apply(policy(app("web"), {"podSelector": app("client")}))
    await is_closed(cluster, "other")
    await opens(cluster, "client")


@pytest.mark.packets("network-policies")
@pytest.mark.oldest_ovn
async def test_labels_decide_and_probes_pass(cluster: Cluster) -> None:
    await opens(cluster, "other")
    await protect_web(cluster)
    await cluster.lab.kubectl("label", "pod", "-n", "shop", "other", "app=client", "--overwrite")
    await opens(cluster, "other")
    await cluster.lab.kubectl("label", "pod", "-n", "shop", "other", "app=other", "--overwrite")
    await is_closed(cluster, "other")
    await cluster.lab.wait_pods("shop")  # the kubelet's probes come from the node


async def test_nothing_opens_or_closes_while_policies_change(cluster: Cluster) -> None:
    """Each version allows the client and denies the other."""
    await protect_web(cluster)
    versions = itertools.product(
        (app("web"), {}, app("web", "x"), {"matchExpressions": [{"key": "app", "operator": "Exists"}]}),
        ({"podSelector": app("client")}, {"podSelector": app("client", "x"), "namespaceSelector": {}}),
        (True, False),
    )
    control = pod("control", "control", "node1")
    control["metadata"]["namespace"] = "default"
    await cluster.lab.apply(json.dumps(control))
    await cluster.lab.wait_pods("default")
    free = (await cluster.get("pod", "control"))["status"]["podIP"]
    probes = [
        asyncio.create_task(reached(cluster, source, seconds=10, patience=patience, control=free))
        for source, patience in (("client", 0.95), ("other", 0.25))
    ]
    for version in itertools.cycle(list(versions)):
        await cluster.lab.apply(policy(*version))
        if any(probe.done() for probe in probes):
            break
    (made, failed), (opened, denied) = await asyncio.gather(*probes)
    assert made
    assert denied
    assert (failed, opened) == (0, 0)


async def test_a_pod_that_comes_again_is_protected_from_its_first_packet_on(cluster: Cluster) -> None:
    await protect_web(cluster)
    probe = asyncio.create_task(reached(cluster, "other", seconds=8))
    while not probe.done():
        await cluster.lab.kubectl("delete", "pod", "-n", "shop", "web", "--wait")
        await cluster.lab.apply(json.dumps(pod("web", "web", "node1", ip_address=WEB)))
        await cluster.lab.wait_pods("shop")
    made, failed = await probe
    assert made == 0
    assert failed
    await opens(cluster, "client")


@pytest.mark.features
async def test_pods_of_a_burst_are_under_their_policy_from_the_first_packet_on(cluster: Cluster) -> None:
    meta = {"name": "burst", "namespace": "shop"}
    spec = {
        "podSelector": app("burst"),
        "policyTypes": ["Egress"],
        "egress": [{"to": [{"podSelector": app("client")}]}],
    }
    await cluster.lab.apply(
        json.dumps({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": meta, "spec": spec})
    )
    client = (await cluster.get("pod", "-n", "shop", "client"))["status"]["podIP"]
    pods = []
    for number in range(40):
        made = pod(f"burst{number}", "burst", f"node{number % 3 + 1}")
        (container,) = made["spec"]["containers"]
        container["command"] = ["/usr/bin/python3", "-c", AT_ONCE, WEB, client]
        del container["readinessProbe"]
        pods.append(made | {"spec": made["spec"] | {"restartPolicy": "Never"}})
    await cluster.lab.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": pods}))

    async def phases() -> set[str]:
        found = {
            p["status"].get("phase", "") for p in (await cluster.get("pods", "-n", "shop", "-l", "app=burst"))["items"]
        }
        return found if found <= {"Succeeded", "Failed"} else set()

    assert await until(phases, timeout=90, what="the burst's pods having ended") == {"Succeeded"}


@pytest.mark.oldest_ovn
async def test_services_are_reached_under_policies(cluster: Cluster) -> None:
    """By whom the policy allows, by the pod itself, and with an egress policy that names the pods behind it."""
    spec = {"selector": {"app": "web"}, "ports": [{"port": 8080, "targetPort": "http"}]}
    meta = {"name": "web", "namespace": "shop"}
    await cluster.lab.apply(json.dumps({"apiVersion": "v1", "kind": "Service", "metadata": meta, "spec": spec}))
    out = {"podSelector": app("client"), "policyTypes": ["Egress"], "egress": [{"to": [{"podSelector": app("web")}]}]}
    kind = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy"}
    none = {"podSelector": app("web"), "policyTypes": ["Egress"]}  # nor does that keep a pod from itself
    for name, spec in (("out", out), ("none", none)):
        await cluster.lab.apply(json.dumps({**kind, "metadata": {**meta, "name": name}, "spec": spec}))
    await cluster.lab.apply(policy(app("web"), {"podSelector": app("client")}))
    service = (await cluster.get("service", "-n", "shop", "web"))["spec"]["clusterIP"]
    await opens(cluster, "client", service)
    await opens(cluster, "web", service)
    await is_closed(cluster, "other", service)
    # An address block does not match a Service's address: policies see who answers for it.
    out["egress"] = [{"to": [{"ipBlock": {"cidr": f"{service}/32"}}]}]
    await cluster.lab.apply(json.dumps({**kind, "metadata": {**meta, "name": "out"}, "spec": out}))
    await is_closed(cluster, "client", service)


@pytest.mark.packets("security-groups")
@pytest.mark.oldest_ovn
async def test_a_security_group_lets_out_and_nothing_in(cluster: Cluster) -> None:
    rule = {
        "ipVersion": "ipv4",
        "priority": 1,
        "remoteType": "address",
        "remoteAddress": "0.0.0.0/0",
        "policy": "allow",
    }
    metadata = {"name": "vm", "annotations": {"ovnbridge.io/namespaces": "shop"}}
    made = {"apiVersion": "kubeovn.io/v1", "kind": "SecurityGroup", "metadata": metadata}
    await cluster.lab.apply(json.dumps({**made, "spec": {"egressRules": [rule]}}))
    await cluster.lab.apply(json.dumps(pod("vm", "vm", "node3", ip_address="10.16.7.8", security_groups="vm")))
    await cluster.lab.wait_pods("shop")
    assert (await reached(cluster, "client", "10.16.7.8"))[0] == 0
    await cluster.lab.exec("client", "/usr/bin/python3", "-c", ECHO_REPLY, "10.16.7.8", namespace="shop")
    done = await cluster.lab.exec("vm", "ping", "-c", "2", "-W", "2", "10.16.0.1", namespace="shop", timeout=30)
    assert " 0% packet loss" in done.stdout, "its gateway answers"
    counters = await cluster.lab.exec("vm", "nstat", "-asj", "IcmpInEchoReps", namespace="shop")
    assert json.loads(counters.stdout)["kernel"]["IcmpInEchoReps"] == 2, "a reply without a request stays out"
