"""`verify` on an API server whose pods are a model: what it tries, what it concludes, and what it leaves behind.

`tests/install/test_laptop_on_nodes.py` plants the same faults on real nodes.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from types import SimpleNamespace
from xml.etree import ElementTree

import msgspec
import pytest
import yaml
from ovnbridge_lab.objects import crd_directory

from ovnbridge.kube.connection import ApiError
from ovnbridge.kube.execute import CommandFailed
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.crd.tenant import NetworkClass
from ovnbridge.model.resource import (
    NAMESPACE,
    NETWORK_POLICY,
    POD,
    PUBLIC_ADDRESS,
    SERVICE,
    SERVICE_ACCOUNT,
    TENANT_NETWORK,
    TENANT_VPN,
)
from ovnbridge.operations.findings import Finding
from ovnbridge.operations.installation import cluster as cluster_module
from ovnbridge.operations.installation import parts
from ovnbridge.operations.installation.cluster import key_of
from ovnbridge.operations.verify import causes, manifests, run, runner, sample, site
from ovnbridge.operations.verify.causes import Evidence, Request
from ovnbridge.operations.verify.checks import Peer
from ovnbridge.probe.attempts import LOSSY, OPEN, SILENT, Attempt, Outcome
from tests.support.installations import READY, cluster, server, thing

__all__ = ["cluster", "server"]
OUTSIDE = ("203.0.113.10", 80)
CLASS = {"namespaceSelector": {"matchLabels": {"tier": "gold"}}, "pools": [{"cidr": "10.128.0.0/12"}]}


def node(number, labels=None, ready="True", **system):
    addresses = [{"type": "InternalIP", "address": f"172.30.0.{number}"}]
    status = {"addresses": addresses, "nodeInfo": system, "conditions": [{"type": "Ready", "status": ready}]}
    return thing("v1", "Node", f"n{number}", "", metadata={"labels": labels or {}}, status=status)


def network_class(**spec):
    return convert({"metadata": {"name": "gold"}, "spec": spec}, NetworkClass)


class Network:
    """Starts the pods, and answers their attempts as a healthy cluster would. `fault` can give another outcome."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.fault = lambda client, server, attempt, outcome: outcome
        self.starts = lambda pod: True
        self.evidence = Evidence()
        self.pods = {}
        self.at = {}

    async def start_pods(self):
        numbers = itertools.count(2)
        while True:
            for pod in await self.cluster.items(POD, ""):
                if key_of(pod) not in self.pods and self.starts(pod):
                    self.pods[key_of(pod)] = pod
                    host = f"10.16.0.{next(numbers)}"
                    self.at[host] = pod
                    status = {"status": READY | {"podIP": host, "podIPs": [{"ip": host}]}}
                    await self.cluster.connection.patch(POD, *key_of(pod).split("/"), status, subresource="status")
            await asyncio.sleep(0.01)

    async def execute(self, _connection, namespace, pod, _container, _command, *, stdin):
        services = await self.cluster.items(SERVICE, "")
        has_policy = bool(await self.cluster.items(NETWORK_POLICY, ""))
        client = self.pods[f"{namespace}/{pod}"]
        outcomes = []
        for attempt in msgspec.json.decode(stdin, type=list[Attempt]):
            names = (attempt.host, attempt.port)
            service = next((one for one in services if not set(names).isdisjoint(self.names_of(one))), None)
            server = self.pods.get(key_of(service)) if service else self.at.get(attempt.host)
            outcome = self.healthy(client, server, service, attempt, has_policy)
            outcomes.append(self.fault(client, server, attempt, outcome))
        return msgspec.json.encode(outcomes)

    @staticmethod
    def names_of(service):
        name = "{name}.{namespace}.svc".format(**service["metadata"])
        return service["spec"]["clusterIP"], service["spec"]["ports"][0].get("nodePort", -1), name

    @staticmethod
    def healthy(client, server, service, attempt, has_policy):
        if attempt.kind == "nics":
            return Outcome(OPEN, "eth0: virtio_net")
        if attempt.kind == "dns":
            return Outcome(OPEN, service["spec"]["clusterIP"], server="10.96.0.10")
        space = client["metadata"]["namespace"]
        if server is None:
            is_open = not space.endswith("-b") if attempt.host == OUTSIDE[0] else client["spec"].get("hostNetwork")
            return Outcome(OPEN if is_open else SILENT)
        is_open = space == server["metadata"]["namespace"] and not (has_policy and attempt.port != manifests.TCP_PORT)
        return Outcome(OPEN, key_of(server)) if is_open else Outcome(SILENT)

    async def verify(self, nodes=3, **scope):
        async def examine():
            return self.evidence

        chosen = [node(number, kernelVersion="6.1") for number in range(1, nodes + 1)]
        return await run.verify(self.cluster, run.Scope(chosen, 9, manifests.Image("image"), **scope), examine)

    async def failures(self, **scope):
        report = await self.verify(network_class=network_class(**CLASS), **scope)
        failed = [test for test in report.tests if test.result == "failed"]
        assert not report.passed
        assert f"FAILED  {failed[0].group}" in "\n".join(report.lines())
        assert len(ElementTree.fromstring(report.junit()).findall(".//failure")) == len(failed)
        return {test.group for test in failed}, {f"{test.cause}; {test.remedy}" for test in failed}

    async def leftovers(self):
        return [name for name in await self.cluster.names(NAMESPACE) if "verify" in name]


