"""Each difference of `docs/reference/differences.md` that the verdict finds in fields, beside an object without it."""

from __future__ import annotations

import inspect
from types import SimpleNamespace

import pytest

from ovnbridge.engine.diff import Delete, Insert
from ovnbridge.operations.migration import differences
from ovnbridge.operations.migration.traffic_report import report_of
from tests.boundary.neighbours import service
from tests.support.cluster import namespace, subnet, vpc
from tests.support.installations import thing


def made(kind, name, fields):
    fields = dict(fields)
    others = {key: fields.pop(key) for key in ("metadata", "status") if key in fields}
    return thing("v1", kind, name, "", spec=fields, **others)


def annotated(name, value):
    return {"metadata": {"annotations": {f"ovn.kubernetes.io/{name}": value}}}


def objects_of(*manifests):
    objects = {"Pod": [], "NetworkPolicy": []}
    for manifest in manifests:
        objects.setdefault(manifest["kind"], []).append(manifest)
    return objects


def to(*cidrs):
    return {"egressRules": [{"remoteAddress": cidr} for cidr in cidrs]}


def with_ports(direction, *ports):
    return {direction: [{}, {"ports": [{"port": port} for port in ports]}]}


VPCS = (made("Vpc", "blue", {}), made("Vpc", "cluster", {"status": {"default": True}}))


