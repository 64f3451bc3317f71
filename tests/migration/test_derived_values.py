"""The chart, rendered with the derived values, runs each role with the settings that Kube-OVN had."""

from __future__ import annotations

import pytest

from ovnbridge.operations.installation import parts
from ovnbridge.operations.installation.parts import Installation
from ovnbridge.operations.migration import chart as migration_chart
from ovnbridge.operations.migration import pod_settings, values
from tests.support import kube_ovn
from tests.support.chart import Chart, needs_helm

pytestmark = needs_helm
RECORDED_FLAGS = (kube_ovn.RECORDED / "controller-flags.txt").read_text().split()


@pytest.fixture(scope="module")
def chart(tmp_path_factory):
    return Chart(tmp_path_factory.mktemp("chart"))


def container(installation, part):
    return installation.first(part)["spec"]["template"]["spec"]["containers"][0]


def derive(installation, nodes=None):
    nodes = nodes or kube_ovn.recorded_objects("Node")
    return values.derive(installation, nodes, has_neighbours=False, datapath="system")


def render(chart, installation):
    rendered = chart.render(derive(installation).values)
    assert rendered.warnings == []
    assert list(migration_chart.contradictions(rendered.objects, installation, "kube-system")) == []
    return rendered


@pytest.fixture
def installation():
    objects = kube_ovn.described_objects()
    for service in (one for one in objects if one["kind"] == "Service"):
        service["spec"]["type"] = "ClusterIP"
    return Installation(objects, [])


def test_changed_flags_arrive(chart, installation):
    controller = {
        "default-cidr": "10.20.0.0/16,fd00:20::/112",
        "default-gateway": "10.20.0.1,fd00:20::1",
        "node-switch-cidr": "100.64.0.0/16,fd00:100:64::/112",
        "service-cluster-ip-range": "10.96.0.0/12,fd00:10:96::/112",
        "default-vlan-id": "0",
        "enable-lb": "false",
        "cluster-tcp-loadbalancer": "mine",
        "external-gateway-switch": "outside",
        "pprof-port": "11660",
    }
    agent = {"iface": "bond.*", "mtu": "1300", "encap-checksum": "false", "enable-tproxy": "true"}
    given = [f"--{name}={value}" for name, value in controller.items()]
    container(installation, parts.CONTROLLER)["args"] += [*RECORDED_FLAGS, *given, '--np-enforcement="lax"']
    container(installation, parts.AGENT)["args"] = [
        "--iface=$(NIC)",
        "--mtu",
        "1300",
        "--encap-checksum=false",
        "--enable-tproxy",
    ]
    container(installation, parts.AGENT)["env"].append({"name": "NIC", "value": "bond.*"})
    rendered = render(chart, installation)
    assert (controller | {"np-enforcement": "lax"}).items() <= values.flags(
        rendered.arguments("kube-ovn-controller")
    ).items()
    assert agent.items() <= values.flags(rendered.arguments("kube-ovn-cni")).items()
    assert rendered.pods["kube-ovn-cni"]["containers"][0]["name"] == "cni-server"
    assert rendered.pods["kube-ovn-controller"]["containers"][0]["name"] == "kube-ovn-controller"


def test_directories_credentials_and_the_speaker_arrive(chart, installation):
    for part, volume, path in (
        (parts.CENTRAL[0], "host-config-ovn", "/var/lib/ovn"),
        (parts.AGENT, "cni-bin", "/var/bin"),
    ):
        pod = installation.first(part)["spec"]["template"]["spec"]
        pod["volumes"] = [{"name": volume, "hostPath": {"path": path}}]
    installation.of_kind(parts.PERMISSIONS[-1][0])[0]["imagePullSecrets"] = [{"name": "registry"}]
    speaker = kube_ovn.workload(
        "DaemonSet", "kube-ovn-speaker", "kube-ovn:v1.17.0", {}, "kube-system", nodeSelector={"bgp": "yes"}
    )
    flags = ["--cluster-as=65000", "--neighbor-as=65001", "--neighbor-address=192.0.2.1"]
    speaker["spec"]["template"]["spec"]["containers"][0]["args"] = flags
    installation.objects.append(speaker)
    rendered = render(chart, installation)
    assert values.host_paths(rendered.find("ovn-central"))["databases"] == "/var/lib/ovn"
    assert values.host_paths(rendered.find("kube-ovn-cni"))["plug-ins"] == "/var/bin"
    assert all(pod["imagePullSecrets"] == [{"name": "registry"}] for pod in rendered.pods.values())
    assert rendered.arguments("kube-ovn-speaker")[-3:] == flags
    assert rendered.pods["kube-ovn-speaker"]["nodeSelector"]["bgp"] == "yes"


