"""`ovnbridge uninstall`: when it refuses, the order of its steps, and what it leaves."""

from __future__ import annotations

import argparse
import asyncio
import json

import pytest

from ovnbridge.model.resource import CUSTOM_RESOURCE_DEFINITION, DAEMON_SET, LEASE, SERVICE_ACCOUNT
from ovnbridge.operations import uninstall
from ovnbridge.operations.installation import databases, guard, hand_over, parts, rows
from ovnbridge.operations.uninstall import Uninstaller, Unsupported
from tests.support.installations import KUBE_OVN, OVNBRIDGE, RBAC, SYSTEM, in_release, node, pod, thing, workload
from tests.support.kube_ovn import binding, custom_kind
from tests.support.waiting import until

CLEANER = "ovnbridge-uninstall"
FINALIZER = "kubeovn.io/kube-ovn-controller"
DEPLOYMENTS = ("kube-ovn-controller", "kube-ovn-webhook", "ovn-ic-controller", "ovn-central", "ovn-ic-server")
DAEMON_SETS = ("kube-ovn-pinger", "kube-ovn-cni", "kube-ovn-speaker", "ovs-ipsec", "ovn-controller", "ovs-ovn")
OWN_ACCOUNT = (thing("v1", "ServiceAccount", CLEANER), binding(CLEANER, "cluster-admin", CLEANER, SYSTEM))
HOOK = thing("admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration", "kube-ovn-webhook", "")


