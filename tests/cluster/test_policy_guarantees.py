"""What docs/reference/policies.md guarantees between pods and nodes, with packets. Each test starts without any ACL."""

from __future__ import annotations

import json

import pytest
import pytest_asyncio
from cluster_harness import settle

from tests.support import manifests
from tests.support.labs import chart_lab
from tests.support.waiting import until
from tests.support.web_server import WEB_SERVER

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.features]

NODE1, NODE2, EXTERNAL, SECONDARY = "172.30.0.101", "172.30.0.102", "198.51.100.31", "198.51.100.32"
SERVER = {
    "command": WEB_SERVER,
    "readinessProbe": {"httpGet": {"path": "/", "port": 8080}, "periodSeconds": 1},
}


def server(name, node, namespace="default", **notes):
    more = {"namespace": namespace, "labels": {"app": name}, "container": SERVER, "terminationGracePeriodSeconds": 0}
    return manifests.pod(name, node, manifests.ovn(**notes), **more)


def resource(api, kind, name, namespace="", **spec):
    meta = {"name": name, **({"namespace": namespace} if namespace else {})}
    return {"apiVersion": api, "kind": kind, "metadata": meta, "spec": spec}


def service(name, cluster_ip, namespace="default", **port):
    spec = {"clusterIP": cluster_ip, "selector": {"app": name}, "ports": [{"port": 80, "targetPort": 8080, **port}]}
    return resource("v1", "Service", name, namespace, **spec, **({"type": "NodePort"} if port else {}))


def isolation(**rules):
    spec = {"podSelector": {"matchLabels": {"app": "web"}}, "policyTypes": ["Ingress", "Egress"], **rules}
    return resource("networking.k8s.io/v1", "NetworkPolicy", "web", "default", **spec)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab():
    async with chart_lab(nodes=2) as lab:
        pods = (server("web", "node1", ip_address="10.16.7.7"), server("near", "node1"), server("far", "node2"))
        await manifests.apply(lab, *pods, service("web", "10.96.0.74", nodePort=30074))
        await lab.wait_pods("default")
        yield lab


@pytest_asyncio.fixture(autouse=True, loop_scope="module")
async def no_acls(lab):
    yield
    await lab.kubectl("delete", "networkpolicy,security-groups", "--all")

    async def none():
        return not (await lab.nbctl("list", "ACL")).strip()

    await until(none, "no ACL is left")


async def answers(lab, source, target, *options):
    """Whether a pod (`namespace/name`), a node or the outside host gets an HTTP answer."""
    command = ("curl", "-sm1", "-o/dev/null", "-w%{http_code}", *options, target)
    if "/" in source:
        namespace, name = source.split("/")
        return (await lab.exec(name, *command, namespace=namespace, check=False)).stdout == "200"
    return (await lab.node_exec(source, *command, check=False)).stdout == "200"


async def reaches(lab, source, target, *options):
    await until(lambda: answers(lab, source, target, *options), f"{source} reaches {target}")


async def is_blocked(lab, source, target):
    await settle(lab)
    assert not await answers(lab, source, target), f"{source} reaches {target}"


async def test_a_private_subnet_admits_probes_and_hairpin_without_any_policy(lab):
    space = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "closed"}}
    spec = {"cidrBlock": "192.0.2.128/26", "private": True, "namespaces": ["closed"]}
    await manifests.apply(lab, space, resource("kubeovn.io/v1", "Subnet", "closed", **spec))
    await lab.kubectl("wait", "--for=condition=Ready", "subnet/closed")
    probed = server("probed", "node1", "closed", ip_address="192.0.2.140")
    await manifests.apply(lab, probed, service("probed", "10.96.0.72", "closed"))
    await lab.wait_pods("closed")
    await reaches(lab, "closed/probed", "10.96.0.72")
    assert not await answers(lab, "default/near", "192.0.2.140:8080")
    await lab.kubectl("delete", "pod,service", "-n", "closed", "probed")
    await lab.kubectl("delete", "subnet", "closed")


async def test_a_member_of_a_security_group_reaches_its_node(lab):
    group = resource("kubeovn.io/v1", "SecurityGroup", "closed")
    group["metadata"]["annotations"] = {"ovnbridge.io/namespaces": "default"}
    await manifests.apply(lab, group, server("member", "node2", security_groups="closed", port_security="true"))
    await lab.wait_pods("default")
    node = json.loads(await lab.kubectl("get", "node", "node2", "-o", "json"))
    for own in (NODE2, node["metadata"]["annotations"]["ovn.kubernetes.io/ip_address"]):
        await lab.exec("member", "ping", "-c1", "-w5", own)
    assert (await lab.exec("member", "ping", "-c1", "-w1", NODE1, check=False)).returncode
    await lab.kubectl("delete", "pod", "member")


async def test_a_policy_applies_to_a_node_port_on_the_node_of_the_backend(lab):
    clients = ("outside", "default/far", "default/near")
    for client in clients:
        await reaches(lab, client, f"{NODE1}:30074")
    await manifests.apply(lab, isolation(egress=[{}]))
    await is_blocked(lab, "default/far", "10.96.0.74")
    for client in clients:
        assert not await answers(lab, client, f"{NODE1}:30074"), client
    assert not await answers(lab, "default/far", f"{NODE2}:30074")
    for target in ("10.16.7.7:8080", "10.96.0.74", f"{NODE1}:30074"):
        assert await answers(lab, "node1", target), "the node's own connections are exempt"
    assert await answers(lab, "node1", "10.16.7.7:8080", "--interface", "ovn0")
    assert await answers(lab, "default/web", f"{NODE1}:30074"), "a pod reaches itself"
    await manifests.apply(lab, isolation(ingress=[{"from": [{"ipBlock": {"cidr": "100.64.0.0/16"}}]}]))
    for node in (NODE1, NODE2):
        await reaches(lab, "outside", f"{node}:30074")


async def test_a_node_is_all_of_its_addresses(lab):
    addresses = [("InternalIP", NODE1), ("InternalIP", SECONDARY), ("ExternalIP", EXTERNAL)]
    for _, address in addresses[1:]:
        await lab.node_exec("node1", "ip", "address", "add", f"{address}/32", "dev", "lo")
    status = {"status": {"addresses": [{"type": kind, "address": address} for kind, address in addresses]}}
    await lab.kubectl("patch", "node", "node1", "--subresource=status", "--type=merge", "-p", json.dumps(status))
    await manifests.apply(lab, isolation())
    await is_blocked(lab, "default/far", "10.16.7.7:8080")
    for _, address in addresses:
        await reaches(lab, "node1", "10.16.7.7:8080", "--interface", address)
        await lab.exec("web", "ping", "-c1", "-w5", address)
    # The physical network has no route to the secondary address: OVN routes it to its node.
    await lab.exec("far", "ping", "-c1", "-w5", SECONDARY)
