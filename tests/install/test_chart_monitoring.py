"""The chart scrapes every role that its alerts read, and the kubelet restarts a container that hangs."""

from __future__ import annotations

import asyncio
import json
import re

import pytest
from ovnbridge_lab.kubernetes import RealControlPlane
from ovnbridge_lab.objects import wait_for_crds

from tests.support.chart import Chart, needs_helm, nested

pytestmark = needs_helm

ALERTS = {"prometheusRule.enabled": True, "ovnbridge.speaker": ["--cluster-as=65000"]}
SELECTED = ("ServiceMonitor", "PrometheusRule")


@pytest.fixture(scope="module")
def chart(tmp_path_factory):
    return Chart(tmp_path_factory.mktemp("chart"))


def of_kind(rendered, *kinds):
    return [one for one in rendered.objects if one["kind"] in kinds]


def scraped_ports(rendered):
    """Follow each ServiceMonitor to its Services and their pods, as the operator does. Return each job's port."""
    ports = {}
    workloads = of_kind(rendered, "Deployment", "DaemonSet")
    pod_labels = [workload["spec"]["template"]["metadata"]["labels"].items() for workload in workloads]
    for monitor in of_kind(rendered, "ServiceMonitor"):
        (endpoint,) = monitor["spec"]["endpoints"]
        for service in of_kind(rendered, "Service"):
            labels = service["metadata"].get("labels", {})
            if monitor["spec"]["selector"]["matchLabels"].items() <= labels.items():
                assert any(service["spec"]["selector"].items() <= pod for pod in pod_labels)
                (port,) = (port["port"] for port in service["spec"]["ports"] if port["name"] == endpoint["port"])
                ports[labels[monitor["spec"]["jobLabel"]]] = port
    return ports


def test_the_alerts_turn_on_the_scraping_of_every_role(chart):
    rendered = chart.render(nested(ALERTS))
    ports = scraped_ports(rendered)
    roles = {"controller": 10660, "monitor": 10661, "webhook": 10663, "cni": 10665, "speaker": 10667, "pinger": 8080}
    assert ports == {f"kube-ovn-{role}": port for role, port in roles.items()}
    (group,) = rendered.find("ovnbridge", "PrometheusRule")["spec"]["groups"]
    (down,) = (rule["expr"] for rule in group["rules"] if rule["alert"] == "OvnbridgeProcessDown")
    assert all(re.fullmatch(re.search(r'job=~"(.*)"', down)[1], job) for job in ports)
    assert {one["metadata"]["labels"]["release"] for one in of_kind(rendered, *SELECTED)} == {"kube-prometheus-stack"}


def test_values_choose_the_roles_and_the_labels(chart):
    values = {
        "prometheusRule.enabled": True,
        "agent.serviceMonitor.enabled": False,
        "ovnbridge.webhook": False,
        "ovnbridge.prometheusLabels": {"team": "network"},
    }
    rendered = chart.render(nested(values))
    assert scraped_ports(rendered).keys() == {"kube-ovn-controller", "kube-ovn-monitor", "kube-ovn-pinger"}
    for one in of_kind(rendered, *SELECTED):
        assert one["metadata"]["labels"]["team"] == "network"
        assert "release" not in one["metadata"]["labels"]


def test_every_container_has_a_liveness_probe(chart):
    containers = (container for pod in chart.render(nested(ALERTS)).pods.values() for container in pod["containers"])
    assert [container["name"] for container in containers if "livenessProbe" not in container] == []


@pytest.mark.real_kubernetes
async def test_the_labels_are_those_that_the_clusters_prometheus_selects(chart, tmp_path):
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    definition = {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "prometheuses.monitoring.coreos.com"},
        "spec": {
            "group": "monitoring.coreos.com",
            "scope": "Namespaced",
            "names": {"plural": "prometheuses", "kind": "Prometheus"},
            "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
        },
    }
    selector = {"matchLabels": {"release": "metrics"}}
    prometheus = {
        "apiVersion": "monitoring.coreos.com/v1",
        "kind": "Prometheus",
        "metadata": {"name": "metrics"},
        "spec": {"serviceMonitorSelector": selector, "ruleSelector": selector},
    }
    async with RealControlPlane(directory=tmp_path, scheduler=False, controller_manager=False) as plane:
        await plane.kubectl("create", "-f", "-", stdin=json.dumps(definition))
        await wait_for_crds(plane.kubectl)
        await plane.kubectl("create", "-f", "-", stdin=json.dumps(prometheus))
        # Unlike an installation, `helm template` does not ask the server for its kinds.
        served = "--api-versions=monitoring.coreos.com/v1/Prometheus"
        flags = ("--dry-run=server", "--kubeconfig", plane.kubeconfig_path, served)
        rendered = await asyncio.to_thread(chart.render, nested(ALERTS), *flags)
    assert {one["metadata"]["labels"]["release"] for one in of_kind(rendered, *SELECTED)} == {"metrics"}
