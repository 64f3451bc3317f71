"""Values written for Kube-OVN's charts, and for earlier releases of this chart, keep their meaning."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
import yaml

from ovnbridge.operations.installation import parts
from tests.support.chart import CHART, ROOT, Chart, needs_helm, nested

pytestmark = needs_helm
DEFAULT_IMAGE = f"localhost/ovnbridge/ovnbridge:{yaml.safe_load((CHART / 'Chart.yaml').read_text())['appVersion']}"
VERSION = DEFAULT_IMAGE.rpartition(":")[2]
ADDRESS, REPOSITORY, TAG = "global.registry.address", "global.images.kubeovn.repository", "global.images.kubeovn.tag"


@pytest.fixture(scope="module")
def chart(tmp_path_factory: pytest.TempPathFactory) -> Chart:
    return Chart(tmp_path_factory.mktemp("chart"))


@pytest.mark.exhaustive
def test_the_default_values_and_the_examples_produce_no_warning(chart: Chart) -> None:
    for example in (CHART / "values.yaml", *(CHART / "examples").glob("*.yaml")):
        rendered = chart.render({}, "-f", example)
        assert (rendered.error, rendered.warnings) == ("", []), example


def test_every_value_of_the_first_release_is_accepted(chart: Chart) -> None:
    rendered = chart.render({}, "-f", Path(__file__).with_name("values-0.1.0.yaml"))
    assert f"--image=registry.example/network/ovnbridge:{VERSION}" in rendered.arguments("kube-ovn-controller")


@pytest.mark.exhaustive
@pytest.mark.parametrize(
    ("values", "image", "warning"),
    [
        ({}, DEFAULT_IMAGE, ""),
        ({ADDRESS: "registry.example/net", TAG: "7"}, "registry.example/net/ovnbridge:7", ""),
        ({ADDRESS: "docker.io/kubeovn", REPOSITORY: "kube-ovn", TAG: "v1.17.0"}, DEFAULT_IMAGE, ADDRESS),
        ({ADDRESS: "mirror.example", REPOSITORY: "kubeovn/kube-ovn"}, DEFAULT_IMAGE, REPOSITORY),
        ({ADDRESS: "registry.example", TAG: "v1.17.0"}, f"registry.example/ovnbridge:{VERSION}", TAG),
        ({ADDRESS: "ghcr.io/cozystack", REPOSITORY: "kubeovn", TAG: "v1.15.3@sha256:0f"}, DEFAULT_IMAGE, REPOSITORY),
        ({ADDRESS: "mirror.example", REPOSITORY: "cni", TAG: "v1.14.2"}, DEFAULT_IMAGE, REPOSITORY),
        ({"ovnbridge.image": "registry.example/a:1", TAG: "2"}, "registry.example/a:1", TAG),
        ({"agent.image.tag": "v1.17.1"}, DEFAULT_IMAGE, "agent.image.tag"),
    ],
)
def test_no_container_runs_kube_ovns_image(chart: Chart, values: dict[str, str], image: str, warning: str) -> None:
    rendered = chart.render(nested(values))
    assert {container["image"] for pod in rendered.pods.values() for container in pod["containers"]} == {image}
    assert [warning in text for text in rendered.warnings] == ([True] if warning else [])


def test_the_uninstall_job_runs_the_default_image() -> None:
    assert f"image: {DEFAULT_IMAGE}\n" in (ROOT / "manifests" / "uninstall.yaml").read_text()


def test_uninstall_knows_every_object_of_the_chart_and_the_manifests(chart: Chart) -> None:
    optional_parts = {
        "ovnbridge": {"console": True, "icServer": True, "flowRecords": "all", "speaker": ["--cluster-as=65000"]},
        "func": {"ENABLE_OVN_IPSEC": True, "ENABLE_IC": True},
        "networking": {"ENABLE_SSL": True},
        "prometheusRule": {"enabled": True},
        "grafanaDashboards": {"enabled": True},
    }
    installed = list(chart.render(optional_parts).objects)
    for manifest in ("rbac-beside-kube-ovn.yaml", "monitoring/service-monitor.yaml"):
        installed += filter(None, yaml.safe_load_all((ROOT / "manifests" / manifest).read_text()))
    known = {(resource.kind, name) for resource, name in parts.NAMED}
    assert {(obj["kind"], obj["metadata"]["name"]) for obj in installed} - known == set()


def test_values_reach_their_flags(chart: Chart) -> None:
    rendered = chart.render(
        nested(
            {
                "debug": {"ENABLE_MIRROR": True, "MIRROR_IFACE": "tap0"},
                "func": {"ENABLE_OVN_LB_PREFER_LOCAL": True, "LS_CT_SKIP_DST_LPORT_IPS": False},
                "func.LS_DNAT_MOD_DL_DST": False,
                "func.HOST_TUNNEL_SRC": True,
                "func.SECURE_SERVING": True,
                "networking": {"TLS_MIN_VERSION": "TLS13", "TLS_CIPHER_SUITES": ["A", "B"], "pods": {"mtu": 1380}},
                "ipv4": {"PINGER_EXTERNAL_ADDRESS": "192.0.2.1", "PINGER_EXTERNAL_DOMAIN": "example.org."},
                "kube-ovn-controller.leaderElection.leaseDuration": "60s",
            }
        )
    )
    for workload, flags in {
        "kube-ovn-controller": (
            "--enable-ovn-lb-prefer-local=true --ls-ct-skip-dst-lport-ips=false --ls-dnat-mod-dl-dst=false "
            "--leader-elect-lease-duration=60s --tls-min-version=TLS13 --tls-cipher-suites=A,B"
        ),
        "kube-ovn-cni": "--enable-mirror=true --mirror-iface=tap0 --host-tunnel-src=true --mtu=1380",
        "kube-ovn-pinger": "--external-address=192.0.2.1 --external-dns=example.org. --tls-min-version=TLS13",
    }.items():
        assert set(flags.split()) <= set(rendered.arguments(workload))
    assert rendered.pods["kube-ovn-controller"]["containers"][0]["resources"].keys() == {"requests", "limits"}


@pytest.mark.exhaustive
@pytest.mark.parametrize(
    ("v1", "v2"),
    [
        (
            {
                "networking.NET_STACK": "dual_stack",
                "dual_stack.POD_CIDR": "10.8.0.0/16,fd00:10:16::/112",
                "dual_stack.POD_GATEWAY": "10.8.0.1,fd00:10:16::1",
                "dual_stack.PINGER_EXTERNAL_DOMAIN": "six.example.",
            },
            {
                "networking.stack": "Dual",
                "networking.pods": {"cidr": {"v4": "10.8.0.0/16"}, "gateways": {"v4": "10.8.0.1"}},
                "pinger.targets.externalDomain": {"v4": "four.example.", "v6": "six.example."},
            },
        ),
        (
            {"networking": {"NETWORK_TYPE": "vlan", "vlan": {"VLAN_INTERFACE_NAME": "bond0", "VLAN_ID": 0}}},
            {"networking": {"networkType": "vlan", "vlan": {"interfaceName": "bond0", "id": 0}}},
        ),
        (
            {"MASTER_NODES": "192.0.2.1,192.0.2.2", "MASTER_NODES_LABEL": "db", "func.ENABLE_LB": False},
            {
                "masterNodes": ["192.0.2.1", "192.0.2.2"],
                "masterNodesLabels": {"db": "", "kube-ovn/role": None},
                "features.enableLoadbalancer": False,
            },
        ),
        (
            {"OVN_DIR": "/var/lib/ovn", "kube-ovn-cni.limits": {"cpu": "2", "memory": None}},
            {"ovsOvn.ovnDirectory": "/var/lib/ovn", "agent.resources.limits": {"cpu": "2", "memory": None}},
        ),
    ],
)
def test_both_layouts_render_the_same_objects(chart: Chart, v1: dict[str, Any], v2: dict[str, Any]) -> None:
    assert chart.render(nested(v2)).objects == chart.render(nested(v1)).objects != chart.render().objects


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"HYBRID_DPDK": True, "func.ENABLE_OVN_IPSEC": True}, "DPDK bypasses the kernel"),
        ({"HYBRID_DPDK": True, "ovnbridge.image": "example.com/net@sha256:0a"}, "needs ovnbridge.dpdk.image"),
        ({"networking.tunnelType": "stt"}, "tunnelType"),
        ({"features.enableLoadbalancers": False}, "enableLoadbalancers"),
        ({"func.SECURE_SERVING": True, "networking.tlsMinVersion": "TLS10"}, "networking.tlsMinVersion=TLS10"),
        ({"bgpSpeaker.enabled": True}, "needs bgpSpeaker.args"),
        ({"masterNodesLabels": {"a": "", "b": ""}}, "Keep one label"),
        ({"ipv4.SVC_CIDR": "10.43.0.0/16", "networking.services.cidr.v4": "10.96.0.0/12"}, "Remove one of them"),
    ],
)
def test_a_value_that_cannot_work_fails_by_name(chart: Chart, values: dict[str, Any], message: str) -> None:
    assert message in chart.render(nested(values)).error


def test_values_choose_the_nodes_and_the_update_strategy_of_open_vswitch(chart: Chart) -> None:
    rendered = chart.render(nested({"ovs-ovn.updateStrategy.type": "OnDelete", "ovsOvn.nodeSelector": {"net": "ovn"}}))
    assert rendered.find("ovs-ovn")["spec"]["updateStrategy"] == {"type": "OnDelete"}
    for name in ("ovs-ovn", "ovn-controller"):
        assert rendered.pods[name]["nodeSelector"] == {"kubernetes.io/os": "linux", "net": "ovn"}


def test_the_string_false_disables_a_component(chart: Chart) -> None:
    rendered = chart.render({"ovnbridge": {"webhook": "false", "pinger": "false", "monitor": "false"}})
    assert not {one["metadata"]["name"] for one in rendered.objects} & {
        "kube-ovn-webhook",
        "kube-ovn-pinger",
        "kube-ovn-monitor",
    }


def test_a_component_gets_its_own_metadata_environment_and_port(chart: Chart) -> None:
    agent = {
        "labels": {"team": "net"},
        "podLabels": {"app": "other", "tier": "node"},
        "podAnnotations": {"scrape": "true"},
        "extraEnv": [{"name": "TZ", "value": "UTC"}],
        "metrics": {"port": 11665},
    }
    rendered = chart.render({"agent": agent})
    workload = rendered.find("kube-ovn-cni")
    assert workload["metadata"]["labels"] == {"app": "kube-ovn-cni", "team": "net"}
    assert workload["spec"]["template"]["metadata"] == {
        "labels": {"app": "kube-ovn-cni", "tier": "node"},
        "annotations": {"scrape": "true"},
    }
    assert rendered.environment("kube-ovn-cni")["TZ"] == "UTC"
    assert "--pprof-port=11665" in rendered.arguments("kube-ovn-cni")
    assert "10665" not in rendered.text
    assert rendered.find("kube-ovn-controller") == chart.render().find("kube-ovn-controller")


def test_a_setting_of_ovn_controller_does_not_restart_open_vswitch(chart: Chart) -> None:
    default = chart.render()
    changed = chart.render(nested({"ovnbridge.ovnController.logicalFlowCache": True}))
    assert default.environment("ovn-controller")["OVN_ENABLE_LFLOW_CACHE"] == "false"
    assert changed.environment("ovn-controller")["OVN_ENABLE_LFLOW_CACHE"] == "true"
    assert changed.environment("ovn-controller")["OVN_TRIM_TIMEOUT_MS"] == "30000"
    assert changed.find("ovs-ovn", "DaemonSet") == default.find("ovs-ovn", "DaemonSet")


def test_monitoring_objects_and_extra_objects(chart: Chart) -> None:
    extra = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "{{ .Release.Name }}-extra"}}
    enabled = {"prometheusRule.enabled": True, "grafanaDashboards.enabled": True, "agent.serviceMonitor.enabled": True}
    rendered = chart.render(nested({**enabled, "extraObjects": [extra]}))
    monitoring = ROOT / "manifests" / "monitoring"
    assert rendered.find("ovnbridge", "PrometheusRule")["spec"] == yaml.safe_load(
        (monitoring / "alerts.yaml").read_text()
    )
    dashboard = json.loads(rendered.find("ovnbridge-dashboard", "ConfigMap")["data"]["ovnbridge.json"])
    assert dashboard["panels"] == json.loads((monitoring / "dashboard.json").read_text())["panels"]
    usage = json.loads(rendered.find("ovnbridge-dashboard", "ConfigMap")["data"]["ovnbridge-usage.json"])
    assert usage["panels"] == json.loads((monitoring / "usage-dashboard.json").read_text())["panels"]
    selector = rendered.find("kube-ovn-cni", "ServiceMonitor")["spec"]["selector"]["matchLabels"]
    assert selector == rendered.find("kube-ovn-cni", "Service")["metadata"]["labels"]
    assert rendered.find("ovnbridge-extra", "ConfigMap")


def test_one_value_sets_up_cilium_chaining(chart: Chart) -> None:
    rendered = chart.render({"ovnbridge": {"cniChaining": "cilium"}})
    assert "--cni-chaining=cilium" in rendered.arguments("kube-ovn-cni")
    assert {"--enable-np=false", "--enable-lb=false"} <= set(rendered.arguments("kube-ovn-controller"))
    with_balancers = chart.render({"ovnbridge": {"cniChaining": "cilium"}, "func": {"ENABLE_LB": True}})
    assert {"--enable-np=false", "--enable-lb=true"} <= set(with_balancers.arguments("kube-ovn-controller"))
    userspace = {"cniChaining": "cilium", "datapath": "netdev", "tunnelInterface": "eth1"}
    assert "bypasses Cilium's egress policies" in chart.render({"ovnbridge": userspace}).error


@pytest.mark.parametrize(("databases", "switches", "expected"), [("cluster", 3, "3"), ("single", 0, "")])
def test_the_shared_databases_are_a_raft_cluster(chart: Chart, databases: str, switches: int, expected: str) -> None:
    rendered = chart.render({"ovnbridge": {"icServer": True, "icTransitSwitches": switches, "databases": databases}})
    pod, environment = rendered.pods["ovn-ic-server"], rendered.environment("ovn-ic-server")
    assert [container["command"][-2:] for container in pod["containers"]] == [["ic-db", "nb"], ["ic-db", "sb"]]
    assert (environment["TS_NUM"], environment["OVN_DB_NODES"]) == (expected, "node-role.kubernetes.io/control-plane")
    assert pod["affinity"] == rendered.pods["ovn-central"]["affinity"]


def test_only_the_controller_asks_cert_manager(chart: Chart) -> None:
    assert "needs func.ENABLE_OVN_IPSEC" in chart.render({"ovnbridge": {"ipsecIssuer": "company"}}).error
    rendered = chart.render({"ovnbridge": {"ipsecIssuer": "company"}, "func": {"ENABLE_OVN_IPSEC": True}})
    for workload in ("kube-ovn-controller", "kube-ovn-cni"):
        assert {"--cert-manager-ipsec-cert", "--cert-manager-issuer-name=company"} <= {*rendered.arguments(workload)}
    roles = [one for one in rendered.objects if "cert-manager.io" in str(one.get("rules"))]
    assert [(one["kind"], one["metadata"]["name"]) for one in roles] == [("Role", "ovn-leases")]


def test_uninstall_knows_each_object_that_the_chart_can_create(chart: Chart) -> None:
    parts_on = {"func.ENABLE_IC": True, "func.ENABLE_OVN_IPSEC": True, "ovnbridge.speaker": ["--cluster-as=65000"]}
    parts_on |= {"ovnbridge.flowRecords": "all"}
    monitors = {f"{part}.serviceMonitor.enabled": True for part in ("agent", "controller", "pinger", "monitor")}
    optional = {"prometheusRule.enabled": True, "grafanaDashboards.enabled": True, "ovnbridge.console": True}
    rendered = chart.render(nested({**parts_on, **monitors, **optional}))
    created = {(one["apiVersion"], one["kind"], one["metadata"]["name"]) for one in rendered.objects}
    assert created <= {(resource.api_version, resource.kind, name) for resource, name in parts.NAMED}


@pytest.mark.parametrize(("given", "mode"), [("auto", "auto"), ("off", "off"), (False, "off"), (True, "on")])
def test_the_tunnels_settings_may_be_unquoted(chart: Chart, given: str | bool, mode: str) -> None:
    rendered = chart.render({"ovnbridge": {"tunnelOffload": given}})
    arguments = rendered.pods["kube-ovn-cni"]["containers"][0]["args"]
    assert {f"--tunnel-offload={mode}", "--tunnel-notrack=auto"} <= set(arguments)
