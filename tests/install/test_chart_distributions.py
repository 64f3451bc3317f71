"""The rendered chart fits the labels, taints and file systems of the nodes of common distributions."""

from __future__ import annotations

from typing import Any

import pytest
import yaml

from ovnbridge.model.numbers import quantity
from tests.support.chart import CHART, Chart, Rendered, needs_helm, nested

pytestmark = needs_helm
CONTROL_PLANE = "node-role.kubernetes.io/control-plane"
ALL_COMPONENTS = {"func.ENABLE_IC": True, "func.ENABLE_OVN_IPSEC": True, "ovnbridge.speaker": ["--cluster-as=65000"]}
EXAMPLES = sorted((CHART / "examples").glob("*.yaml"))
ON_CONTROL_PLANE = ("ovn-central", "kube-ovn-controller", "kube-ovn-webhook", "ovn-ic-controller")


@pytest.fixture(scope="module")
def chart(tmp_path_factory: pytest.TempPathFactory) -> Chart:
    return Chart(tmp_path_factory.mktemp("chart"))


@pytest.fixture(scope="module", params=["cluster", "single"])
def everything(chart: Chart, request: pytest.FixtureRequest) -> Rendered:
    return chart.render(nested({**ALL_COMPONENTS, "ovnbridge.databases": request.param}))


