"""A lab with `chart_defaults` runs as the chart does. manifests/ovnbridge.yaml is the chart with its default values."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml
from ovnbridge_lab import LabError, role_processes
from ovnbridge_lab.options import LabOptions
from ovnbridge_lab.webhook import configuration

from ovnbridge.kube.connection import Connection
from ovnbridge.model.resource import SERVICE
from ovnbridge.roles import controller, webhook
from ovnbridge.settings import parse
from tests.support.chart import ROOT, Chart, Rendered, needs_helm
from tests.support.labs import chart_lab

LAB_FLAGS = role_processes.network_flags(LabOptions(name="lab", chart_defaults=True))
OWN_TO_THE_LAB = {
    "_given_flags": "the chart also names flags whose values are the defaults",
    "default_gateway": "the lab has other CIDRs on request, and leaves the gateway to the controller",
    "image": "no image is pulled",
    "port": "the webhook listens on the port of its Service",
    "health_probe_port": "a port has no effect on admission",
}
SERVICE_WITH_NODE_ADDRESS = """
apiVersion: v1
kind: Service
metadata: {name: intercept}
spec: {externalIPs: [172.30.0.101], ports: [{port: 22}]}
"""
OVERLAPPING_SUBNET = """
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: overlapping}
spec: {cidrBlock: 10.16.0.0/24}
"""


@pytest.fixture(scope="module")
def rendered():
    return Rendered(Path(ROOT, "manifests", "ovnbridge.yaml").read_text(), error="")


def settings(role, arguments):
    values, unknown = parse(role.flags, arguments, prog=role.name)
    assert unknown == []
    return {name: value for name, value in vars(values).items() if name not in OWN_TO_THE_LAB}


def test_the_controller_has_the_charts_settings(rendered):
    assert settings(controller.role, LAB_FLAGS) == settings(controller.role, rendered.arguments("kube-ovn-controller"))


def test_the_webhook_has_the_charts_settings(rendered):
    in_lab = settings(webhook.role, role_processes.webhook_flags(LAB_FLAGS))
    assert in_lab == settings(webhook.role, rendered.arguments("kube-ovn-webhook"))


def test_the_webhook_gets_the_controller_flags_that_the_chart_gives_it(rendered):
    of_controller = {argument.partition("=")[0] for argument in rendered.arguments("kube-ovn-controller")}
    of_webhook = {argument.partition("=")[0] for argument in rendered.arguments("kube-ovn-webhook")}
    assert (of_controller & of_webhook) - {"--secure-serving"} == role_processes.SHARED_WITH_WEBHOOK


def test_a_flag_keeps_a_value_in_the_next_argument():
    flags = ["--image", "other", "--tenancy", "open", "--enable-anp", "--enable-np=false"]
    assert role_processes.webhook_flags(flags) == ["--tenancy", "open", "--enable-anp"]


def test_the_lab_registers_every_webhook_of_the_chart(rendered):
    in_chart = [obj for obj in rendered.objects if obj["kind"].endswith("WebhookConfiguration")]
    assert in_chart == [configuration(LAB_FLAGS)]


@needs_helm
def test_open_tenancy_leaves_out_the_same_webhooks_as_in_the_chart(tmp_path):
    rendered = Chart(tmp_path).render({"ovnbridge": {"tenancy": "open"}})
    in_chart = rendered.find("kube-ovn-webhook", "ValidatingWebhookConfiguration")
    assert configuration([*LAB_FLAGS, "--tenancy=open"]) == in_chart


@pytest.mark.parametrize(
    "options",
    [
        {"chart_defaults": False},
        {"webhook": False},
        {"controller_args": ["--tenancy=open"]},
        {"controller_args": ["--port-security", "false"]},
    ],
)
def test_a_test_must_give_a_reason_to_depart_from_the_chart(options):
    with pytest.raises(ValueError, match="reason"):
        chart_lab(**options)


@pytest.mark.parametrize(
    ("options", "advice"),
    [({"webhook": False}, "needs --chart-defaults"), ({"chart_defaults": True, "ovn": "none"}, "install the chart")],
)
def test_options_without_effect_are_rejected(options, advice):
    real_nodes = {"kubernetes": "real", "nodes_run": "containers"}
    with pytest.raises(LabError, match=advice):
        LabOptions(name="lab", **real_nodes, **options).check()


@pytest.mark.oldest_ovn
async def test_the_charts_defaults_work_with_an_ovn_that_the_supervisors_cannot_run():
    async with chart_lab(nodes=1, supervisors=True) as lab:
        await lab.kubectl("run", "web", "--image=nginx")
        (pod,) = await lab.wait_pods("default")
        assert pod["status"]["podIP"].startswith("10.16.")


@pytest.mark.parametrize("kubernetes", ["embedded", pytest.param("real", marks=pytest.mark.real_kubernetes)])
async def test_the_api_server_of_a_lab_calls_the_webhook_role(kubernetes, tmp_path):
    async with chart_lab(nodes=1, kubernetes=kubernetes) as lab:
        with pytest.raises(LabError, match="overlaps that of subnet ovn-default"):
            await lab.apply(OVERLAPPING_SUBNET)
        with pytest.raises(LabError, match="externalIPs"):
            await lab.apply(SERVICE_WITH_NODE_ADDRESS)

        # The chart's matchConditions exempt the controller. Only the machine `central` reaches its server address.
        kubeconfig = yaml.safe_load((lab.directory / "controller.kubeconfig").read_text())
        kubeconfig["clusters"] = yaml.safe_load(lab.kubeconfig.read_text())["clusters"]
        (tmp_path / "kubeconfig").write_text(yaml.safe_dump(kubeconfig))
        connection = await Connection.open(kubeconfig=str(tmp_path / "kubeconfig"))
        try:
            created = await connection.create(SERVICE, "default", yaml.safe_load(SERVICE_WITH_NODE_ADDRESS))
        finally:
            await connection.close()
        assert created["spec"]["externalIPs"] == ["172.30.0.101"]
