"""A rollback blocks on what Kube-OVN would lose, closes what it accepts, and the next migration takes it up again."""

from __future__ import annotations

import subprocess

import pytest

from ovnbridge.model.resource import CUSTOM_RESOURCE_DEFINITION
from ovnbridge.operations.installation import parts
from ovnbridge.operations.installation.cluster import annotations_of
from tests.support import kube_ovn, ovsdb
from tests.support.chart import needs_helm
from tests.support.manifests import custom_resource
from tests.support.scenarios.tenant_networks import network, network_class

pytestmark = [pytest.mark.features, needs_helm]
WIDE = {"ipVersion": "ipv4", "protocol": "all", "priority": 2, "policy": "allow", "remoteType": "address"}
WIDE |= {"remoteAddress": "10.16.0.0/16"}
PORTS = [{"name": "http", "port": 80, "targetPort": 80, "protocol": "TCP"}]
GROUP = custom_resource("SecurityGroup", "narrow", ingressRules=[WIDE | {"localAddress": "10.16.0.99"}])
RULE = custom_resource(
    "RouterLBRule", "door", ovnEip="front", vpc="blue", namespace="blue", selector=["a:b"], ports=PORTS
)
BLUE = custom_resource("Vpc", "blue")


def reaches(simulation, source, destination):
    """Return whether blue's router has no policy that drops a packet."""
    ovsdb.nbctl(simulation.nb, "--wait=sb", "sync")
    ports = simulation.rows()["Logical_Router_Port"].values()
    mac = next(port["mac"] for port in ports if port["name"] == "blue-blue-net")
    packet = f"eth.dst == {mac} && ip4.src == {source} && ip4.dst == {destination} && ip.ttl == 9"
    flow = f'inport == "blue-blue-net" && {packet}'
    words = ["ovn-trace", f"--db={simulation.sb.remote}", "blue", flow]
    return "priority 32767" not in subprocess.run(words, check=True, capture_output=True, text=True).stdout


async def test_what_1_13_would_lose_blocks_is_closed_and_returns(simulation):
    await simulation.install(kube_ovn.described_objects("1.13.15"), version="1.13")
    assert simulation.schema()["version"] == "7.3.0"
    await simulation.succeeds("start")
    await simulation.create(GROUP, RULE, network_class(), network("app/main"))
    isolated = {"metadata": {"annotations": {"ovnbridge.io/isolation": "true"}}, "spec": {"defaultSubnet": "blue-net"}}
    await simulation.cluster.patch(BLUE, isolated)
    specs = [(await simulation.cluster.current(one))["spec"] for one in (GROUP, BLUE)]
    assert reaches(simulation, "10.41.0.10", "10.42.0.10")

    status, output = await simulation.migrate("rollback", "--accept=kinds")
    assert (status, (await parts.find(simulation.cluster)).is_ovnbridge) == (2, True)
    named = {blocker.partition(":")[0] for blocker in simulation.document["blockers"]}
    assert named == {"SecurityGroup narrow", "TenantNetwork app/main", "Vpc blue"}
    assert "rollback --accept=tenants,kinds,fields,annotations" in output
    verdict = await simulation.succeeds("rollback", "--accept=all", "--dry-run")
    assert "RouterLBRule door" in verdict.partition("Cuts traffic:")[2].partition("\n\n")[0]

    rules = await simulation.cluster.find(CUSTOM_RESOURCE_DEFINITION, "router-lb-rules.kubeovn.io")
    await simulation.cluster.patch(rules, {"metadata": {"annotations": {parts.RELEASE_NAME: "ovnbridge"}}})
    await simulation.succeeds("rollback", "--accept=all")
    group, blue = [(await simulation.cluster.current(one))["spec"] for one in (GROUP, BLUE)]
    assert (group["ingressRules"], "defaultSubnet" in blue) == ([], False)
    assert reaches(simulation, "10.41.0.10", "10.41.0.11")
    assert not reaches(simulation, "10.41.0.10", "10.42.0.10")
    assert parts.RELEASE_NAME not in annotations_of(await simulation.cluster.current(rules))

    verdict = await simulation.succeeds("check")
    assert "installed by plain manifests." in verdict
    assert "SecurityGroup narrow gets back what the rollback has changed: ingressRules" in verdict
    await simulation.succeeds("start")
    restored = [await simulation.cluster.current(one) for one in (GROUP, BLUE)]
    assert [one["spec"] for one in restored] == specs
    assert not any("ovnbridge.io/before-rollback" in annotations_of(one) for one in restored)
    _, verdict = await simulation.migrate("rollback", "--dry-run")
    assert "RouterLBRule door: Kube-OVN lacks this kind" in verdict, "a CRD that had stayed is not Kube-OVN's"


@pytest.mark.parametrize("action", ["start", "rollback"])
async def test_no_success_is_reported_until_new_pods_work(running, action):
    if action == "rollback":
        await running.succeeds("start")
    running.failing_tests = ["a new pod of namespace app starts in Subnet ovn-default: it has got Subnet tenant"]
    status, output = await running.migrate(action)
    assert (status, running.document["finished"], "runs on all nodes" in output) == (2, False, False)
    assert f"FAILED: {running.failing_tests[0]}" in output
    assert "runs on all nodes" in await running.succeeds(action, "--no-verify")


async def test_the_marks_for_waiting_nodes_last_as_long_as_they_must(running):
    def marks():
        waits = "nodes-wait" in ovsdb.nbctl(running.nb, "get", "NB_Global", ".", "external_ids")
        return waits, "gateway-order" in ovsdb.nbctl(
            running.nb, "get", "Logical_Router_Port", "blue-external", "external_ids"
        )

    for words, wanted in (
        (("start", "--stop-after=node1"), (True, True)),
        (("rollback",), (False, False)),
        (("start",), (False, True)),
    ):
        await running.succeeds(*words)
        assert marks() == wanted


async def test_a_port_whose_node_is_no_gateway_any_more_blocks(running):
    active = ovsdb.nbctl(running.nb, "lrp-get-gateway-chassis", "blue-external").split()[0]
    for node in kube_ovn.recorded_objects("Node"):
        if annotations_of(node)["ovn.kubernetes.io/chassis"] in active:
            await running.cluster.patch(node, {"metadata": {"labels": {"ovn.kubernetes.io/external-gw": None}}})
    status, output = await running.migrate("check")
    assert (status, "Vpc blue: its port blue-external would move from" in output) == (2, True)


async def test_an_invalid_object_blocks_and_a_warning_does_not(running):
    assert "Correct that first" not in await running.succeeds("check")
    route = {"priority": 5, "action": "drop", "match": "ip4.src =="}
    await running.cluster.patch(BLUE, {"spec": {"policyRoutes": [route]}})
    status, _ = await running.migrate("check")
    (blocker,) = running.document["blockers"]
    assert (status, blocker.startswith("Vpc blue: "), blocker.endswith("Correct that first.")) == (2, True, True)
