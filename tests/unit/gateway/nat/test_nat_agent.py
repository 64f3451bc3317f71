"""The node agent's reconciler of NAT gateway pods, between the controller's objects and a stand-in for the kernel."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest

from ovnbridge.gateway.nat import agent
from ovnbridge.gateway.nat.watch import KINDS
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.nat_gateway import GATEWAY, REPORTS, Report, Translation, decode, fingerprint
from ovnbridge.model.resource import IPTABLES_DNAT_RULE
from ovnbridge.node.cluster import ClusterView
from tests.support.scenarios.nat_gateways import POD, created, dnat, eip, gateway, problem, start_pod
from tests.support.waiting import until

WEB = Translation("dnat", "198.51.100.7", "10.0.1.5", "tcp", 80, 8080)


class Node:
    """The agent of n-1. `sync` gives it the controller's objects, and `error` is what the kernel raises."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.view = ClusterView("n-1")
        self.objects = None
        self.applied = None
        self.error = None
        ports = SimpleNamespace(of=lambda pod: {"eth0": SimpleNamespace(ids={"iface-id": "p", "pod_netns": "/ns"})})
        self.gateways = agent.NatGateways(cluster=self.view, ports=ports, kernel=self, reporter=self, watch=self.watch)

    async def watch(self, objects):
        self.objects = objects
        self.sync()
        await asyncio.Event().wait()

    async def run(self, work, wanted, outer):
        if self.error:
            raise self.error
        self.applied = wanted

    async def annotate_node(self, annotations):
        self.cluster.api.patch("Node", "n-1", {"metadata": {"annotations": annotations}})
        self.sync()
        return True

    def sync(self):
        self.cluster.run()
        for kind in self.view.features.kinds:
            self.view.replace(kind.resource, self._stored(kind.resource, kind.type))
        if self.objects is not None:
            for resource, decoder in KINDS.items():
                self.objects.replace(resource, self._stored(resource, decoder))

    def _stored(self, resource, decoder):
        stored = self.cluster.api.objects.items()
        return {key: convert(obj, decoder) for (kind, key), obj in stored if kind == resource.kind}

    @property
    def report(self):
        text = self.cluster.get("Node", "n-1")["metadata"]["annotations"].get(REPORTS, "")
        return (decode(text, dict[str, Report]) or {}).get("g")


@pytest.fixture
async def node(monkeypatch):
    monkeypatch.setattr(agent, "_RETRY_SECONDS", 0.01)
    node = Node(start_pod(created(gateway(), eip(v4ip="198.51.100.7"))))
    node.sync()
    task = asyncio.create_task(node.gateways.run())
    await until(lambda: not problem(node.cluster, "IptablesEIP", "e"), timeout=5)
    yield node
    task.cancel()


async def test_a_report_lists_a_rule_until_it_is_ready(node):
    reports = []
    annotate = node.annotate_node

    async def record(annotations):
        reports.append(decode(annotations[REPORTS], dict[str, Report])["g"])
        return await annotate(annotations)

    await until(lambda: node.report.applied == (), timeout=5)
    node.annotate_node = record
    node.cluster.apply(dnat())
    node.sync()
    await until(lambda: len(reports) == 2, timeout=5)
    assert [report.applied for report in reports] == [(fingerprint(WEB),), ()]
    assert (node.applied.translations, problem(node.cluster, "IptablesDnatRule", "d")) == ((WEB,), "")


async def test_a_report_lists_an_eip_only_while_it_is_off_the_pod(node):
    node.cluster.delete("IptablesEIP", "e")
    node.sync()
    await until(lambda: "198.51.100.7" in node.report.released, timeout=5)
    assert node.applied.bindings == ()
    node.cluster.apply(eip(v4ip="198.51.100.7"))
    node.sync()
    await until(lambda: not problem(node.cluster, "IptablesEIP", "e"), timeout=5)
    assert "198.51.100.7" not in node.report.released


async def test_a_failure_is_reported_and_repeated_until_it_ends(node):
    node.error = OSError("no space")
    node.sync()
    await until(lambda: "no space" in problem(node.cluster, "IptablesEIP", "e"), timeout=5)
    await asyncio.sleep(0.05)
    node.error = None
    await until(lambda: not problem(node.cluster, "IptablesEIP", "e"), timeout=5)


async def test_a_pod_that_only_has_the_name_of_the_gateways_pod_is_left_alone(node):
    node.cluster.api.patch(*POD, {"metadata": {"ownerReferences": []}})
    node.sync()
    await until(lambda: node.report is None, timeout=5)


async def test_a_pod_is_left_alone_until_the_controller_has_read_what_kube_ovn_applied(node):
    taken_over = {**dnat(), "status": {"ready": True}}
    taken_over["metadata"]["labels"] = {GATEWAY: "g"}
    node.objects.apply(IPTABLES_DNAT_RULE, "d", convert(taken_over, KINDS[IPTABLES_DNAT_RULE]))
    assert node.objects.wanted("g", node.applied.plan) is None


async def test_the_agent_closes_a_new_gateway_pod_and_no_other(node):
    calls = []

    async def run(work, *arguments):
        calls.append(work.__name__)

    node.run = run
    await node.gateways.connected("default/other")
    await node.gateways.connected(POD[1])
    assert calls == ["close"]
