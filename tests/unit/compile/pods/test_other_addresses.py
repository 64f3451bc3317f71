"""A port may send from its pod's address in another subnet, unless that would evade a rule."""

import pytest

from ovnbridge.compile.options import Options
from tests.boundary.neighbours import thing
from tests.cluster.machines import attachment
from tests.support.cluster import Cluster, namespace, node
from tests.support.manifests import custom_resource, ovn

SECOND = "db.shop.ovn.kubernetes.io/"
ACL = {"direction": "from-lport", "priority": 100, "match": "tcp", "action": "drop"}
FOR_DB = thing("NetworkPolicy", "shop/db", ovn(network_policy_for="shop/db"), spec={"policyTypes": ["Egress"]})


def sources_in_db(annotations=None, objects=(), **subnet):
    def workload(name, host):
        requests = {"k8s.v1.cni.cncf.io/networks": "db", f"{SECOND}ip_address": host, **(annotations or {})}
        return thing("Pod", f"shop/{name}", requests, spec={"nodeName": "n"})

    cluster = Cluster(options=Options(port_security=True))
    cluster.apply(node("n", "192.168.0.11", chassis="c"), namespace("shop"), custom_resource("Vpc", "blue")).run()
    cluster.apply(*attachment("db", "shop", "10.77.0.0/24", **subnet), *objects).run()
    cluster.apply(workload("web", "10.77.0.5"), workload("neighbour", "10.77.0.6")).run()
    assert cluster.row("Logical_Switch_Port", "web.shop.db.shop.ovn")
    (allowed,) = cluster.row("Logical_Switch_Port", "web.shop")["port_security"]
    return [host for host in allowed.split() if host.startswith("10.77.")]


def test_a_pod_sends_from_its_own_second_address_and_not_from_a_neighbours():
    assert sources_in_db() == ["10.77.0.5"]


@pytest.mark.parametrize(
    "difference",
    [
        {"vpc": "blue"},
        {"private": True},
        {"acls": [ACL]},
        {"annotations": ovn(port_security="true")},
        {"annotations": {f"{SECOND}security_groups": "db"}, "objects": [custom_resource("SecurityGroup", "db")]},
        {"objects": [FOR_DB]},
    ],
)
def test_an_address_with_other_rules_stays_on_its_port(difference):
    assert sources_in_db(**difference) == []
