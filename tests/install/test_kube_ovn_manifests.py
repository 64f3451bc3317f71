"""The image on three real nodes, started by manifests of Kube-OVN's form and with Kube-OVN's permissions."""

from __future__ import annotations

import json
from pathlib import Path
from string import Template

import pytest
import yaml
from install_harness import IMAGE, bare_nodes, get, pods_reach_each_other, rolled_out
from leaders import Central

from ovnbridge import __version__
from tests.support.crds import crd_stream
from tests.support.waiting import until

pytestmark = [
    pytest.mark.real_nodes,
    pytest.mark.slow,
    pytest.mark.asyncio,
    pytest.mark.timeout(1800),
    pytest.mark.skipif(not IMAGE.exists(), reason="no image: make image"),
]
MANIFESTS = Path(__file__).parent / "kube_ovn"
NAMESPACE = "kube-ovn"


def bindings():
    for account in ("ovn", "ovn-ovs", "kube-ovn-cni", "kube-ovn-app"):
        yield {
            "apiVersion": "rbac.authorization.k8s.io/v1",
            "kind": "ClusterRoleBinding",
            "metadata": {"name": account},
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": f"system:{account}"},
            "subjects": [{"kind": "ServiceAccount", "name": account, "namespace": NAMESPACE}],
        }


async def install(lab):
    nodes = (await get(lab, "nodes"))["items"]
    members = ",".join(node["status"]["addresses"][0]["address"] for node in nodes)
    text = Template((MANIFESTS / "workloads.yaml").read_text())
    workloads = yaml.safe_load(text.substitute(IMAGE=f"localhost/ovnbridge/ovnbridge:{__version__}", MEMBERS=members))
    accounts = yaml.safe_load((MANIFESTS / "rbac.yaml").read_text())["items"]
    objects = {"apiVersion": "v1", "kind": "List", "items": [*accounts, *bindings(), *workloads["objects"]]}
    await lab.kubectl("-n", NAMESPACE, "apply", "-f", "-", input=json.dumps(objects), timeout=300)
    await rolled_out(lab, NAMESPACE)


async def missing_permissions(lab, app):
    log = await lab.kubectl("-n", NAMESPACE, "logs", "-l", f"app={app}", "--tail=-1")
    return "\n".join(line for line in log.splitlines() if "permission is missing" in line)


async def check(lab):
    await pods_reach_each_other(lab, "first", "10.16.")
    assert "egress gateways" in await missing_permissions(lab, "kube-ovn-controller")
    assert "NAT gateways" in await missing_permissions(lab, "kube-ovn-cni")
    central = Central(lab, NAMESPACE, "ovn-central")
    await until(central.leaders, "one leader of each daemon", timeout=120)
    await central.check_backup()

    # Each new pod starts beside the old one, which is deleted only when the new one is Ready.
    await lab.kubectl("-n", NAMESPACE, "rollout", "restart", "daemonset/ovs-ovn")
    await rolled_out(lab, NAMESPACE)
    await pods_reach_each_other(lab, "second", "10.16.")
    in_switch = ("-n", NAMESPACE, "exec", "daemonset/ovs-ovn", "-c", "openvswitch", "--")
    assert "br-int" in await lab.kubectl(*in_switch, "ovs-appctl", "dpif/show")
    assert "connected" in (await lab.kubectl(*in_switch, "ovn-appctl", "connection-status")).split()

    _, seconds = await central.lose_leader()
    print(f"the labels and Services followed {seconds:.1f} s after the leader was killed")
    await central.check_backup()


async def test_a_change_of_the_image_name_gives_a_working_network():
    async with bare_nodes("manifests", nodes=3) as lab:
        await lab.kubectl("apply", "--server-side", "-f", "-", input=crd_stream(), timeout=300)
        await lab.kubectl("create", "namespace", NAMESPACE)
        await install(lab)
        await check(lab)
