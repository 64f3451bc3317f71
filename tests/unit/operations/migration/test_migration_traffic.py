"""The traffic test chooses users' connections, and reports each whose outcome stays different."""

from __future__ import annotations

import json

import pytest

from ovnbridge.model.resource import DAEMON_SET
from ovnbridge.operations.installation import parts
from ovnbridge.operations.migration import traffic
from tests.support.installations import OTHER, OVNBRIDGE, READY, node, pod, thing, workload

OUTSIDE = traffic.Target("outside", "192.0.2.1", 443)
UDP = {"port": 53, "protocol": "UDP", "name": "dns"}


def probe(name, image=OVNBRIDGE, **options):
    return pod("ovnbridge-migration", name, image, metadata={"labels": {"app": "ovnbridge-migration"}}, **options)


def application(name, address, *ports, namespace="default", on="n1", **options):
    containers = [{"name": "main", "image": OTHER, "ports": list(ports)}]
    options.setdefault("status", READY | {"podIPs": [{"ip": address}]})
    return pod("", on, metadata={"name": name, "namespace": namespace}, containers=containers, **options)


def service(name, address, *ports, namespace="default", **spec):
    return thing("v1", "Service", name, namespace, spec={"clusterIP": address, "ports": list(ports), **spec})


class Probes:
    """Each connection is open, unless `outcomes` has further ones for its target."""

    def __init__(self):
        self.outcomes = {}

    def __call__(self, _pod, words, stdin):
        assert words == ("python3", "-m", "ovnbridge.probe.sample")
        assert stdin.endswith(b"\n")
        request = json.loads(stdin)
        self.request = request
        source = f"node {request['node']}"
        names = request["targets"] if request["only"] is None else request["only"][source]
        return json.dumps({source: {name: (self.outcomes.get(name) or ["open"]).pop(0) for name in names}}).encode()


@pytest.fixture
async def probes(cluster):
    addresses = [{"type": "Hostname", "address": "n1"}, {"type": "InternalIP", "address": "172.30.0.1"}]
    await cluster.store(node("n1") | {"status": {"addresses": addresses}}, probe("n1", hostNetwork=True))
    await cluster.delete(service("kubernetes", ""))
    cluster.reply = Probes()
    return cluster.reply


async def test_the_sample_has_the_tcp_ports_of_users_ready_pods_and_services(cluster, probes):
    await cluster.store(
        application("web", "10.16.0.2", {"containerPort": 80}, {"containerPort": 53, "protocol": "UDP"}),
        application("portless", "10.16.0.3", on="n2"),
        application("host", "172.30.0.1", hostNetwork=True),
        application("starting", "", status={"phase": "Running", "podIPs": [{"ip": "10.16.0.4"}]}),
        pod("kube-ovn-pinger", status=READY | {"podIPs": [{"ip": "10.16.0.5"}]}),
        service("web", "10.96.0.2", UDP, {"port": 80, "name": "http", "nodePort": 30080}, type="NodePort"),
        service("dns", "10.96.0.3", UDP),
        service("headless", "None", {"port": 80}),
        service("ovn-nb", "10.96.0.4", {"port": 6641}, namespace="kube-system"),
        probe("elsewhere", hostNetwork=True),
    )
    sample = await traffic.baseline(cluster, [OUTSIDE])
    assert probes.request["pods"] == sample.sources["n1"] == ["default/web"]
    assert probes.request["targets"] == {
        "pod default/portless (10.16.0.3 port 9)": ["10.16.0.3", 9],
        "pod default/web (10.16.0.2 port 80)": ["10.16.0.2", 80],
        "Service default/web (10.96.0.2 port 80)": ["10.96.0.2", 80],
        "node port 30080 of Service default/web on n1": ["172.30.0.1", 30080],
        "outside": ["192.0.2.1", 443],
    }
    assert sample.size == 5
    probes.outcomes = {target.name: ["refused"] for target in sample.targets}
    assert len(await traffic.changes(cluster, sample)) == 5


async def test_a_limited_sample_has_the_first_node_and_each_namespace(cluster, probes, monkeypatch):
    for limit in ("_MAX_NODES", "_MAX_SOURCES"):
        monkeypatch.setattr(traffic, limit, 2)
    await cluster.store(node("n2") | {"status": READY}, node("n3") | {"status": READY})
    await cluster.store(
        *(application(name, "10.16.0.2") for name in "ab"), application("z", "10.16.0.3", namespace="kube-public")
    )
    sample = await traffic.baseline(cluster, [], "n3")
    assert sample.sources == {"n3": [], "n1": ["default/a", "kube-public/z"]}


@pytest.mark.parametrize(
    ("before", "after", "change"),
    [
        (["open"], ["open"], ""),
        (["no answer", "open"], ["open"], ""),
        (["open"], ["no answer", "no answer", "open"], ""),
        (["open"], ["no answer"] * 20, "open before, no answer now"),
        (["open"], ["refused", "open"], "open before, refused now"),
        (["no answer"] * 20, ["open", "no answer"], "no answer before, open now"),
    ],
)
async def test_only_silence_gets_further_tries(cluster, probes, before, after, change):
    probes.outcomes["outside"] = list(before)
    sample = await traffic.baseline(cluster, [OUTSIDE])
    probes.outcomes["outside"] = list(after)
    assert await traffic.changes(cluster, sample) == ([f"node n1 to outside: {change}"] if change else [])


async def test_a_replaced_pod_is_no_change(cluster, probes):
    await cluster.store(web := application("web", "10.16.0.2"))
    sample = await traffic.baseline(cluster, [])
    await cluster.delete(web)
    await cluster.store(web)
    probes.outcomes = {sample.targets[0].name: ["refused"]}
    assert await traffic.changes(cluster, sample) == []


async def test_the_probes_are_started_only_when_each_node_runs_the_new_image(cluster):
    agent = workload(
        "DaemonSet", "kube-ovn-cni", OVNBRIDGE, nodeSelector={"os": "linux"}, imagePullSecrets=[{"name": "a"}]
    )
    cluster.patience = 0
    for present, reason in (
        (probe("n1", OTHER), "pod ovnbridge-migration-n1"),
        (probe("n1", status={"phase": "Pending"}), "pod ovnbridge-migration-n1"),
        (probe("n1"), "0 of 0 are Ready"),
    ):
        await cluster.delete(present)
        await cluster.store(present)
        with pytest.raises(TimeoutError, match=reason):
            await traffic.start_probes(cluster, agent, "/directory")
    assert await traffic.directory_in_use(cluster) == "/directory"
    spec = parts.pod_spec(await cluster.find(DAEMON_SET, "ovnbridge-migration"))
    assert (spec["nodeSelector"], spec["imagePullSecrets"], spec["hostPID"]) == ({"os": "linux"}, [{"name": "a"}], True)
    paths = {volume["name"]: volume["hostPath"]["path"] for volume in spec["volumes"]}
    mounts = {mount["mountPath"]: paths[mount["name"]] for mount in spec["containers"][0]["volumeMounts"]}
    assert mounts == {path: path for path in ("/run/openvswitch", "/run/netns")}
    await traffic.stop_probes(cluster)
    assert await traffic.directory_in_use(cluster) == ""