@pytest.mark.parametrize(
    ("kind", "differing", "near_misses", "words"),
    [
        *(
            ("NetworkPolicy", with_ports(side, 80, "http"), [with_ports(side, 80)], "a named port")
            for side in ("ingress", "egress")
        ),
        ("SecurityGroup", to("::/0", "10.0.0.0/8"), [to("0.0.0.0/0", "::/0"), {}], "after load balancing"),
        (
            "Subnet",
            {"enableEcmp": True, "gatewayNode": "a,b"},
            [{"enableEcmp": True}, {"gatewayNode": "a,b"}],
            "another gateway",
        ),
        ("Subnet", {"private": True}, [{}], "through a node port"),
        (
            "Subnet",
            {"enableDHCP": True, "provider": "a.b.ovn"},
            [{"enableDHCP": True, "provider": "ovn"}, {"provider": "a.b.ovn"}],
            "by DHCP",
        ),
        ("IPPool", {"namespaces": ["a"]}, [{}], "wait when it is full"),
        ("VpcNatGateway", {}, [], "is dropped"),
        ("Service", {"internalTrafficPolicy": "Local"}, [{"internalTrafficPolicy": "Cluster"}], "their own node"),
        ("Service", {"externalTrafficPolicy": "Local"}, [{"externalTrafficPolicy": "Cluster"}], "reach its node ports"),
        ("Service", {"metadata": {"labels": {"service.kubernetes.io/service-proxy-name": "x"}}}, [{}], "to the proxy"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_only_the_affected_object_is_named(kind, differing, near_misses, words):
    objects = objects_of(*VPCS, made(kind, "affected", differing), *(made(kind, "other", spec) for spec in near_misses))
    (difference,) = differences.of_objects(objects, 14)
    assert str(difference).startswith(f"{kind} affected: ")
    assert words in difference.effect
    assert bool(list(differences.of_objects(objects, 15))) == (kind != "IPPool")


def test_the_agents_own_rule_finds_the_services_that_nodes_do_not_reach():
    def in_namespace(space):
        return [namespace(space), service(f"{space}/web", len(space)), service(f"{space}/all", 1, clusterIP="None")]

    blue = [
        vpc("blue", namespaces=["team"]),
        subnet("net", vpc="blue", cidrBlock="192.168.7.0/24", namespaces=["team"]),
    ]
    objects = objects_of(*blue, *in_namespace("team"), *in_namespace("plain"))
    objects["Service"][1]["spec"].pop("clusterIPs")
    assert [(one.kind, one.objects) for one in differences.of_objects(objects)] == [("Service", ("team/web",))]


BFD = {"enableExternal": True, "enableBfd": True}
FULL = {"status": {"v4UsingIPs": 1, "v4AvailableIPs": 1, "v6UsingIPs": 1, "v6AvailableIPs": 0}}


@pytest.mark.parametrize(
    ("kind", "blocking", "near_misses"),
    [
        (
            "NetworkPolicy",
            {"policyTypes": ["Ingress"], "egress": [{}]},
            [{"policyTypes": ["Ingress"], "ingress": [{}]}],
        ),
        ("NetworkPolicy", {"policyTypes": ["Egress"], "ingress": [{}]}, [{"ingress": [{}], "egress": [{}]}]),
        ("Pod", annotated("pod_nic_type", "internal-port"), [annotated("pod_nic_type", "veth-pair")]),
        ("Vpc", BFD, [{"enableExternal": True}, {"enableBfd": True}, BFD | {"status": {"default": True}}]),
        ("IPPool", FULL | {"namespaces": ["a"]}, [FULL, {"namespaces": ["a"]}]),
        ("SwitchLBRule", {"endpoints": ["10.0.0.5"]}, [{"selector": ["app:web"]}]),
    ],
)
def test_only_the_affected_object_blocks(kind, blocking, near_misses):
    objects = objects_of(made(kind, "affected", blocking), *(made(kind, "other", spec) for spec in near_misses))
    (blocker,) = differences.blockers(objects, 14)
    assert blocker.startswith(f"{kind} affected")
    assert "other" not in blocker.split()[:3]


@pytest.mark.parametrize(
    ("gateway", "status", "is_named"),
    [
        (made("VpcEgressGateway", "g", {"vpc": "blue"}), {"vpc": "blue"}, True),
        (made("VpcEgressGateway", "g", {}), {"vpc": "cluster"}, True),
        (made("VpcEgressGateway", "g", {}), {"vpc": "blue"}, False),
        (made("VpcNatGateway", "g", {"vpc": "blue", "internalCIDRs": ["10.0.0.0/24"]}), {"natGwDp": "own"}, True),
        (made("VpcNatGateway", "g", {"vpc": "blue", "internalSubnets": ["net"]}), {"vpc": "blue"}, True),
        (made("VpcNatGateway", "g", {"vpc": "blue", "internalSubnets": ["net"]}), {"natGwDp": "g"}, False),
        (made("VpcNatGateway", "g", {"vpc": "blue"}), {"vpc": "blue"}, False),
    ],
)
def test_a_floating_ip_is_named_beside_another_gateway_of_its_vpc(gateway, status, is_named):
    rule = made("OvnFip" if "vpc" in status else "IptablesFIPRule", "fip", {"status": status})
    objects = objects_of(*VPCS, made("VpcNatGateway", "own", {"vpc": "blue"}), gateway, rule)
    named = [found.objects for found in differences.of_objects(objects) if found.kind == "floating IP"]
    assert named == [("fip",)] * is_named


def test_only_the_announced_connections_are_excused():
    objects = objects_of(
        made("SecurityGroup", "limited", to("10.0.0.0/8")),
        made("SecurityGroup", "open", to("0.0.0.0/0")),
        made("Pod", "member", annotated("security_groups", "open,limited")),
        made("Pod", "other", annotated("security_groups", "open")),
        made("Service", "local", {"internalTrafficPolicy": "Local"}),
    )
    lost, opened = "(10.96.0.2 port 80): open before, refused now", "(10.96.0.2 port 80): no answer before, open now"
    excused = [
        f"pod member to Service web {lost}",
        f"pod member to Service web {opened}",
        f"pod other to Service local {lost}",
    ]
    others = [
        f"pod other to Service web {lost}",
        f"pod member to pod web {lost}",
        f"pod other to Service local {opened}",
    ]
    report = report_of([*excused, *others], list(differences.announcements(objects)))
    assert (len(report.announced), report.lost + report.opened) == (3, others)


def test_a_policy_in_a_private_subnet_excuses_only_its_own_pods_and_services():
    def in_db(kind, name, metadata=None, **spec):
        return thing("v1", kind, name, "db", metadata=metadata, spec=spec)

    def backend(name, app, node):
        marks = {"labels": {"app": app}, "annotations": {"ovn.kubernetes.io/logical_switch": "db"}}
        return in_db("Pod", name, marks, nodeName=node)

    objects = objects_of(
        made("Subnet", "db", {"private": True}),
        made("Subnet", "empty", {"private": True, "acls": [{"match": "ip"}]}),
        *(
            backend(*words)
            for words in (("one", "one", "n1"), ("a", "two", "n1"), ("b", "two", "n2"), ("c", "free", "n1"))
        ),
        *(in_db("Service", app, selector={"app": app}) for app in ("one", "two", "free")),
        *(in_db("NetworkPolicy", app, podSelector={"matchLabels": {"app": app}}) for app in ("one", "two")),
        in_db("NetworkPolicy", "egress", podSelector={}, policyTypes=["Egress"]),
    )
    lost, opened = "open before, no answer now", "no answer before, open now"
    excused = [
        f"pod a/x to node port 1 of Service db/one on n2: {lost}",
        f"node n2 to Service db/one (10.96.0.2 port 80): {lost}",
        f"node n2 to pod db/one (10.0.0.2 port 80): {lost}",
        f"node n1 to Service db/one (10.96.0.2 port 80): {opened}",
        f"pod db/one to Service db/one (10.96.0.2 port 80): {opened}",
        f"pod db/a to Service db/two (10.96.0.3 port 80): {lost}",
        f"pod a/x to node port 2 of Service db/two on n1: {opened}",
    ]
    others = [
        f"pod a/x to Service db/one (10.96.0.2 port 80): {lost}",
        f"pod db/one to Service db/one (10.96.0.2 port 80): {lost}",
        f"node n2 to Service db/free (10.96.0.4 port 80): {lost}",
        f"node n10 to Service db/one (10.96.0.2 port 80): {opened}",
        f"pod a/x to node port 1 of Service db/one on n1: {opened}",
    ]
    report = report_of([*excused, *others], list(differences.announcements(objects)))
    assert (len(report.announced), report.lost + report.opened) == (len(excused), others)
    reasons = {line.rpartition(" now: ")[2] for line in report.announced}
    assert reasons == {one.effect for one in differences.of_objects(objects) if one.traffic}


PORT = ("Logical_Switch_Port", "web.app")
ADDRESSES = {"ovn.kubernetes.io/ip_address": "10.16.0.2", "a.b.ovn.kubernetes.io/mac_address": "02:00:00:00:00:01"}


@pytest.mark.parametrize(
    ("changes", "annotations", "is_disconnected"),
    [
        ([Delete], {}, True),
        ([Delete, Insert], {}, False),
        ([], ADDRESSES | {"ovn.kubernetes.io/routed": "false"}, False),
        *(([], {name: None}, True) for name in ADDRESSES),
    ],
)
def test_a_running_pod_must_keep_its_port_and_its_addresses(changes, annotations, is_disconnected):
    rows = [(PORT, kind(*[None] * len(inspect.signature(kind).parameters))) for kind in changes]
    write = SimpleNamespace(body={"metadata": {"annotations": annotations}})
    run = SimpleNamespace(changes=rows, writes=[(("Pod", "app/web"), write)])
    metadata = {"annotations": ADDRESSES | {"ovn.kubernetes.io/routed": "true"}}
    for phase, expected in (("Running", ["app/web"] * is_disconnected), ("Succeeded", [])):
        pods = [thing("v1", "Pod", "web", "app", metadata=metadata, status={"phase": phase})]
        assert differences.disconnected_pods(run, pods) == expected