@pytest.fixture
def command(server, tmp_path, monkeypatch, capsys):
    """Run the command, and return its status and output. The steps in the cluster and on the host only say so."""

    class Steps:
        def __init__(self, connection, namespace, say):
            self.say = lambda verb: say(f"{verb} in {namespace}")

        async def run(self):
            self.say("removing")

        async def hand_over(self):
            self.say("handing over")

    monkeypatch.setattr(uninstall, "Uninstaller", Steps)
    monkeypatch.setattr(uninstall, "clean_rules", lambda: ["rules"])
    monkeypatch.setattr(uninstall, "clean_node", lambda *directories: map(str, directories))
    for name in ("KUBE_OVN_NS", "POD_NAMESPACE", "KUBECONFIG"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("HOME", str(tmp_path))
    (tmp_path / "config").write_text(json.dumps(server.kubeconfig()))

    async def run(*words):
        parser = argparse.ArgumentParser()
        uninstall.add_command(parser.add_subparsers())
        values = parser.parse_args(["uninstall", f"--kubeconfig={tmp_path / 'config'}", *words])
        return await asyncio.to_thread(values.run, values), capsys.readouterr().out

    return run


@pytest.mark.parametrize(
    ("words", "status", "start"),
    [
        ((), 1, "This removes the network from the cluster, with all subnets and addresses. Add --yes"),
        (("--keep-pods",), 1, "This removes the network from the cluster, and no pod can start"),
        (("--yes",), 0, "removing in kube-system\nthe network is removed"),
        (("--yes", "--keep-pods"), 0, "handing over in kube-system\nready for ovnbridge or Kube-OVN"),
        (("--yes", "--context=typo"), 1, "ovnbridge uninstall: "),
        (("--node",), 0, "/etc/cni/net.d\n/opt/cni/bin\n"),
        (("--node", "--yes", "--cni-conf-dir=/a", "--cni-bin-dir=/b"), 0, "/a\n/b\n"),
        (("--node", "--keep-pods"), 0, "rules\n"),
    ],
)
async def test_the_options_choose_what_is_removed(command, words, status, start):
    result, output = await command(*words)
    assert (result, output[: len(start)]) == (status, start)


async def test_only_an_explicit_namespace_may_lack_the_agents_that_run_elsewhere(command, cluster, monkeypatch):
    async def steps(*words):
        return json.loads((await command("--yes", "--output=json", *words))[1])["steps"]

    await cluster.store(workload("DaemonSet", "kube-ovn-cni", metadata={"namespace": "default"}))
    assert await command("--yes") == (
        1,
        "ovnbridge uninstall: the agents run in default, not in kube-system. Give --namespace.\n",
    )
    monkeypatch.setenv("POD_NAMESPACE", "default")
    assert await steps() == ["removing in default"]
    monkeypatch.setenv("KUBE_OVN_NS", "variable")
    assert await steps() == ["removing in variable"]
    assert await steps("-n", "short") + await steps("--namespace=long") == ["removing in short", "removing in long"]


@pytest.mark.parametrize(
    ("error", "ending"),
    [
        (Unsupported("too old"), "too old. Nothing has changed.\n"),
        (TimeoutError("late"), "late\nFix the cause and run the command again to continue.\n"),
    ],
)
async def test_a_failure_says_whether_anything_has_changed(command, monkeypatch, error, ending):
    async def fail(_):
        raise error

    monkeypatch.setattr(uninstall.Uninstaller, "run", fail)
    assert await command("--yes") == (1, f"ovnbridge uninstall: {ending}")


@pytest.fixture
def steps(cluster, monkeypatch):
    """Record each deletion and creation, and the steps in the databases and on the nodes."""
    steps = []
    request = cluster.connection.request

    async def observed(method, path, **options):
        reply = await request(method, path, **options)
        if method in ("DELETE", "POST"):
            steps.append(f"{method} {path.removeprefix(f'/apis/apps/v1/namespaces/{SYSTEM}/').removeprefix('/apis/')}")
        return reply

    def note(name):
        async def step(*_):
            steps.append(name)

        return step

    async def transact(_, changes):
        steps.append(changes)

    monkeypatch.setattr(cluster.connection, "request", observed)
    monkeypatch.setattr(uninstall, "wait_until_ready", note("nodes are clean"))
    monkeypatch.setattr(hand_over, "northbound", note("read NB"))
    monkeypatch.setattr(rows, "for_kube_ovn", lambda _: "NB for Kube-OVN")
    monkeypatch.setattr(rows, "for_ovnbridge", lambda _: "NB for ovnbridge")
    monkeypatch.setattr(databases, "transact", transact)
    monkeypatch.setattr(databases, "compact", note("compact"))
    return steps


async def install(cluster, image):
    workloads = [workload("Deployment", name, image) for name in DEPLOYMENTS]
    workloads += [workload("DaemonSet", name, image) for name in (*DAEMON_SETS, "ovs-ovn-dpdk")]
    lease = thing("coordination.k8s.io/v1", "Lease", "kube-ovn-controller")
    waiting = node("n1", {"key": "ovnbridge.io/migration", "effect": "NoSchedule"})
    await cluster.store(*workloads, *OWN_ACCOUNT, HOOK, lease, waiting)
    await guard.install(cluster, parts.Installation(workloads, []), OVNBRIDGE)


def deleted(name):
    return f"DELETE {'deployments' if name in DEPLOYMENTS else 'daemonsets'}/{name}"


def assert_order(steps, *groups):
    positions = [[steps.index(step) for step in ([group] if isinstance(group, str) else group)] for group in groups]
    for group, earlier, later in zip(groups[1:], positions, positions[1:]):
        assert max(earlier) < min(later), f"{group} comes too early in {steps}"


GUARD_IS_LIFTED = "DELETE admissionregistration.k8s.io/v1/validatingadmissionpolicybindings/ovnbridge-migration"
HOOK_IS_GONE = "DELETE admissionregistration.k8s.io/v1/validatingwebhookconfigurations/kube-ovn-webhook"
ACCOUNT_IS_GONE = f"DELETE {RBAC}/clusterrolebindings/{CLEANER}"


async def test_nothing_is_removed_while_something_would_create_it_again(cluster, steps):
    await install(cluster, OVNBRIDGE)
    kept = thing(
        RBAC, "ClusterRole", "system:ovn-kept", "", metadata={"labels": {"ovnbridge.io/kept-permissions": "true"}}
    )
    held = thing("kubeovn.io/v1", "Vpc", "blue", "default", metadata={"finalizers": [FINALIZER]})
    await cluster.store(custom_kind("kubeovn.io", "Vpc"), held, kept)
    steps.clear()
    await Uninstaller(cluster.connection, SYSTEM, print).run()
    assert_order(
        steps,
        GUARD_IS_LIFTED,
        deleted("kube-ovn-pinger"),
        HOOK_IS_GONE,
        map(deleted, DEPLOYMENTS[:3]),
        map(deleted, (*DAEMON_SETS[1:], "ovs-ovn-dpdk")),
        map(deleted, DEPLOYMENTS[3:]),
        "POST daemonsets",
        "nodes are clean",
        deleted(CLEANER),
        "DELETE kubeovn.io/v1/namespaces/default/vpcs/blue",
        "DELETE apiextensions.k8s.io/v1/customresourcedefinitions/vpcs.kubeovn.io",
        f"DELETE {RBAC}/clusterroles/system:ovn-kept",
        ACCOUNT_IS_GONE,
    )
    assert await cluster.names(CUSTOM_RESOURCE_DEFINITION) == []
    assert await cluster.find(SERVICE_ACCOUNT, CLEANER) is None
    assert not (await cluster.current(node("n1")))["spec"].get("taints")


async def test_open_vswitch_stops_only_when_each_running_agent_has_released_its_nic(cluster, steps):
    await install(cluster, OVNBRIDGE)
    ready = {"own.provider-network.kubernetes.io/ready": "true"}
    with_agent, without = (thing("v1", "Node", name, "", metadata={"labels": ready}) for name in ("n1", "n2"))
    kind = custom_kind("kubeovn.io", "ProviderNetwork")
    kind["metadata"]["name"] = "provider-networks.kubeovn.io"
    kind["spec"] |= {"scope": "Cluster", "names": {"kind": "ProviderNetwork", "plural": "provider-networks"}}
    network = thing("kubeovn.io/v1", "ProviderNetwork", "own", "", metadata={"finalizers": [FINALIZER]})
    await cluster.store(kind, network, with_agent, without, agent := pod("kube-ovn-cni", "n1", OVNBRIDGE))
    steps.clear()
    removal = asyncio.create_task(Uninstaller(cluster.connection, SYSTEM, print).run())
    await until(lambda: "DELETE kubeovn.io/v1/provider-networks/own" in steps, "the deletion")
    assert not (await asyncio.wait([removal], timeout=0.2))[0]
    assert deleted("kube-ovn-cni") not in steps
    await cluster.patch(with_agent, {"metadata": {"labels": dict.fromkeys(ready)}})
    await until(lambda: deleted("kube-ovn-cni") in steps, "the agents stop")
    await cluster.delete(agent)
    await removal


async def test_only_the_agents_conditions_are_removed(cluster, steps):
    reasons = {"n1": "JoinSubnetGatewayUnreachable", "n2": "NoRouteCreated"}
    for name, reason in reasons.items():
        conditions = [{"type": "NetworkUnavailable", "status": "True", "reason": reason}]
        conditions += [{"type": kind, "status": "True"} for kind in ("Ready", "NetworkRulesRejected")]
        await cluster.store(node(name) | {"status": {"conditions": conditions}})
    await Uninstaller(cluster.connection, SYSTEM, print).run()
    left = [
        [entry["type"] for entry in (await cluster.current(node(name)))["status"]["conditions"]] for name in reasons
    ]
    assert left == [["Ready"], ["NetworkUnavailable", "Ready"]]


@pytest.mark.parametrize(
    ("image", "in_between"),
    [(KUBE_OVN, ["NB for ovnbridge"]), (OVNBRIDGE, ["NB for Kube-OVN", "compact", "POST daemonsets"])],
    ids=["from Kube-OVN", "from ovnbridge"],
)
async def test_nb_is_prepared_after_its_writers_and_before_its_servers_have_stopped(cluster, steps, image, in_between):
    await install(cluster, image)
    member = await cluster.reference_to(workload("DaemonSet", "ovn-central", image))
    switch = await cluster.reference_to(workload("DaemonSet", "ovs-ovn", image))
    vlan = thing("kubeovn.io/v1", "Vlan", "v", "", metadata={"finalizers": [FINALIZER, "example.com/other"]})
    definition = custom_kind("kubeovn.io", "Vlan")
    definition["spec"]["scope"] = "Cluster"
    await cluster.store(
        pod("ovn-central", "", image, metadata={"name": "ovn-central-a", "ownerReferences": [member]}),
        pod("ovs-ovn", "n1", image, metadata={"ownerReferences": [switch]}),
        workload("DaemonSet", CLEANER),
        *(definition, vlan),
    )
    steps.clear()
    await Uninstaller(cluster.connection, SYSTEM, print).hand_over()
    assert_order(
        steps,
        GUARD_IS_LIFTED,
        deleted("kube-ovn-pinger"),
        map(deleted, DEPLOYMENTS[:3]),
        map(deleted, DAEMON_SETS[1:-1]),
        *in_between,
        map(deleted, DEPLOYMENTS[3:]),
        deleted("ovs-ovn"),
        ACCOUNT_IS_GONE,
    )
    is_from_kube_ovn = image == KUBE_OVN
    assert ("compact" not in steps) == is_from_kube_ovn
    assert ("ovn-match-northd-version=true" in str(cluster.commands)) == is_from_kube_ovn
    assert (FINALIZER in (await cluster.current(vlan))["metadata"]["finalizers"]) == is_from_kube_ovn
    assert "example.com/other" in (await cluster.current(vlan))["metadata"]["finalizers"]
    cleaner = await cluster.find(DAEMON_SET, CLEANER)
    assert cleaner is None if is_from_kube_ovn else "--keep-pods" in parts.command_line(cleaner)[-1]
    assert await cluster.current(pod("ovs-ovn")), "the pods of Open vSwitch keep forwarding"
    assert await cluster.names(LEASE, SYSTEM) == []


async def test_a_step_ends_only_when_the_pods_are_gone(cluster):
    await cluster.store(agents := workload("DaemonSet", "kube-ovn-cni"), pod("kube-ovn-cni"))
    cluster.patience = 0
    with pytest.raises(TimeoutError, match="pod kube-ovn-cni-n1 on n1"):
        await hand_over.HandOver(cluster, parts.Installation([agents], []), print).stop_agents()
    await cluster.store(workload("DaemonSet", "ovs-ovn"), pod(CLEANER, image=OVNBRIDGE))
    with pytest.raises(TimeoutError, match=f"pod {CLEANER}-n1"):
        await hand_over.HandOver(cluster, parts.Installation([], []), print).stop_cleaner()
    with pytest.raises(TimeoutError, match="the DaemonSet ovs-ovn is gone"):
        await hand_over.HandOver(cluster, parts.Installation([], []), print).release_switch_pods()


async def test_a_helm_release_that_could_delete_the_network_later_stops_only_the_way_from_kube_ovn(cluster, steps):
    await cluster.store(workload("DaemonSet", "kube-ovn-cni", metadata=in_release("hidden")))
    steps.clear()
    with pytest.raises(Unsupported, match="No Secret has the Helm release hidden"):
        await Uninstaller(cluster.connection, SYSTEM, print).hand_over()
    assert steps == []
    metadata = in_release("hidden") | {"labels": {"argocd.argoproj.io/instance": "remote"}}
    await cluster.store(workload("DaemonSet", "kube-ovn-cni", OVNBRIDGE, metadata=metadata))
    await Uninstaller(cluster.connection, SYSTEM, cluster.report).hand_over()
    assert deleted("kube-ovn-cni") in steps
    assert "Argo CD's Application remote is in another cluster: keep it suspended" in cluster.lines


OF_USERS = {"example.com/own": "1", "ovnbridge.io/subnets": "granted", "ovnbridge.io/namespaces": "app"}


@pytest.mark.parametrize(
    ("manifest", "written"),
    [
        (pod("web", metadata={"namespace": "default"}), "ovn.ovnbridge.io/requested"),
        (thing("v1", "Namespace", "app", ""), "ovn.kubernetes.io/cidr"),
        (node("n1"), "ovnbridge.io/external-residents"),
        (node("n1"), "kube-ovn.io/role"),
        (thing("v1", "Service", "web", "default", spec={"ports": [{"port": 80}]}), "ovnbridge.io/assigned-addresses"),
    ],
    ids=lambda value: value if isinstance(value, str) else value["kind"],
)
@pytest.mark.parametrize("field", ["annotations", "labels"])
async def test_other_objects_lose_what_the_network_has_written(cluster, manifest, written, field):
    marks = OF_USERS | {written: "1"}
    await cluster.store(manifest | {"metadata": manifest["metadata"] | {field: marks}})
    await Uninstaller(cluster.connection, SYSTEM, print).run()
    assert (await cluster.current(manifest))["metadata"][field].keys() & marks.keys() == OF_USERS.keys()


async def test_only_the_selectors_of_the_chart_v2_are_rewritten(cluster):
    selector = {"app.kubernetes.io/name": "other", "app.kubernetes.io/part-of": "other"}
    services = [
        thing("v1", "Service", "ovn-nb", spec={"ports": [{"port": 6641}], "selector": selector}),
        thing("v1", "Service", "ovn-sb", spec={"ports": [{"port": 6642}]}),
    ]
    await cluster.store(*services)
    await hand_over.HandOver(cluster, parts.Installation(services, []), print).select_by_app()
    assert [(await cluster.current(service))["spec"].get("selector") for service in services] == [selector, None]