@pytest.fixture
async def network(cluster, monkeypatch):
    network = Network(cluster)
    monkeypatch.setattr(cluster_module, "execute", network.execute)
    monkeypatch.setattr(cluster_module, "_POLL_SECONDS", 0.02)
    monkeypatch.setattr(runner, "_SETTLE_SECONDS", 0.0)
    monkeypatch.setattr(runner, "_PAUSE_SECONDS", 0.0)
    for name in ("tenantnetwork", "publicaddress", "tenantvpn"):
        await cluster.store(yaml.safe_load(next(crd_directory().glob(f"*{name}*")).read_text()))
    kubelet = asyncio.create_task(network.start_pods())
    yield network
    kubelet.cancel()
    await asyncio.gather(kubelet, return_exceptions=True)


def nodes_of(*pods):
    return {pod["spec"]["nodeName"] for pod in pods if pod}


async def test_a_healthy_cluster_passes_each_group_and_keeps_nothing(network):
    report = await network.verify(outside=[OUTSIDE], network_class=network_class(**CLASS, egressModes=["Node"]))
    *groups, _, verdict = report.lines()
    assert [line.split()[0] for line in groups] == ["ok"] * 12
    assert verdict.startswith("the network works: ")
    assert " on 3 of 9 nodes" in verdict
    names = {test.name.partition(" (")[0] for test in report.tests}
    assert {
        "the pod on n3 reaches the pod on n1",
        "node n2 reaches the pod on n1 through n2",
        "the pod on n1 does not reach the pod on n2",
        "the pod of tenant a on n1 reaches the outside",
        "the pod of tenant b on n1 does not reach the outside",
        "the pod of tenant a on n1 does not reach the pod of tenant b on n1",
        "the pod of tenant b on n2 does not reach the Service of the pod of tenant a on n3",
        "the pod of tenant a on n1 does not reach the pod on n2",
        "the pod of tenant a on n1 does not reach the Service of the pod on n1",
        "the pod of tenant b on n3 does not reach the kubelet of n3",
        "the pod on n1 does not reach the pod of tenant a on n1",
    } <= names
    assert (report.nodes[0].kernel, report.nodes[0].drivers) == ("6.1", "eth0: virtio_net")
    assert await network.leftovers() == []


async def test_nothing_leaves_the_cluster_unless_the_user_names_a_server(network):
    report = await network.verify(nodes=1)
    skipped = [line.partition(":")[0] for line in report.lines() if line.startswith("skipped")]
    groups = ("large packets", "bulk stream", "egress", "policy", "tenant networks")
    assert (report.passed, skipped) == (True, [f"skipped {group}" for group in groups])


PUBLIC = "172.31.0.128"