def test_an_unknown_flag_is_named_and_left_out(installation):
    container(installation, parts.CONTROLLER)["args"].append("--of-a-fork=1")
    derived = derive(installation)
    assert derived.unknown_flags == ["--of-a-fork"]
    assert "of-a-fork" not in str(derived.values)


def test_the_label_selects_only_the_members(installation):
    nodes = kube_ovn.recorded_objects("Node")
    for node in nodes:
        node["metadata"]["labels"]["node-role.kubernetes.io/control-plane"] = "true"
    worker = {"metadata": {"name": "node3", "labels": {"kube-ovn/role": "master"}}}
    assert (
        derive(installation, [*nodes, worker]).values["MASTER_NODES_LABEL"] == "node-role.kubernetes.io/control-plane="
    )


def test_each_pod_gets_a_token_although_kube_ovns_account_says_no(chart):
    """`kubectl apply` keeps a field of an existing account that the manifest does not set."""
    everything = {"console": True, "icServer": True, "speaker": ["--cluster-as=65000"]}
    rendered = chart.render({"ovnbridge": everything, "func": {"ENABLE_IC": True}, "HYBRID_DPDK": True})
    for pod in rendered.pods.values():
        assert rendered.find(pod["serviceAccountName"], "ServiceAccount")["automountServiceAccountToken"] is True


def test_no_request_and_no_limit_goes_down(chart, installation):
    container(installation, parts.SWITCH)["resources"] = {"requests": {"cpu": "2"}, "limits": {"memory": "4G"}}
    container(installation, parts.AGENT)["resources"] = {"limits": {"memory": "300Mi"}}
    container(installation, parts.CONTROLLER)["resources"] = {}
    pods = render(chart, installation).pods
    switch = [entry["resources"] for entry in pods["ovs-ovn"]["containers"]]
    assert [(entry["requests"]["cpu"], entry["limits"]["memory"]) for entry in switch] == [("1000m", "3815Mi")] * 2
    assert pods["kube-ovn-cni"]["containers"][0]["resources"]["limits"] == {"memory": "1Gi"}
    assert not pods["kube-ovn-controller"]["containers"][0]["resources"].get("limits")


def test_each_setting_of_a_pod_arrives_or_is_named(chart, installation):
    workload = installation.first(parts.CONTROLLER)
    before = set(pod_settings.lost(workload))
    template = workload["spec"]["template"]
    proxy, toleration = {"name": "HTTPS_PROXY", "value": "proxy:3128"}, {"key": "mine", "operator": "Exists"}
    container(installation, parts.CONTROLLER)["env"].append(proxy)
    template["metadata"]["annotations"] = {"example.com/team": "network"}
    template["spec"] |= {"tolerations": [toleration], "hostAliases": [{}], "priorityClassName": "mine"}
    template["spec"]["containers"].append({"name": "logs"})
    template["spec"]["containers"][0] |= {"livenessProbe": {"timeoutSeconds": 99}, "securityContext": {"procMount": ""}}
    new = render(chart, installation).find("kube-ovn-controller", "Deployment")["spec"]["template"]
    assert new["metadata"]["annotations"]["example.com/team"] == "network"
    assert proxy in new["spec"]["containers"][0]["env"]
    assert toleration in new["spec"]["tolerations"]
    assert set(pod_settings.lost(workload)) - before == {
        "hostAliases",
        "priorityClassName",
        "container logs",
        "livenessProbe.timeoutSeconds",
        "securityContext.procMount",
    }


def test_acl_sampling_becomes_flow_records(chart, installation):
    container(installation, parts.CONTROLLER)["args"] += ["--enable-acl-sampling=true", "--acl-sampling-set-id=142"]
    assert derive(installation).unknown_flags == []
    for rendered in (render(chart, installation), chart.render({"aclSampling": {"enabled": True, "setID": 142}})):
        assert "--flow-records=policies" in rendered.arguments("kube-ovn-controller")
