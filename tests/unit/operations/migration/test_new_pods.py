"""Where a migration starts new pods, what they must reach, and which failures count."""

from __future__ import annotations

from unittest.mock import AsyncMock

import pytest
from migrations import core

from ovnbridge.kube.execute import CommandFailed
from ovnbridge.operations.migration import new_pods, proof
from ovnbridge.operations.verify import report
from ovnbridge.operations.verify.checks import Peer
from tests.support.installations import OVNBRIDGE, READY, pod, thing


def made(kind, name, status=None, **spec):
    return thing("v1", kind, name, "", spec=spec, status=status or {})


def running(namespace, subnet, node="n1", status=READY):
    marks = {"annotations": {"ovn.kubernetes.io/logical_switch": subnet}}
    return thing("v1", "Pod", "p", namespace, metadata=marks, spec={"nodeName": node}, status=status)


def test_one_namespace_stands_for_its_subnets_if_a_new_pod_can_start_there():
    pooled = thing("v1", "Namespace", "pooled", "", metadata={"annotations": {"ovn.kubernetes.io/ip_pool": "x"}})
    counts = {"a": 2, "b": 9, "c": 9, "full": 1}
    objects = {
        "Namespace": [pooled, thing("v1", "Namespace", "first", "")],
        "Subnet": [made("Subnet", name, {"v4usingIPs": 1, "v4availableIPs": free}) for name, free in counts.items()],
        "Pod": [
            *(running(space, "a", node) for space in ("first", "second") for node in ("n2", "n1")),
            running("starting", "b", status={}),
            running("elsewhere", "a"),
            running("pooled", "c"),
            running("crowded", "full"),
        ],
    }
    subnets = {"first": "a", "second": "a", "starting": "b", "elsewhere": "b", "pooled": "c", "crowded": "full"}
    assert new_pods.places(objects, {space: [name] for space, name in subnets.items()}) == {"first": ["n1", "n2"]}


@pytest.mark.parametrize(
    ("client", "server", "more", "wanted"),
    [
        ("main", "main", {}, True),
        ("main", "second", {}, True),
        ("main", "private", {}, None),
        ("private", "private", {}, True),
        ("filtered", "filtered", {}, None),
        ("main", "second", {"NetworkPolicy": [thing("v1", "NetworkPolicy", "x", "second")]}, None),
        ("main", "main", {"NetworkPolicy": [thing("v1", "NetworkPolicy", "x", "second")]}, True),
        ("main", "main", {"AdminNetworkPolicy": [{}]}, None),
        ("main", "alone", {}, False),
        ("alone", "peered", {}, False),
        *((name, "main", {}, None) for name in ("peered", "external", "routed", "underlay", "filtered")),
        ("main", "filtered", {}, None),
        ("ruled", "ruled too", {}, None),
        ("unknown", "main", {}, None),
        ("second", "main", {"NetworkPolicy": [thing("v1", "NetworkPolicy", "x", "second")]}, None),
        ("main", "unknown", {}, None),
    ],
)
def test_only_a_connection_that_the_objects_decide_is_tested(client, server, more, wanted):
    specs = {
        "main": {"vpc": "cluster"},
        "second": {"vpc": "cluster"},
        "private": {"vpc": "cluster", "private": True},
        "filtered": {"vpc": "cluster", "acls": [{}]},
        "alone": {"vpc": "alone"},
        "underlay": {"vpc": "cluster", "vlan": "v"},
        "ruled too": {"vpc": "ruled"},
    }
    vpcs = [made("Vpc", "cluster", {"default": True}), made("Vpc", "alone"), made("Vpc", "peered", vpcPeerings=[{}])]
    vpcs += [made("Vpc", "external", enableExternal=True), made("Vpc", "routed", staticRoutes=[{}])]
    vpcs.append(made("Vpc", "ruled", policyRoutes=[{}]))
    specs |= {name: {"vpc": name} for name in ("peered", "external", "routed", "ruled")}
    objects = {"Subnet": [made("Subnet", name, **spec) for name, spec in specs.items()], "Vpc": vpcs, **more}
    assert new_pods.must_open(objects, running(client, client), running(server, server)) is wanted


@pytest.mark.parametrize(
    ("started", "result", "detail"),
    [
        (running("shop", "second"), "passed", ""),
        (running("shop", "tenants"), "failed", "it has got Subnet tenants"),
        (running("shop", "", status={}), "failed", "pod p on n1 is Pending and not Ready"),
    ],
)
def test_a_new_pod_needs_a_subnet_that_its_namespace_had(started, result, detail):
    test = new_pods._test_of_start(Peer(started, made("Node", "n1")), ["first", "second"])
    assert (test.result, test.detail) == (result, detail)


async def test_only_the_test_that_failed_under_kube_ovn_is_excused(cluster, monkeypatch):
    def failed(node, host):
        return report.Test("pods", f"node {node} reaches the pod (TCP {host}:8100)", "failed", "no answer")

    await cluster.store(pod("probe", metadata={"labels": {"app": "ovnbridge-migration"}}))
    agent = core(OVNBRIDGE)[2]
    passed = report.Test("pods", "it works", "passed")
    runs = [[failed("n1", "10.0.0.2")], [passed, failed("n1", "10.0.0.7"), failed("n2", "10.0.0.7")]]
    monkeypatch.setattr(proof, "_verify", AsyncMock(side_effect=runs))
    monkeypatch.setattr(
        new_pods, "tests", AsyncMock(return_value=[report.Test("start", "a pod starts", "failed", "x")])
    )
    excused = await proof.baseline(cluster, agent)
    assert await proof.failures(cluster, agent, excused, {}) == [
        "a pod starts: x",
        "node n2 reaches the pod (TCP 10.0.0.7:8100): no answer",
    ]
    monkeypatch.setattr(cluster, "run", AsyncMock(side_effect=CommandFailed("ModuleNotFoundError: answers")))
    assert "older than 0.6.0" in (await proof.failures(cluster, agent, excused, {}))[0]