def fits(pod: dict[str, Any], labels: dict[str, str]) -> bool:
    """Apply the scheduler's rules for nodeSelector and for required node affinity with Exists and In."""
    labels = {"kubernetes.io/os": "linux", **labels}
    required = pod["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
    return pod.get("nodeSelector", {}).items() <= labels.items() and any(
        all(
            rule["key"] in labels and (rule["operator"] == "Exists" or labels[rule["key"]] in rule["values"])
            for rule in term["matchExpressions"]
        )
        for term in required["nodeSelectorTerms"]
    )


def tolerates(pod: dict[str, Any], key: str, effect: str) -> bool:
    """Return whether the pod tolerates the taint with any value and without a time limit."""
    return any(
        one["operator"] == "Exists"
        and one.get("key", key) == key
        and one.get("effect", effect) == effect
        and "tolerationSeconds" not in one
        for one in pod["tolerations"]
    )


def host_paths(pod: dict[str, Any]) -> list[str]:
    return [volume["hostPath"]["path"] for volume in pod.get("volumes", ()) if "hostPath" in volume]


@pytest.mark.parametrize("label", [CONTROL_PLANE, f"{CONTROL_PLANE}="])
def test_a_label_without_a_value_matches_any_value(chart: Chart, label: str) -> None:
    rendered = chart.render(nested({**ALL_COMPONENTS, "MASTER_NODES_LABEL": label}))
    for name in ON_CONTROL_PLANE:
        assert fits(rendered.pods[name], {CONTROL_PLANE: ""}), "kubeadm and Talos"
        assert fits(rendered.pods[name], {CONTROL_PLANE: "true"}), "k3s and RKE2"
        assert not fits(rendered.pods[name], {})
        assert rendered.environment(name)["OVN_DB_NODES"] == CONTROL_PLANE


def test_a_label_with_a_value_matches_only_that_value(chart: Chart) -> None:
    rendered = chart.render(nested({**ALL_COMPONENTS, "MASTER_NODES_LABEL": "kube-ovn/role=master"}))
    for name in ON_CONTROL_PLANE:
        assert fits(rendered.pods[name], {"kube-ovn/role": "master"})
        assert not fits(rendered.pods[name], {"kube-ovn/role": "worker"})
        assert rendered.environment(name)["OVN_DB_NODES"] == "kube-ovn/role=master"


@pytest.mark.parametrize(
    ("key", "effect"),
    [(CONTROL_PLANE, "NoSchedule"), ("CriticalAddonsOnly", "NoExecute"), ("node-role.kubernetes.io/etcd", "NoExecute")],
)
def test_each_pod_tolerates_the_taints_of_control_plane_nodes(everything: Rendered, key: str, effect: str) -> None:
    assert [name for name, pod in everything.pods.items() if not tolerates(pod, key, effect)] == []


def test_a_value_adds_tolerations(chart: Chart) -> None:
    values = {**ALL_COMPONENTS, "ovnbridge.tolerations": [{"key": "dedicated", "operator": "Exists"}]}
    assert all(tolerates(pod, "dedicated", "NoExecute") for pod in chart.render(nested(values)).pods.values())


def test_each_pod_with_a_host_path_has_an_selinux_type_that_may_use_it(everything: Rendered) -> None:
    pods = {name: pod for name, pod in everything.pods.items() if host_paths(pod)}
    assert pods.keys() >= {"ovs-ovn", "ovn-central", "kube-ovn-pinger"}
    for name, pod in pods.items():
        assert pod["securityContext"]["seLinuxOptions"] == {"type": "spc_t"}, name


@pytest.mark.parametrize(
    "values",
    [
        {"OPENVSWITCH_DIR": "/var/lib/openvswitch", "OVN_DIR": "/var/lib/ovn"},  # as in Kube-OVN's guide for Talos
        yaml.safe_load((CHART / "examples" / "talos.yaml").read_text()) | nested(ALL_COMPONENTS),
    ],
)
def test_on_talos_only_the_cni_directory_is_in_etc(chart: Chart, values: dict[str, Any]) -> None:
    paths = {path for pod in chart.render(values).pods.values() for path in host_paths(pod)}
    assert {path for path in paths if path.startswith("/etc")} == {"/etc/cni/net.d"}


def test_with_ipsec_the_agent_and_strongswan_share_the_key_directory(everything: Rendered) -> None:
    for name in ("kube-ovn-cni", "ovs-ipsec"):
        assert "/etc/origin/ovs_ipsec_keys" in host_paths(everything.pods[name])


def test_pull_secrets_may_be_names_or_objects(chart: Chart) -> None:
    rendered = chart.render(nested({**ALL_COMPONENTS, "global.registry.imagePullSecrets": ["one", {"name": "two"}]}))
    for pod in rendered.pods.values():
        assert pod["imagePullSecrets"] == [{"name": "one"}, {"name": "two"}]


@pytest.mark.parametrize(("values", "port"), [({}, 10664), ({"ovnbridge.webhookPort": 9443}, 9443)])
def test_the_webhook_does_not_take_port_8443(chart: Chart, values: dict[str, int], port: int) -> None:
    rendered = chart.render(nested(values))
    assert f"--port={port}" in rendered.arguments("kube-ovn-webhook")
    assert rendered.find("kube-ovn-webhook", "Service")["spec"]["ports"] == [{"port": 443, "targetPort": port}]


def test_only_pods_in_the_host_network_use_the_api_server_override(chart: Chart) -> None:
    rendered = chart.render(nested({"ovnbridge.apiServer": {"host": "localhost", "port": 7445}}))
    assert not rendered.pods["kube-ovn-pinger"].get("hostNetwork")
    for name, pod in rendered.pods.items():
        assert ("KUBERNETES_SERVICE_HOST" in rendered.environment(name)) == pod.get("hostNetwork", False), name


def test_the_agent_shares_the_iptables_lock_with_the_host(everything: Rendered) -> None:
    pod = everything.pods["kube-ovn-cni"]
    (mount,) = (one for one in pod["containers"][0]["volumeMounts"] if one["mountPath"] == "/run/xtables.lock")
    assert {"name": mount["name"], "hostPath": {"path": "/run/xtables.lock", "type": "FileOrCreate"}} in pod["volumes"]


@pytest.mark.parametrize("example", EXAMPLES, ids=lambda path: path.stem)
def test_no_liveness_probe_ends_a_container_in_the_ten_minutes_that_it_may_take_to_start(chart: Chart, example) -> None:
    pods = chart.render(yaml.safe_load(example.read_text()) or {}).pods
    probed = [container for pod in pods.values() for container in pod["containers"] if "livenessProbe" in container]
    assert probed
    for container in probed:
        startup = container.get("startupProbe", {})
        assert startup.get("periodSeconds", 0) * startup.get("failureThreshold", 0) >= 600, container["name"]


def test_probes_wait_45_seconds_for_a_busy_database_or_northd(everything: Rendered) -> None:
    containers = everything.pods["ovn-central"]["containers"]
    probes = [c[kind] for c in containers for kind in ("livenessProbe", "readinessProbe") if "exec" in c.get(kind, ())]
    assert probes
    for probe in probes:
        assert "-T 45 " in " ".join(probe["exec"]["command"])
        assert probe["timeoutSeconds"] > 45


def test_a_controller_rollout_needs_only_one_available_replica(chart: Chart) -> None:
    spec = chart.render(nested({"ovnbridge.controllers": 3})).find("kube-ovn-controller")["spec"]
    assert spec["replicas"] - spec["strategy"]["rollingUpdate"]["maxUnavailable"] == 1


def test_a_node_with_two_cpus_keeps_half_of_one_beside_kubeadm(chart):
    """kubeadm's control plane and CoreDNS request 850m."""
    containers = [container for pod in chart.render().pods.values() for container in pod["containers"]]
    assert (
        sum(quantity(container["resources"]["requests"]["cpu"]) for container in containers)
        <= (2000 - 850 - 500) / 1000
    )


def test_the_daemon_sets_of_nodes_can_be_confined(chart):
    values = {"nodeSelector": {"network": "ovn"}, "speaker": ["--cluster-as=65000"]}
    rendered = chart.render({"ovnbridge": values, "HYBRID_DPDK": True, "func": {"ENABLE_OVN_IPSEC": False}})
    confined = {name for name, pod in rendered.pods.items() if pod.get("nodeSelector", {}).get("network") == "ovn"}
    daemon_sets = {one["metadata"]["name"] for one in rendered.objects if one["kind"] == "DaemonSet"}
    assert confined == daemon_sets - {"ovn-central"}
    assert rendered.pods["kube-ovn-speaker"]["nodeSelector"]["ovn.kubernetes.io/bgp"] == "true"


def test_closed_cidrs_reach_the_controller_and_the_webhook(chart):
    rendered = chart.render({"ovnbridge": {"closedCIDRs": ["10.20.0.0/16", "fd00:20::/48"]}})
    for name in ("kube-ovn-controller", "kube-ovn-webhook"):
        assert "--closed-cidrs=10.20.0.0/16,fd00:20::/48" in rendered.arguments(name)