@pytest.mark.parametrize(
    ("defect", "failing"),
    [
        ("", set()),
        ("all ports", {"public address"}),
        ("unrouted", {"public address"}),
        ("never peered", {"peering"}),
        ("stays peered", {"peering"}),
        ("no gateway", {"VPN"}),
    ],
)
async def test_what_the_class_permits_is_ordered_and_tested(network, defect, failing):
    peerings = []

    async def control():
        while True:
            for kind, condition in ((PUBLIC_ADDRESS, "Ready"), (TENANT_VPN, "Ready"), (TENANT_NETWORK, "Peering")):
                for found in await network.cluster.items(kind, ""):
                    state = str(not (kind is TENANT_VPN and defect == "no gateway"))
                    entry = {"type": condition, "status": state, "reason": "Pending", "message": "it waits"}
                    status = {"status": {"conditions": [entry], "addresses": [PUBLIC]}}
                    with contextlib.suppress(ApiError):
                        await network.cluster.connection.patch(
                            kind, *key_of(found).split("/"), status, subresource="status"
                        )
            await asyncio.sleep(0.02)

    def fault(client, server, attempt, healthy):
        if attempt.host == PUBLIC:
            target = next(pod for key, pod in network.pods.items() if key.endswith("-a/pod-1"))
            is_open = defect == "all ports" or (attempt.port == manifests.TCP_PORT and defect != "unrouted")
            return answered(target) if is_open else Outcome(SILENT)
        is_peered = any(peerings) if defect == "stays peered" else peerings[-1] and defect != "never peered"
        return answered(server) if is_peered and server and is_tenant(client) and is_tenant(server) else healthy

    async def execute(*arguments, **options):
        networks = await network.cluster.items(TENANT_NETWORK, "")
        peerings.append(all(one["spec"].get("peers") for one in networks))
        return await network.execute(*arguments, **options)

    network.fault, network.cluster.patience = fault, 2
    controller = asyncio.create_task(control())
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cluster_module, "execute", execute)
        report = await network.verify(
            2, network_class=network_class(**CLASS, publicAddresses=True, vpn=True, peering={})
        )
    controller.cancel()
    assert {test.group for test in report.tests if test.result == "failed"} == failing
    assert {"public address", "peering", "VPN"} <= {test.group for test in report.tests}


def between_n1_and_n2(kinds, outcome):
    def fault(client, server, attempt, healthy):
        is_hit = attempt.kind in kinds and nodes_of(client, server) == {"n1", "n2"}
        return outcome if is_hit else healthy

    return fault


def when(applies, outcome):
    return lambda client, server, attempt, healthy: outcome(server) if applies(client, attempt) else healthy


def is_tenant(pod):
    return pod["metadata"]["namespace"].endswith(("-a", "-b"))


def silent(_server):
    return Outcome(SILENT, server="10.96.0.10")


def answered(server):
    return Outcome(OPEN, key_of(server) if server else "")


FAULTS = {
    "pods": (between_n1_and_n2(("tcp", "udp", "large", "stream"), Outcome(SILENT)), "n1 and n2; allow UDP port 6081"),
    "large packets": (between_n1_and_n2(("large", "stream"), Outcome(LOSSY, "1300")), "networking.pods.mtu to 1300"),
    "bulk stream": (between_n1_and_n2(("stream",), Outcome(LOSSY)), "tunnelOffload to off"),
    "node ports": (when(lambda _, attempt: attempt.port >= 30000, silent), "open the node ports"),
    "tenants' DNS": (when(lambda pod, attempt: attempt.kind == "dns" and is_tenant(pod), silent), "cluster's DNS"),
    "policy": (when(lambda _, attempt: attempt.port == manifests.GUARDED_PORT, answered), "the policy has no effect"),
    "tenants' boundary": (when(lambda _, attempt: attempt.port == 10250, answered), "the tenants' boundary is open"),
}


@pytest.mark.parametrize("group", FAULTS)
async def test_one_fault_fails_one_group_with_one_cause(network, group):
    network.fault, words = FAULTS[group]
    groups, found = await network.failures()
    assert (groups, {words in cause for cause in found}) == ({group}, {True}), found


async def test_closed_counts_only_with_its_controls_and_only_against_the_right_pod(network):
    def fault(client, server, attempt, healthy):
        if server and server["metadata"]["namespace"].endswith("-b"):
            return Outcome(OPEN, "a twin") if attempt.kind == "tcp" else healthy
        return healthy

    network.fault = fault
    report = await network.verify(network_class=network_class(**CLASS))
    to_tenant = [test for test in report.tests if "tenant b" in test.name.partition("reach")[2] and "TCP" in test.name]
    by_result = {(test.group, test.result) for test in to_tenant}
    assert by_result == {("tenant networks", "failed"), ("tenants' boundary", "skipped")}
    assert {test.result for test in report.tests if "b on n1 does not reach" in test.name} == {"skipped"}


async def test_a_boundary_that_is_open_once_fails_but_a_service_may_take_a_moment(network, monkeypatch):
    seen = set()

    def at_first_wrong(client, server, attempt, healthy):
        is_first = (key_of(client), attempt) not in seen
        seen.add((key_of(client), attempt))
        return (silent if healthy.state == OPEN else answered)(server) if is_first else healthy

    monkeypatch.setattr(runner, "_SETTLE_SECONDS", 60.0)
    network.fault = at_first_wrong
    assert (await network.failures())[0] == {"tenants' boundary"}


