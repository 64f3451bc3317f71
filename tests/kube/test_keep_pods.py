"""`ovnbridge uninstall --keep-pods` on Kube-OVN: what it stops, what it leaves, and who owns the rest."""

from __future__ import annotations

import base64
import gzip
import json

import pytest
import yaml

from ovnbridge.model.resource import DAEMON_SET, DEPLOYMENT, SERVICE, SERVICE_ACCOUNT
from ovnbridge.operations.installation import accounts, parts
from ovnbridge.operations.installation.cluster import Cluster, name_of
from ovnbridge.operations.uninstall import Uninstaller, Unsupported
from tests.support import kube_ovn

SYSTEM = "kube-system"
WORKLOADS = {
    "kube-ovn-controller": "Deployment",
    "ovn-central": "Deployment",
    "kube-ovn-cni": "DaemonSet",
    "ovs-ovn": "DaemonSet",
}


def v2_labels(name):
    return {"app.kubernetes.io/name": name, "app.kubernetes.io/part-of": "kube-ovn"}


def workloads(version="1.17.0"):
    """Workloads with the selectors of the chart `kube-ovn-v2`, which lack `app`."""
    image = f"registry.example/kubeovn:v{version}"
    return [kube_ovn.workload(kind, name, image, v2_labels(name), SYSTEM) for name, kind in WORKLOADS.items()]


@pytest.fixture
def cluster(connection):
    return Cluster(connection, SYSTEM)


async def hand_over(cluster, *objects):
    for manifest in objects:
        await cluster.put(manifest)
    await Uninstaller(cluster.connection, SYSTEM, print).hand_over()


async def remaining(cluster):
    return [name_of(one) for kind in (DEPLOYMENT, DAEMON_SET) for one in await cluster.items(kind)]


async def test_the_chart_v2_is_stopped_and_its_services_will_select_the_new_pods(cluster):
    spec = {"selector": {**v2_labels("ovn-central"), "ovn-nb-leader": "true"}, "ports": [{"port": 6641}]}
    await hand_over(
        cluster, *workloads(), {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "ovn-nb"}, "spec": spec}
    )
    assert await remaining(cluster) == []
    assert (await cluster.find(SERVICE, "ovn-nb"))["spec"]["selector"] == {
        "app": "ovn-central",
        "ovn-nb-leader": "true",
    }


async def test_another_programs_objects_stay_although_they_have_kube_ovns_names(cluster):
    webhook = kube_ovn.cozystack_webhook(SYSTEM)
    await hand_over(cluster, *workloads(), *webhook)
    assert await remaining(cluster) == ["kube-ovn-webhook"]
    await Uninstaller(cluster.connection, SYSTEM, print).run()
    assert all([await cluster.current(manifest) for manifest in webhook])


async def test_a_job_keeps_the_permissions_of_kube_ovns_account(cluster):
    permissions = [one for one in kube_ovn.described_objects() if one["kind"].startswith(("Cluster", "ServiceAccount"))]
    await hand_over(cluster, *workloads(), *permissions, *kube_ovn.genestack_backup(SYSTEM))
    binding, role = await accounts.kept(cluster)
    assert binding["subjects"] == [{"kind": SERVICE_ACCOUNT.kind, "name": "ovn", "namespace": SYSTEM}]
    assert binding["roleRef"]["name"] == name_of(role)
    assert any("pods/exec" in rule["resources"] for rule in role["rules"])


async def test_a_release_before_1_12_stays(cluster):
    with pytest.raises(Unsupported, match=r"1\.11\.22 is too old"):
        await hand_over(cluster, *workloads("1.11.22"))
    assert len(await remaining(cluster)) == len(WORKLOADS)


async def test_each_revision_of_the_helm_release_loses_the_networks_objects_and_hooks(cluster):
    """The Secrets have the form that Helm's storage driver writes. `test_migrate_charts.py` uses Helm itself."""
    installed = workloads()
    for manifest in installed:
        manifest["metadata"]["annotations"] = {parts.RELEASE_NAME: "network", parts.RELEASE_NAMESPACE: "default"}
    other = "---\n# Source: parent/templates/other.yaml\nkind: ConfigMap\nmetadata: {name: other}\n"
    hooks = [{"manifest": "command: [/kube-ovn/remove-finalizer.sh]"}, {"manifest": "name: other-hook"}]
    revision = {
        "manifest": yaml.safe_dump_all(installed, explicit_start=True) + other,
        "hooks": hooks,
        "config": {"a": 1},
    }
    data = {"release": base64.b64encode(base64.b64encode(gzip.compress(json.dumps(revision).encode()))).decode()}
    labels = {"owner": "helm", "name": "network"}
    secrets = [
        {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": f"sh.helm.release.v1.network.v{number}", "namespace": "default", "labels": labels},
            "data": data,
        }
        for number in (1, 2)
    ]
    await hand_over(cluster, *installed, *secrets)
    for secret in secrets:
        stored = (await cluster.current(secret))["data"]["release"]
        assert json.loads(gzip.decompress(base64.b64decode(base64.b64decode(stored)))) == {
            "manifest": other,
            "hooks": hooks[1:],
            "config": {"a": 1},
        }
