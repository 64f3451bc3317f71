"""What both kinds of gateway leave alone: the routes of their VPC, default policies, and the pods of 0.2.0."""

from __future__ import annotations

import ipaddress
import re

import pytest

from ovnbridge.compile.options import STRICT, Options
from tests.support import egress
from tests.support.admission import review, validator_of
from tests.support.cluster import merged, namespace, node, pod, settled, subnet, vpc
from tests.support.scenarios import nat_gateways as nat

PEERING = {"vpcPeerings": [{"remoteVpc": "peer", "localConnectIP": "169.254.0.1/30"}]}


def routes(*cidrs, **fields):
    return {
        "staticRoutes": [
            {"cidr": cidr, "nextHopIP": "fd01::9" if ":" in cidr else "10.0.1.9", **fields} for cidr in cidrs
        ]
    }


def with_egress_gateway(*objects, **vpc_spec):
    networks = (
        node("n0", "192.168.0.1"),
        namespace("app"),
        vpc("v1", namespaces=["app"], **vpc_spec),
        subnet("inner", vpc="v1", cidrBlock="10.0.1.0/24,fd01::/64", namespaces=["app"]),
        *egress.NETWORKS,
    )
    cluster = settled(*networks, egress.gateway(), *objects, options=Options(image="ovnbridge:1"))
    return egress.run_pods(cluster, 1), "app/out-1-0"


def with_nat_gateway(*objects, **vpc_spec):
    cluster = nat.created(vpc("v", **vpc_spec), nat.gateway(internalSubnets=["lan"]), *objects)
    return nat.start_pod(cluster), nat.POD[1]


either = pytest.mark.parametrize("scene", [with_egress_gateway, with_nat_gateway])


def takes(cluster, destination):
    """Return whether a gateway's policy matches a destination."""
    host = ipaddress.ip_address(destination)
    for row in cluster.database.content["Logical_Router_Policy"].values():
        if 29090 <= row["priority"] <= 29200 and f"ip{host.version}.src" in row["match"]:
            listed = re.search(r"\.dst == \{(.*)\}", row["match"])
            if listed is None or any(host in ipaddress.ip_network(cidr) for cidr in listed[1].split(", ")):
                return True
    return False


@either
@pytest.mark.parametrize(
    ("spec", "left", "taken"),
    [
        (routes("0.0.0.0/0", "::/0"), [], ["10.2.0.1", "2001:db8::1"]),
        (routes("10.2.0.0/24"), ["10.2.0.0", "10.2.0.255"], ["10.1.255.255", "10.2.1.0", "0.0.0.0", "255.255.255.255"]),
        (routes("10.0.0.0/8", "10.2.0.0/24", "11.0.0.1"), ["10.255.0.0", "11.0.0.1"], ["11.0.0.0", "11.0.0.2"]),
        (routes("fd02::/64"), ["fd02::1"], ["fd02:0:0:1::", "2001:db8::1", "10.2.0.1"]),
        (routes("0.0.0.0/1", "128.0.0.0/1"), ["10.2.0.1", "203.0.113.1"], ["2001:db8::1"]),
        (routes("10.2.0.0/24", policy="policySrc"), [], ["10.2.0.1"]),
        (PEERING, ["169.254.0.2"], ["169.254.0.4"]),
    ],
)
def test_a_gateway_takes_only_what_a_default_route_would(scene, spec, left, taken):
    cluster, _ = scene(vpc("peer"), **spec)
    assert [host for host in (*left, *taken) if takes(cluster, host)] == taken


def isolated_ports(cluster):
    ports = cluster.database.content["Logical_Switch_Port"]
    groups = (row for row in cluster.database.content["Port_Group"].values() if "selects" in row["external_ids"])
    return {ports[uuid]["name"] for row in groups for uuid in row["ports"]}


@either
@pytest.mark.parametrize(
    ("selector", "selects_gateway"),
    [
        ({}, False),
        ({"matchExpressions": [{"key": "app", "operator": "NotIn", "values": ["web"]}]}, False),
        ({"matchExpressions": [{"key": "app", "operator": "Exists"}]}, True),
    ],
    ids=["all", "all but some", "by label"],
)
def test_a_network_policy_selects_a_gateways_pod_only_by_a_label(scene, selector, selects_gateway):
    cluster, key = scene()
    space, name = key.split("/")
    metadata = cluster.get("Pod", key)["metadata"]
    marks = {"ovn.kubernetes.io/vpc_nat_gw": "g"}
    lookalike = merged(
        pod(f"{space}/lookalike", "n0"), {"metadata": {"labels": metadata["labels"], "annotations": marks}}
    )
    spec = {"podSelector": selector, "policyTypes": ["Ingress", "Egress"]}
    cluster.apply(lookalike, {"kind": "NetworkPolicy", "metadata": {"name": "deny", "namespace": space}, "spec": spec})
    cluster.run()
    assert f"lookalike.{space}" in isolated_ports(cluster)
    assert (f"{name}.{space}" in isolated_ports(cluster)) == selects_gateway


def hashes(cluster, kind, key):
    annotations = cluster.get(kind, key)["metadata"]["annotations"]
    return annotations["ovn.kubernetes.io/generate-hash"], annotations["ovnbridge.io/layout-hash"]


def test_the_workloads_have_the_hashes_that_0_2_0_gave_them():
    """Another hash would replace the pods at an upgrade, and end their connections."""
    cluster, _ = with_egress_gateway()
    released = {"ovn.kubernetes.io/generate-hash": "6231cc1f10273e70", "ovnbridge.io/layout-hash": "021de90fbf0c5f58"}
    cluster.api.patch("Deployment", egress.KEY, {"metadata": {"annotations": released}})
    cluster.run()
    assert hashes(cluster, "Deployment", egress.KEY) == tuple(released.values())
    assert hashes(nat.created(nat.gateway(replicas=1)), *nat.SET) == ("301dba20f7c1001d", "640e2bf4e21b5edc")
    assert hashes(nat.created(nat.gateway(replicas=2)), *nat.SET) == ("2c962a09101bf458", "7de8df8c02f0cf5f")


def test_a_new_egress_gateway_gets_the_cpu_of_a_nat_gateway_and_time_for_its_probe():
    def container(cluster, kind, key):
        return cluster.get(kind, key)["spec"]["template"]["spec"]["containers"][0]

    of_egress = container(with_egress_gateway()[0], "Deployment", egress.KEY)
    of_nat = container(nat.created(nat.gateway(replicas=2)), *nat.SET)
    assert of_egress["resources"]["requests"]["cpu"] == of_nat["resources"]["requests"]["cpu"]
    assert of_egress["readinessProbe"]["timeoutSeconds"] >= 10


@pytest.mark.parametrize(("name", "allowed"), [("vpc-nat-gw-g", True), ("another", False)])
def test_the_webhook_admits_a_nat_gateways_stateful_set_in_a_tenants_namespace(name, allowed):
    cluster = nat.created(namespace("tenant"), nat.gateway(namespace="tenant"))
    stateful_set = merged(cluster.get("StatefulSet", "tenant/vpc-nat-gw-g"), {"metadata": {"name": name}})
    validator = validator_of(*nat.NETWORKS, namespace("tenant"), cluster.get("VpcNatGateway", "g"))
    validator.world.put("Options", "", Options(tenancy=STRICT))
    assert review(validator, "CREATE", stateful_set)["allowed"] == allowed