async def test_a_command_that_does_not_run_is_no_closed_connection(network):
    def fault(client, server, attempt, healthy):
        if healthy.state == SILENT:
            raise CommandFailed("the kubelet is away")
        return healthy

    network.fault = fault
    groups, found = await network.failures()
    assert (groups, len(found)) == ({"policy", "tenants' boundary"}, 1)


async def test_a_missing_permission_ends_the_run(network):
    def fault(client, server, attempt, healthy):
        raise ApiError(403, "Forbidden", "pods/exec is forbidden")

    network.fault = fault
    with pytest.raises(ApiError, match="pods/exec"):
        await network.verify(nodes=1)
    assert await network.leftovers() == []


@pytest.mark.parametrize(("kind", "group"), [("dns", "DNS"), ("stream", "bulk stream")])
async def test_anothers_answer_is_a_failure(network, kind, group):
    network.fault = when(lambda _, attempt: attempt.kind == kind, lambda _: Outcome(OPEN, "10.96.9.9,10.96.9.8"))
    report = await network.verify(nodes=2)
    failed = {(test.group, test.detail) for test in report.tests if test.result == "failed"}
    assert failed == {(group, "the answer is '10.96.9.9,10.96.9.8'")}


async def test_each_namespace_gets_the_pods_account_and_the_pull_secret(cluster):
    secret = thing("v1", "Secret", "pull", type="kubernetes.io/dockerconfigjson", data={".dockerconfigjson": "e30="})
    await cluster.store(secret)
    async with site.opened(cluster, [node(1)], manifests.Image("image", ("pull", "absent"))) as place:
        await place.add_default_network()
        assert (await cluster.find(parts.SECRET, "pull", place.namespace))["data"] == secret["data"]
        for pod in await cluster.items(POD, place.namespace):
            assert {"name": "pull"} in pod["spec"]["imagePullSecrets"]
            assert await cluster.find(SERVICE_ACCOUNT, pod["spec"]["serviceAccountName"], place.namespace)


async def test_the_trace_follows_the_connection_that_failed(network):
    requests = []
    network.evidence = Evidence(trace=requests.append)
    network.fault, _ = FAULTS["pods"]
    await network.failures(nodes=2)
    space = next(space for space in {key.partition("/")[0] for key in network.pods} if not space.endswith(("-a", "-b")))
    second = next(host for host, pod in network.at.items() if key_of(pod) == f"{space}/pod-2")
    for source in (f"{space}/pod-1", "node//n1"):
        assert Request(source, second, protocol="tcp", port=manifests.TCP_PORT) in requests


async def test_a_pod_that_does_not_start_gets_its_nodes_finding(network):
    network.cluster.patience = 1
    network.starts = lambda pod: pod["spec"]["nodeName"] != "n2" or pod["spec"].get("hostNetwork")
    network.evidence = Evidence(
        [
            Finding("port-down", "error", ("Node n2",), "a consequence", "no"),
            Finding("agent-not-ready", "error", ("Node n3",), "another node", "no"),
            Finding("agent-not-ready", "error", ("Node n2",), "nothing listens", "read its log"),
        ]
    )
    assert await network.failures() == ({"pods start"}, {"agent-not-ready: Node n2: nothing listens; read its log"})


@pytest.mark.parametrize(
    ("group", "arrives", "words"),
    [
        ("pods", False, "VERDICT; change the object"),
        ("tenants' DNS", False, "--shared-services"),
        ("tenants' boundary", True, "objects allow this: RULE; narrow"),
        ("tenants' boundary", False, "although the cluster's objects close it"),
        ("policy", True, "another rule comes first: RULE"),
    ],
)
async def test_a_trace_comes_before_a_guess(network, monkeypatch, group, arrives, words):
    path = SimpleNamespace(places=[SimpleNamespace(notes=["RULE"])])
    monkeypatch.setattr(causes, "verdict_line", lambda _: "VERDICT")
    network.evidence = Evidence(trace=lambda _: SimpleNamespace(arrives=arrives, paths=[path], target="T"))
    network.fault, _ = FAULTS[group]
    assert {words in cause for cause in (await network.failures(nodes=2))[1]} == {True}


