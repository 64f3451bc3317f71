"""What the chart derives from the objects that Helm finds in a real API server."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path
from typing import Any

import pytest
import yaml
from ovnbridge_lab.kubernetes import RealControlPlane

from tests.support.chart import CHART, Chart, Rendered

CONTROL_PLANE = "node-role.kubernetes.io/control-plane"


@pytest.mark.real_kubernetes
async def test_only_nodes_with_the_label_count(tmp_path: Path) -> None:
    chart = Chart(tmp_path)
    async with RealControlPlane(directory=tmp_path / "plane", scheduler=False, controller_manager=False) as plane:

        async def add_node(number: int, labels: dict[str, str]) -> None:
            node = {
                "apiVersion": "v1",
                "kind": "Node",
                "metadata": {"name": f"node{number}", "labels": labels},
                "status": {"addresses": [{"type": "InternalIP", "address": f"192.0.2.{number}"}]},
            }
            await plane.kubectl("create", "-f", "-", stdin=json.dumps(node))

        async def render(**values: Any) -> Rendered:
            return await asyncio.to_thread(
                chart.render, values, "--dry-run=server", "--kubeconfig", plane.kubeconfig_path
            )

        async def controllers() -> int:
            return int((await render()).find("kube-ovn-controller")["spec"]["replicas"])

        await add_node(1, {})
        await add_node(2, {"kube-ovn/role": "master"})
        (warning,) = (await render()).warnings
        assert "no node has a label of MASTER_NODES_LABEL" in warning

        await add_node(3, {CONTROL_PLANE: ""})
        assert await controllers() == 1
        await add_node(4, {CONTROL_PLANE: "true"})
        assert await controllers() == 2

        # In Kube-OVN's v2 chart, this label is in addition to the default one unless that is null.
        both = await render(masterNodesLabels={CONTROL_PLANE: ""})
        assert both.environment("ovn-central")["OVN_DB_IPS"] == "192.0.2.2,192.0.2.3,192.0.2.4"
        one = await render(masterNodesLabels={CONTROL_PLANE: "", "kube-ovn/role": None})
        assert one.environment("ovn-central")["OVN_DB_NODES"] == CONTROL_PLANE

        fixed = await render(ovnbridge={"centralLayout": "kube-ovn"})
        assert fixed.environment("ovn-central")["NODE_IPS"] == "192.0.2.3,192.0.2.4"

        # A pod of release 0.2.0 has no leader label, so a selector with one would leave the Service empty.
        assert "ovn-nb-leader" in (await render()).find("ovn-nb", "Service")["spec"]["selector"]
        await plane.kubectl("-n", "kube-system", "create", "serviceaccount", "old")
        overrides = "--overrides=" + json.dumps({"spec": {"serviceAccountName": "old"}})
        await plane.kubectl("-n", "kube-system", "run", "old", "--image=i", "--labels=app=ovn-central", overrides)
        running = json.dumps({"status": {"phase": "Running"}})
        await plane.kubectl("-n", "kube-system", "patch", "pod", "old", "--subresource=status", "-p", running)
        upgrade = await render()
        assert upgrade.find("ovn-nb", "Service")["spec"]["selector"] == {"app": "ovn-central"}
        assert "Run helm upgrade again" in upgrade.warnings[0]


@pytest.mark.real_kubernetes
async def test_open_vswitch_keeps_its_image_until_it_changes(tmp_path: Path) -> None:
    chart = Chart(tmp_path)
    release = yaml.safe_load((CHART / "Chart.yaml").read_text())["appVersion"]
    old, new = "registry.example/ovnbridge:1", "registry.example/ovnbridge:2"
    async with RealControlPlane(directory=tmp_path / "plane", scheduler=False, controller_manager=False) as plane:

        async def switch(image, build=f"{release}/4.0.0-1/a", **values):
            values["ovnbridge"] = {"image": image, "switchBuild": build}
            # Helm does not render over objects that another owner created.
            arguments = ("--dry-run=server", "--take-ownership", "--kubeconfig", plane.kubeconfig_path)
            return (await asyncio.to_thread(chart.render, values, *arguments)).find("ovs-ovn")

        async def install(daemon_set):
            await plane.kubectl("apply", "-f", "-", stdin=json.dumps(daemon_set))

        def images(daemon_set):
            return {container["image"] for container in daemon_set["spec"]["template"]["spec"]["containers"]}

        installed = await switch(old)
        await install(installed)
        assert (await switch(new))["spec"]["template"] == installed["spec"]["template"]
        assert images(await switch(new, f"{release}/4.0.1-1/a")) == {new}
        assert images(await switch(new, networking={"TUNNEL_TYPE": "vxlan"})) == {new}
        assert images(await switch(new, "0.0.1/4.0.0-1/a")) == {new}
        assert images(await switch(new, "")) == {new}

        await install(await switch("localhost/ovnbridge:1", f"{release}/4.0.1-1/a"))
        assert images(await switch(new, f"{release}/4.0.1-1/a")) == {new}


@pytest.mark.real_kubernetes
async def test_the_gateways_image_follows_the_chart_unless_somebody_has_set_it(tmp_path: Path) -> None:
    chart = Chart(tmp_path)
    async with RealControlPlane(directory=tmp_path / "plane", scheduler=False, controller_manager=False) as plane:

        async def render(image):
            arguments = ("--dry-run=server", "--take-ownership", "--kubeconfig", plane.kubeconfig_path)
            return await asyncio.to_thread(chart.render, {"ovnbridge": {"image": image}}, *arguments)

        async def upgrade(image):
            settings = (await render(image)).find("ovn-vpc-nat-config", "ConfigMap")
            settings["metadata"]["annotations"]["meta.helm.sh/release-name"] = "ovnbridge"
            await plane.kubectl("apply", "-f", "-", stdin=json.dumps(settings))
            return settings["data"]["image"]

        async def patch(body):
            target = ("-n", "kube-system", "configmap", "ovn-vpc-nat-config")
            await plane.kubectl("patch", *target, "-p", json.dumps(body))

        assert await upgrade("ovnbridge:1") == "ovnbridge:1"
        assert await upgrade("ovnbridge:2") == "ovnbridge:2"

        # Release 0.3.0 wrote the controller's image, and no annotation.
        controller = (await render("ovnbridge:2")).find("kube-ovn-controller")
        await plane.kubectl("apply", "-f", "-", stdin=json.dumps(controller))
        await patch({"metadata": {"annotations": {"ovnbridge.io/chart-image": None}}})
        assert await upgrade("ovnbridge:3") == "ovnbridge:3"

        await patch({"data": {"image": "vpc-nat-gateway:1"}})
        assert await upgrade("ovnbridge:4") == "vpc-nat-gateway:1"
        assert await upgrade("ovnbridge:5") == "vpc-nat-gateway:1"
