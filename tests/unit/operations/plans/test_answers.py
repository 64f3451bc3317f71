"""What `explain` prints first: where a pod is, or what it waits for."""

from __future__ import annotations

from ovnbridge.operations.plans.summary import answer
from tests.support.cluster import Cluster, namespace, node, pod, subnet


def test_a_pod() -> None:
    made = Cluster().apply(node("n1", "172.20.0.2"), namespace("a"))
    made.apply(pod("a/there", "n1"), pod("a/waits", "n1", ip_address="10.99.0.1"), pod("a/nowhere")).run()
    there, waits, nowhere = (answer(made.state, "Pod", f"a/{name}") for name in ("there", "waits", "nowhere"))
    assert there["address"] == made.get("IP", "there.a")["spec"]["v4IpAddress"]
    assert (there["subnet"], there["node"]) == ("ovn-default", "n1")
    assert waits["address"] == "none yet; it requests 10.99.0.1"
    assert "is not in subnet ovn-default" in waits["problems"][0]
    assert any("scheduler" in reason for reason in nowhere["problems"])


def test_a_pod_whose_default_network_is_an_attachment() -> None:
    meta = {"name": "net", "namespace": "a"}
    network = {"kind": "NetworkAttachmentDefinition", "metadata": meta, "spec": {"config": '{"type": "kube-ovn"}'}}
    attached = pod("a/p", "n1")
    attached["metadata"]["annotations"] = {"v1.multus-cni.io/default-network": "a/net"}
    made = Cluster().apply(node("n1", "172.20.0.2"), namespace("a"), network, attached)
    made.apply(subnet("s", cidrBlock="10.20.0.0/24", provider="net.a.ovn")).run()
    found = answer(made.state, "Pod", "a/p")
    assert (found["address"], found["subnet"]) == (made.get("IP", "p.a.net.a.ovn")["spec"]["v4IpAddress"], "s")