async def test_an_interrupted_run_removes_its_namespaces(network):
    running = asyncio.create_task(network.verify(network_class=network_class(**CLASS)))
    network.fault = lambda client, server, attempt, healthy: running.cancelling() or (running.cancel() and healthy)
    with contextlib.suppress(asyncio.CancelledError):
        await running
    assert (running.cancelled(), await network.leftovers()) == (True, [])


async def test_a_database_without_a_leader_is_the_cause_on_each_node(network):
    network.evidence = Evidence([Finding("database-no-leader", "error", ("OVN_Northbound",), "no quorum", "restart")])
    network.fault, _ = FAULTS["pods"]
    assert (await network.failures(nodes=2))[1] == {"database-no-leader: OVN_Northbound: no quorum; restart"}


async def test_a_run_removes_a_killed_ones_namespaces_but_no_others(network, monkeypatch):
    monkeypatch.setattr(site, "_ABANDONED_SECONDS", 1.0)
    monkeypatch.setattr(site, "BEAT_SECONDS", 0.05)
    labelled = manifests.first_namespace("shop")
    await network.cluster.store(manifests.first_namespace("ovnbridge-verify-killed"), labelled)
    beside = asyncio.create_task(site._beat(network.cluster, "ovnbridge-verify-alive"))
    await network.cluster.store(manifests.first_namespace("ovnbridge-verify-alive"))
    await network.verify(nodes=1)
    beside.cancel()
    assert await network.leftovers() == ["ovnbridge-verify-alive"]
    assert await network.cluster.find(NAMESPACE, "shop")


async def test_a_tenant_that_the_class_rejects_is_explained_by_its_condition(network):
    async def reject():
        while not (networks := await network.cluster.items(TENANT_NETWORK, "")):
            await asyncio.sleep(0.01)
        condition = {"type": "Ready", "status": "False", "reason": "PoolFull", "message": "no room"}
        status = {"status": {"conditions": [condition | {"lastTransitionTime": "2026-01-01T00:00:00Z"}]}}
        place = key_of(networks[0]).split("/")
        await network.cluster.connection.patch(TENANT_NETWORK, *place, status, subresource="status")

    network.cluster.patience = 1
    network.starts = lambda pod: not pod["metadata"]["namespace"].endswith("-a")
    (_, found), _ = await asyncio.gather(network.failures(), reject())
    assert [cause.partition(";")[0] for cause in found] == ["its TenantNetwork is not ready: PoolFull: no room"]


def test_the_sample_has_each_kind_of_node_and_a_broken_one():
    nodes = [node(number, kernelVersion="6.1") for number in range(10, 40)]
    nodes += [node(40, kernelVersion="6.12"), node(41, {"topology.kubernetes.io/zone": "b"}, kernelVersion="6.1")]
    with_agent = {one["metadata"]["name"] for one in nodes} - {"n39"}
    assert [one["metadata"]["name"] for one in sample.of_nodes(nodes, 5, with_agent)] == [
        "n10",
        "n11",
        "n39",
        "n40",
        "n41",
    ]


def test_a_tenants_namespace_and_network_fit_the_class():
    expressions = [{"key": "a", "operator": "In", "values": ["x"]}, {"key": "b", "operator": "DoesNotExist"}]
    chosen = network_class(namespaceSelector={"matchExpressions": expressions}, allowedCIDRs=["192.168.0.0/16"])
    first = {"metadata": {"name": "first", "uid": "1"}}
    labels = manifests.tenant_namespace("t", first, chosen)["metadata"]["labels"]
    assert (labels["a"], "b" in labels, labels["ovnbridge.io/tenant-network"]) == ("x", False, "required")
    assert manifests.tenant_network("t", chosen, has_egress=False)["spec"]["subnets"][0]["cidr"] == "192.168.0.0/26"


@pytest.mark.parametrize(
    ("container", "blamed"),
    [
        ({"state": {"terminated": {"reason": "Error"}}}, "its image"),
        ({"state": {"running": {}}, "restartCount": 2}, "its image"),
        ({"state": {"waiting": {"reason": "ContainerCreating"}}, "restartCount": 0}, "the kubelet"),
    ],
)
def test_a_container_that_has_exited_points_to_the_image(container, blamed):
    pod = thing("v1", "Pod", "a", spec={"nodeName": "n1"}, status={"containerStatuses": [container]})
    assert causes.of_start(Peer(pod, node(1)), "", Evidence()).text.startswith(blamed)
