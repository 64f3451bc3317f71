"""The pod of a Vpc with the annotation `vpc_lb`. The guide's commands send packets through it."""

from __future__ import annotations

import pytest

from ovnbridge.compile.options import Options
from tests.support.cluster import Json, merged, pod, subnet, vpc
from tests.support.everything import attachment
from tests.support.scenarios.nodes import ready

NOTE = "ovn.kubernetes.io/vpc_lb"
ON = merged(vpc("v1", defaultSubnet="inner"), {"metadata": {"annotations": {NOTE: "on"}}})
INNER = subnet("inner", vpc="v1", cidrBlock="10.71.0.0/24")
OUTER = subnet("outer", provider="ovn-vpc-lb.kube-system", cidrBlock="192.0.2.0/24", gateway="192.0.2.1")
MADE = ("Deployment", "kube-system/vpc-v1-lb")


def test_the_deployment_replaces_that_of_kube_ovn_and_goes_with_the_annotation() -> None:
    labels = {"app": "vpc-v1-lb", NOTE: "true"}
    theirs = {"kind": "Deployment", "metadata": {"name": "vpc-v1-lb", "namespace": "kube-system", "labels": labels}}
    cluster = ready(ON, INNER, OUTER, {**theirs, "spec": {}})
    template = cluster.api.objects[MADE]["spec"]["template"]["metadata"]
    assert template["labels"] == labels
    assert template["annotations"]["k8s.v1.cni.cncf.io/networks"] == "kube-system/ovn-vpc-lb"
    assert template["annotations"]["ovn.kubernetes.io/logical_switch"] == "inner"
    cluster.api.patch("Vpc", "v1", {"metadata": {"annotations": {NOTE: "off"}}})
    cluster.run()
    assert MADE not in cluster.api.objects


@pytest.mark.parametrize(
    ("objects", "tenancy", "message"),
    [
        ([OUTER], "open", "set spec.defaultSubnet"),
        ([INNER], "open", "no valid subnet has provider ovn-vpc-lb.kube-system"),
        ([merged(INNER, {"spec": {"enableLb": False}}), OUTER], "open", "needs enableLb"),
        ([subnet("inner", vpc="v1", cidrBlock="fd71::/64"), OUTER], "open", "no IP family in common"),
        ([INNER, OUTER], "strict", "namespace kube-system may not use subnet inner"),
    ],
)
def test_the_vpc_reports_what_is_missing(objects: list[Json], tenancy: str, message: str) -> None:
    cluster = ready(ON, *objects, options=Options(tenancy=tenancy))
    assert any(message in getattr(item, "message", "") for item in cluster.state.reactor.items("Vpc", "v1"))
    assert MADE not in cluster.api.objects


def test_an_attachment_whose_name_begins_with_ovn_can_be_of_another_cni() -> None:
    client = pod("kube-system/p", "n-1")
    client["metadata"]["annotations"] = {"k8s.v1.cni.cncf.io/networks": "ovn-vpc-lb"}
    macvlan = attachment("kube-system/ovn-vpc-lb", '{"type":"macvlan","ipam":{"type":"kube-ovn"}}')
    notes = ready(OUTER, macvlan, client).get("Pod", "kube-system/p")["metadata"]["annotations"]
    assert notes["ovn-vpc-lb.kube-system.kubernetes.io/ip_address"] == "192.0.2.2"
