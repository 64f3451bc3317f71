"""What the chart renders for a management cluster, for a tenant cluster, and for one server on a volume."""

from __future__ import annotations

import pytest

from tests.support.chart import Chart, needs_helm, nested

pytestmark = needs_helm
MANAGEMENT = {"installMode": "controlPlaneOnly"}
TENANT = {
    "installMode": "dataPlaneOnly",
    "externalOvnCentral.nbEndpoint": "nb.example.com",
    "externalOvnCentral.sbEndpoint": "fd00::10",
}
HCP_TENANT = {
    "installMode": "dataPlaneOnly",
    "central.hcp.enabled": True,
    "central.hcp.nbAddress": "ssl:192.0.2.1:30641",
    "central.hcp.sbAddress": "ssl:192.0.2.1:30642,ssl:192.0.2.2:30642",
}


@pytest.fixture(scope="module")
def chart(tmp_path_factory):
    return Chart(tmp_path_factory.mktemp("chart"))


def test_the_two_halves_have_the_workloads_of_a_full_installation(chart):
    management, tenant = chart.render(nested(MANAGEMENT)), chart.render(nested(TENANT))
    assert management.pods.keys() == {"ovn-central"}
    assert tenant.pods.keys() == chart.render().pods.keys() - {"ovn-central"}
    assert management.warnings == tenant.warnings == []
    assert management.find("kube-ovn-tls", "Secret")["data"].keys() == {"cacert", "cert", "key", "nodes", "nodes-key"}


def test_a_tenant_cluster_needs_no_control_plane_node(chart):
    for name, pod in chart.render(nested(TENANT)).pods.items():
        assert not pod.get("affinity", {}).get("nodeAffinity"), name


@pytest.mark.parametrize(
    ("values", "northbound", "hosts", "port"),
    [
        (TENANT, "ssl:nb.example.com:6641", "fd00::10", "16642"),
        (TENANT | {"networking.ENABLE_SSL": False}, "tcp:nb.example.com:6641", "fd00::10", "6642"),
        (TENANT | {"ovnbridge.relayPort": 31000}, "ssl:nb.example.com:6641", "fd00::10", "31000"),
        (HCP_TENANT, "ssl:192.0.2.1:30641", "192.0.2.1,192.0.2.2", "30643"),
    ],
)
def test_the_controller_and_the_nodes_of_a_tenant_get_the_addresses(chart, values, northbound, hosts, port):
    rendered = chart.render(nested(values))
    assert rendered.environment("kube-ovn-controller")["OVN_NB_ADDR"] == northbound
    node = rendered.environment("ovn-controller")
    assert (node["OVN_DB_IPS"], node["OVN_DB_PORT"]) == (hosts, port)
    assert "OVN_DB_NODES" not in node


@pytest.mark.parametrize("mode", [{"OVN_CENTRAL_MODE": "single"}, {"ovn-central.hcp.enabled": True}])
def test_the_databases_of_two_tenants_and_the_clusters_own_share_no_object(chart, mode):
    def identities(rendered):
        return {(obj["kind"], obj["metadata"].get("namespace"), obj["metadata"]["name"]) for obj in rendered.objects}

    seen = identities(chart.render())
    for tenant in ("red", "blue"):
        namespace = {"ovn-central.hcp.namespace": tenant} if "ovn-central.hcp.enabled" in mode else {}
        values = MANAGEMENT | mode | namespace | {"func.SECURE_SERVING": True}
        rendered = chart.render(nested(values), "--namespace", tenant)
        assert not identities(rendered) & seen
        seen |= identities(rendered)
        workload = rendered.find("ovn-central", "Deployment", "StatefulSet")
        assert "hostNetwork" not in workload["spec"]["template"]["spec"]


def test_a_single_server_has_its_files_on_a_claim(chart):
    rendered = chart.render(nested({"OVN_CENTRAL_MODE": "single", "ovn-central.storage.storageClassName": "fast"}))
    assert rendered.find("ovn-central-data", "PersistentVolumeClaim")["spec"]["storageClassName"] == "fast"
    assert rendered.find("ovn-central", "Deployment")["spec"]["strategy"] == {"type": "Recreate"}
    assert "OVN_DB_NODES" not in rendered.environment("ovn-central")
    existing = chart.render(nested({"OVN_CENTRAL_MODE": "single", "ovn-central.storage.existingClaim": "mine"}))
    volume = {"name": "databases", "persistentVolumeClaim": {"claimName": "mine"}}
    assert volume in existing.pods["ovn-central"]["volumes"]
    assert "PersistentVolumeClaim" not in {obj["kind"] for obj in existing.objects}


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"installMode": "dataPlaneOnly"}, "needs externalOvnCentral.nbEndpoint"),
        ({"installMode": "hosted"}, "installMode=hosted is not supported"),
        ({"central.hcp.enabled": True}, "Set installMode to controlPlaneOnly"),
        (TENANT | {"externalOvnCentral.nbEndpoint": "192.0.2.1:6641"}, "does not have the form ssl:HOST:PORT"),
        (HCP_TENANT | {"central.hcp.nbAddress": "tcp:192.0.2.1:30641"}, "must begin with ssl:"),
        (HCP_TENANT | {"central.hcp.sbAddress": "ssl:a:1,ssl:b:2"}, "must have the same port"),
        ({"ovn-central.service.loadBalancerIP": "192.0.2.1"}, "without the type LoadBalancer"),
    ],
)
def test_contradicting_values_fail_with_the_remedy(chart, values, message):
    assert message in chart.render(nested(values)).error
