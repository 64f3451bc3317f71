"""What ovn-northd makes of NAT rows, and how `trace` and `explain` describe it."""

from __future__ import annotations

import functools

import pytest

from ovnbridge.operations.plans.explain import explain_object
from ovnbridge.operations.tracing import command, ovn_trace
from ovnbridge.ovsdb.transport import TlsFiles
from tests.support.cluster import pod, subnet, underlay, vpc
from tests.support.scenarios.nat import TENANT, config, custom, dnat, eip, fip, snat
from tests.support.scenarios.policies import policy
from tests.support.trace import cluster_of, needs_ovn, northd

pytestmark = needs_ovn
OUTSIDE = "198.51.100.1"


@pytest.fixture(scope="module")
def world():
    with northd() as ovn:
        cluster = cluster_of(
            ovn,
            *TENANT,
            *underlay("w", 20, "net2"),
            subnet("far", vlan="w", cidrBlock="172.17.0.0/24"),
            vpc("two", enableExternal=True, extraExternalSubnets=["external", "far"]),
            subnet("two-net", vpc="two", cidrBlock="10.80.0.0/24"),
            *(pod(f"app/{name}", "n-1", logical_switch="two-net") for name in ("near", "far")),
            *(eip(name, number) for name, number in (("all", 20), ("web", 21), ("ports", 22), ("two", 23))),
            custom("OvnEip", "far", externalSubnet="far", v4Ip="172.17.0.24"),
            snat("all", "all"),
            fip("web", "web"),
            dnat("db", "ports"),
            snat("two", "two", vpcSubnet="two-net"),
            fip("far", "far", "far.app"),
            config(),
            pod("app/own", "n-1", snat="172.16.0.100"),
            pod("app/plain", "n-2"),
        )
        ovn.sync()
        yield cluster.state, functools.partial(ovn_trace.run, [ovn.southbound_remote], TlsFiles("", "", ""))


@pytest.mark.parametrize(
    ("line", "words"),
    [
        (f"app/db {OUTSIDE}", ["to the physical network", "SNAT by OvnSnatRule all: the source becomes 172.16.0.20"]),
        (f"app/web {OUTSIDE}", ["SNAT by OvnFip web: the source becomes 172.16.0.21"]),
        (f"app/own {OUTSIDE}", ["SNAT by Pod app/own: the source becomes 172.16.0.100"]),
        ("app/own app/plain", ["to pod app/plain"]),
        ("node//n-1 172.16.0.21 tcp 80", ["to pod app/web", "DNAT by OvnFip web: the destination becomes 10.70.0.10"]),
        (
            "node//n-1 172.16.0.22 tcp 8080",
            ["to pod app/db", "DNAT by OvnDnatRule db: the destination becomes 10.70.0.11:80"],
        ),
        ("app/db 172.16.0.21 tcp 80", ["to pod app/web", "DNAT by OvnFip web"]),
        ("app/web 172.16.0.22 tcp 8080", ["to pod app/db", "DNAT by OvnDnatRule db"]),
        (f"app/near {OUTSIDE}", ["subnet external", "the source becomes 172.16.0.23"]),
        (f"app/far {OUTSIDE}", ["subnet far", "the source becomes 172.17.0.24"]),
        ("app/far 172.16.0.77", ["subnet external", "the source becomes 172.16.0.23"]),
    ],
)
def test_trace_names_each_translation(world, line, words):
    source, target, *rest = line.split()
    result = command.trace(world[0], command.parse(source, target, rest), world[1])
    text = "\n".join(result.lines(result.value))
    assert text.startswith("DELIVERED"), text
    assert [part for part in words if part not in text] == [], text


def test_a_policy_does_not_stop_a_pod_that_reaches_itself_through_an_eip():
    closed = policy("closed", "app", {"podSelector": {}, "policyTypes": ["Ingress"]})
    with northd() as ovn:
        cluster = cluster_of(ovn, *TENANT, eip("ports", 22), dnat("db", "ports"), closed)
        ovn.sync()
        run = functools.partial(ovn_trace.run, [ovn.southbound_remote], TlsFiles("", "", ""))
        results = [
            command.trace(cluster.state, command.parse(sender, "172.16.0.22", ["tcp", "8080"]), run)
            for sender in ("app/db", "app/web")
        ]
    assert [next(iter(result.lines(result.value))).split()[0].rstrip(":") for result in results] == [
        "DELIVERED",
        "DROPPED",
    ]


def test_explain_lists_the_translations_of_a_pod_and_of_an_eip(world):
    forwarded = "DNAT tcp 172.16.0.22:8080 -> 10.70.0.11:80 by OvnDnatRule db"
    shared = "SNAT 10.70.0.0/24 -> 172.16.0.20 by OvnSnatRule all"
    assert explain_object(world[0], "Pod", "app/db")["translations"] == [forwarded, shared]
    assert explain_object(world[0], "OvnEip", "ports")["translations"] == [forwarded]
    assert "translations" not in explain_object(world[0], "Pod", "app/plain")
