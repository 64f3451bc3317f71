"""How a reader polls the agents, and names their records. The expected values are those of the guide."""

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta

import msgspec
import pytest

from ovnbridge.compile.options import Options
from ovnbridge.compile.policies.flow_records import FlowOptions
from ovnbridge.engine.world import World
from ovnbridge.features import FEATURES
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.crd.ovn_nat import OvnEip, OvnFip
from ovnbridge.model.flows.flow import Endpoint
from ovnbridge.model.flows.sampling import SAMPLING, Sampling, rule_number
from ovnbridge.model.flows.wire import Answer, Holder, Record
from ovnbridge.operations.flows import polling
from ovnbridge.operations.flows.addresses import Addresses
from ovnbridge.operations.flows.agents import Agent, NoAnswer
from ovnbridge.operations.flows.coverage import covered, statements
from ovnbridge.operations.flows.flow import FlowFilter, Gap, NodeRecords
from ovnbridge.operations.flows.polling import ClusterFlows, Scope
from ovnbridge.operations.flows.text import flow_line, shortcomings
from tests.support.cluster import ip, merged, namespace, node, pod, settled, subnet, vpc
from tests.support.memory import MemoryDatabase, schema
from tests.support.scenarios.flows import START, flow, pod_end

NOW = 2_000_000_000.0
UNKNOWN_RULE = rule_number("dropped", "ingress", "deleted")
POLICY = {
    "kind": "NetworkPolicy",
    "metadata": {"name": "only-api", "namespace": "store"},
    "spec": {"podSelector": {"matchLabels": {"app": "db"}}, "ingress": [{"ports": [{"port": 5432}]}]},
}


def peered(name, other, address):
    return vpc(name, vpcPeerings=[{"remoteVpc": other, "localConnectIP": address}])


def cluster_world(*others, sampling=Sampling(mode="all", tunnel_key=1), policy=POLICY):  # noqa: B008
    """Return a reader's World, and the rule numbers of the controller's ACLs by priority."""
    cluster = settled(
        node("n1", "192.168.0.1", chassis="c1"),
        node("n2", "192.168.0.2"),
        ip("n1", "join", "100.64.0.2"),
        namespace("store"),
        peered("red", "blue", "169.254.0.1/30"),
        peered("blue", "red", "169.254.0.2/30"),
        subnet("red-net", vpc="red", cidrBlock="10.16.0.0/24"),
        subnet("invalid", vpc="red", cidrBlock="10.3.0.0/33"),
        subnet("blue-net", vpc="blue", cidrBlock="10.2.0.0/24"),
        merged(pod("store/db", "n1", ip_address="10.16.0.4"), {"metadata": {"labels": {"app": "db"}}}),
        pod("store/red", "n1", logical_switch="red-net", ip_address="10.16.0.4"),
        pod("store/blue", "n1", logical_switch="blue-net", ip_address="10.2.0.4"),
        policy,
        *others,
        options=Options(features=(FlowOptions(flow_records="all"),)),
        database=MemoryDatabase(schema(sampling=True)),
    )
    content = cluster.database.content
    sampled = (row for row in content["ACL"].values() if row["sample_new"] and row["direction"] == "to-lport")
    numbers = {row["priority"]: content["Sample"][row["sample_new"]]["metadata"] for row in sampled}
    for name in cluster.world.keys("Subnet"):
        cluster.api.patch("Subnet", name, {"metadata": {"annotations": {SAMPLING: sampling and sampling.text()}}})
    cluster.hear()
    world = World((*FEATURES.indexes, *polling.INDEXES))
    for kind, key in cluster.api.objects:
        world.put(kind, key, cluster.world.get(kind, key))
    return world, numbers


@pytest.fixture(scope="module")
def scene():
    return cluster_world()


def holder(name, since, until=None, address="10.16.0.9"):
    names = {"namespace": "store", "pod": name, "workload_kind": "Deployment", "workload": "web"}
    return Holder(subnet="ovn-default", addresses=(address,), since=since, until=until, **names)


@pytest.mark.parametrize(
    ("address", "seen_on", "time", "named"),
    [
        ("10.16.0.4", "ovn-default", NOW, ("db", "Pod", "ovn-default")),
        ("10.16.0.4", "red-net", NOW, ("red", "Pod", "red-net")),
        ("10.2.0.4", "red-net", NOW, ("blue", "Pod", "blue-net")),
        ("10.2.0.4", "ovn-default", NOW, ("", "", "")),
        ("192.168.0.1", "ovn-default", NOW, ("n1", "Node", "")),
        ("100.64.0.2", "ovn-default", NOW, ("n1", "Node", "join")),
        ("10.16.0.9", "ovn-default", NOW - 150, ("web", "Deployment", "ovn-default")),
        ("10.16.0.9", "ovn-default", NOW - 300, ("", "", "ovn-default")),
        ("10.16.0.9", "red-net", NOW, ("", "", "red-net")),
        ("10.16.0.9", "deleted", NOW, ("", "", "")),
    ],
)
def test_an_address_is_named_within_its_vpc_and_that_vpcs_peers(scene, address, seen_on, time, named):
    addresses = Addresses(scene[0], "ovn-cluster")
    addresses.learn("n1", [holder("old", NOW - 200, NOW - 100)], complete=True)
    end = addresses.endpoint(address, 80, seen_on, time)
    assert (end.workload, end.workload_kind, end.subnet) == named


def test_an_address_is_named_after_the_pod_that_had_it_at_the_time(scene):
    def names(*seconds):
        return [addresses.endpoint("10.16.0.9", 80, "ovn-default", NOW + offset).pod for offset in seconds]

    addresses = Addresses(scene[0], "ovn-cluster")
    addresses.learn("n1", [holder("old", NOW - 200)], complete=True)
    addresses.learn("n1", [holder("old", NOW - 200, NOW - 100), holder("new", NOW - 99)], complete=False)
    assert names(-203, -201, -100, -99, 0) == ["", "old", "old", "new", "new"]
    assert addresses.of_pods("store", "web") == addresses.of_pods("", "old") == {"10.16.0.9"}
    assert (addresses.of_pods("store", "blue"), addresses.of_pods("other", "")) == ({"10.2.0.4"}, set())
    addresses.learn("n1", [], complete=True)
    assert names(-150, 0) == ["old", ""]


class Agents:
    """Gives the answers in turn, and keeps the requests."""

    def __init__(self, *answers):
        self.answers = list(answers)
        self.requests = []

    async def ask(self, agent, request):
        assert agent == Agent("n1", "192.168.0.1", 10665)
        self.requests.append(request)
        if isinstance(self.answers[0], NoAnswer):
            raise self.answers.pop(0)
        return self.answers.pop(0)


def answer(*records, **fields):
    usual = {"run": "r", "changes": 3, "holders": [], "since": NOW - 60, "lost": 0, "omitted": 0, "overwritten": 0}
    return Answer(serial=records[-1].serial if records else 0, records=list(records), **usual | {"gaps": []} | fields)


def record(serial, rule=UNKNOWN_RULE, protocol=6):
    return Record(serial, NOW + serial, "ovn-default", rule, "10.16.0.9", "10.16.0.4", protocol, 40000, 5432, 1)


@pytest.fixture(autouse=True)
def without_pauses(monkeypatch):
    monkeypatch.setattr(polling, "_INTERVAL", 0)
    monkeypatch.setattr(polling, "_RETRY_SECONDS", 0)


@pytest.mark.parametrize(
    ("priority", "verdict", "explanation"),
    [
        (2002, "allowed", "Allowed by NetworkPolicy store/only-api (ingress[0])."),
        (2000, "dropped", "Isolated by NetworkPolicy store/only-api; no ingress rule allows it."),
        (3000, "allowed", "A pod and its own node always reach each other."),
        (0, "allowed", "No policy applies."),
        (None, "dropped", "The deciding rule was changed or deleted."),
    ],
)
async def test_a_flow_names_its_ends_and_the_deciding_policy(priority, verdict, explanation):
    world, numbers = cluster_world()
    agents = Agents(answer(record(1, numbers.get(priority, UNKNOWN_RULE)), holders=[holder("web-1", NOW - 9)]))
    (named,) = (await ClusterFlows(world, agents, Options(), Scope()).read()).flows
    assert (named.verdict, named.explanation) == (verdict, explanation)
    assert (named.node, named.vpc, named.source.pod, named.destination.pod) == ("n1", "ovn-cluster", "web-1", "db")
    assert (named.protocol, named.direction, named.time.timestamp()) == ("tcp", "ingress", NOW + 1)


async def test_a_flow_that_a_dry_run_would_drop_names_it():
    trial = merged(POLICY, {"metadata": {"annotations": {"ovn.kubernetes.io/dry_run": "true"}}})
    world, numbers = cluster_world(policy=trial)
    agents = Agents(answer(*(record(serial, number) for serial, number in enumerate(numbers.values(), 1))))
    flows = (await ClusterFlows(world, agents, Options(), Scope()).read()).flows
    assert [one.explanation for one in flows if one.verdict == "would-drop"] == [
        "Would be isolated by NetworkPolicy store/only-api, a dry run; no ingress rule allows it."
    ]


async def test_a_drop_names_every_policy_that_isolates_the_pod_in_its_direction():
    def isolating(name, direction, **labels):
        spec = {"podSelector": {"matchLabels": labels}, "policyTypes": [direction]}
        return {**POLICY, "metadata": {"name": name, "namespace": "store"}, "spec": spec}

    world, numbers = cluster_world(isolating("all", "Ingress"), isolating("out", "Egress", app="db"))
    (named,) = (await ClusterFlows(world, Agents(answer(record(1, numbers[2000]))), Options(), Scope()).read()).flows
    assert [policy.name for policy in named.policies] == ["all", "only-api"]


def service(name, cluster_ip, target):
    spec = {"clusterIP": cluster_ip, "selector": {"app": "db"}, "ports": [{"port": 80, "targetPort": target}]}
    return {"kind": "Service", "metadata": {"name": name, "namespace": "store"}, "spec": spec}


@pytest.mark.parametrize(
    ("source", "subnet", "source_names", "destination_names"),
    [
        ("10.16.0.9", "ovn-default", ((), ""), (("store/sql",), "")),
        ("10.96.0.7", "ovn-default", (("store/sql",), ""), (("store/sql",), "public")),
        ("203.0.113.9", "ovn-default", ((), ""), (("store/sql",), "public")),
        ("172.31.0.21", "ovn-default", ((), "public"), (("store/sql",), "public")),
        ("203.0.113.9", "red-net", ((), ""), ((), "")),
    ],
    ids=["pod", "cluster IP", "outside", "EIP", "same address in another VPC"],
)
async def test_a_flow_names_services_and_eips(source, subnet, source_names, destination_names):
    world, _ = cluster_world(service("sql", "10.96.0.7", 5432), service("metrics", "10.96.0.8", 9187))
    metadata, status = {"name": "public"}, {"vpc": "ovn-cluster", "v4Ip": "10.16.0.4"}
    world.put("OvnEip", "public", convert({"metadata": metadata, "status": {"v4Ip": "172.31.0.21"}}, OvnEip))
    world.put("OvnFip", "db", convert({"metadata": metadata, "spec": {"ovnEip": "public"}, "status": status}, OvnFip))
    agents = Agents(answer(msgspec.structs.replace(record(1), source=source, subnet=subnet)))
    (named,) = (await ClusterFlows(world, agents, Options(), Scope()).read()).flows
    assert [(end.services, end.eip) for end in (named.source, named.destination)] == [source_names, destination_names]


ALLOWED = rule_number("allowed", "ingress", "deleted")


@pytest.mark.parametrize(
    ("answers", "scope", "limit", "since", "drops_since"),
    [
        ([answer(record(1), started=NOW - 60)], Scope(), 9, -60, -60),
        ([answer(record(9), started=NOW - 60, incomplete={"allowed": NOW + 5})], Scope(), 9, 5, -60),
        ([answer(record(9), started=NOW - 60, incomplete={"other": NOW + 5})], Scope(), 9, -60, -60),
        ([answer(record(9), omitted=3)], Scope(), 9, 9, 9),
        ([answer(record(1), record(2), record(3))], Scope(), 1, 2, 2),
        ([answer(record(1), record(2, ALLOWED), record(3, ALLOWED))], Scope(keep=1, per_ring=True), 9, 2, -60),
        ([answer(record(1)), answer(record(2))], Scope(keep=1), 9, 1, 1),
        ([answer(record(1)), answer(run="restarted", since=NOW + 7, started=NOW + 7)], Scope(), 9, 7, 7),
    ],
    ids=["whole", "ring", "probes", "agent of 0.2.0", "limit", "keep", "displaced", "restart"],
)
async def test_the_period_begins_after_the_last_record_that_the_answer_lacks(answers, scope, limit, since, drops_since):
    reader = ClusterFlows(cluster_world()[0], Agents(*answers), Options(), scope)
    for _ in answers:
        page = await reader.read(limit=limit)
    (shown,) = page.nodes
    assert [moment.timestamp() - NOW for moment in (shown.since, shown.drops_since or shown.since)] == [
        since,
        drops_since,
    ]


def test_the_stated_period_is_that_of_the_node_with_the_shortest_records():
    def recording(name, since, until):
        times = {"since": START + timedelta(hours=since), "until": START + timedelta(hours=until)}
        return NodeRecords(node=name, state="recording", **times)

    wanted, silent = FlowFilter(traffic="application"), NodeRecords(node="c", state="unreachable", reason="No answer.")
    nodes = [recording("a", 0, 4), recording("b", 1, 5), silent]
    assert list(statements(nodes, wanted)) == [
        "the records of 2 of 3 nodes cover the time from 2026-01-01 10:02:14 to 2026-01-01 13:02:14 UTC",
        "c: No answer.",
    ]
    assert covered(nodes, wanted).missing == ("c",)
    assert "have no period in common" in next(statements([recording("a", 0, 1), recording("b", 2, 3)], wanted))


async def test_flows_are_in_the_order_of_their_times():
    agents = Agents(answer(record(2, protocol=17), record(1)))
    flows = (await ClusterFlows(cluster_world()[0], agents, Options(), Scope()).read()).flows
    assert [one.protocol for one in flows] == ["tcp", "udp"]


async def test_a_pod_is_named_from_an_earlier_answer_of_its_agent():
    agents = Agents(answer(holders=[holder("web-1", NOW - 9)]), answer(record(1)))
    reader = ClusterFlows(cluster_world()[0], agents, Options(), Scope())
    await reader.read()
    assert [one.source.pod for one in (await reader.read()).flows] == ["web-1"]


async def test_each_client_continues_at_its_cursor_and_learns_what_it_missed():
    agents = Agents(
        answer(record(1), record(2, protocol=47), omitted=10),
        answer(record(5, protocol=17), record(6, rule=0), omitted=1, overwritten=1, lost=4),
        answer(record(7, protocol=1), record(8, protocol=132)),
        answer(),
    )
    reader = ClusterFlows(cluster_world()[0], agents, Options(), Scope(backlog=2, keep=3))
    pages = [await reader.read(), await reader.read(2), await reader.read(1, limit=2), await reader.read(99)]
    assert [([one.protocol for one in page.flows], page.cursor, page.omitted) for page in pages] == [
        (["tcp", "47"], 2, 10),
        (["udp"], 3, 0),
        (["icmp", "sctp"], 5, 2),
        (["udp", "icmp", "sctp"], 5, 12),
    ]
    assert [page.nodes[0].lost for page in pages[:2]] == [0, 6]
    assert [(request.run, request.after, request.changes) for request in agents.requests[:2]] == [
        ("", 0, 0),
        ("r", 2, 3),
    ]
    assert agents.requests[0].limit == 2


async def test_a_filter_by_name_reaches_the_agents_as_addresses():
    agents = Agents(answer(holders=[holder("web-1", NOW - 9)]), answer(record(1)))
    wanted = FlowFilter(pod="web", vpc="red", verdict="dropped", port=80)
    assert (await ClusterFlows(cluster_world()[0], agents, Options(), Scope(only=wanted)).read()).flows == ()
    request = agents.requests[1]
    assert (request.addresses, request.subnets, request.verdict, request.port) == (
        {"10.16.0.9"},
        {"red-net", "invalid"},
        "dropped",
        80,
    )


@pytest.mark.parametrize(
    ("given", "state"),
    [
        (answer(), "recording"),
        (answer(gaps=[(NOW, NOW + 10)]), "recording"),
        (answer(gaps=[(NOW, NOW + 10), (NOW + 20, None)]), "paused"),
        (answer(since=None), "off"),
        (NoAnswer("forbidden", "Access is denied."), "forbidden"),
    ],
)
async def test_a_node_shows_its_state_and_recovers(given, state):
    reader = ClusterFlows(cluster_world()[0], Agents(given, answer()), Options(), Scope())
    (first,), (second,) = (await reader.read()).nodes, (await reader.read()).nodes
    assert (first.state, first.reason == "", second.state) == (state, state == "recording", "recording")


@pytest.mark.parametrize(("sampling", "state"), [(None, "off"), (Sampling(mode="all"), "no-sampling")])
async def test_no_agent_is_asked_while_no_subnet_has_records(sampling, state):
    page = await ClusterFlows(cluster_world(sampling=sampling)[0], Agents(), Options(), Scope()).read()
    assert [records.state for records in page.nodes] == [state]


WEB, DB = pod_end("store/web", "10.16.0.2", 56864), pod_end("store/db", "10.16.0.4", 5432)


@pytest.mark.parametrize(
    ("shown", "line"),
    [
        (
            flow(WEB, DB, "dropped", explanation="Isolated."),
            "09:02:14 dropped    store/web (10.16.0.2:56864) → store/db (10.16.0.4:5432) tcp,"
            " ingress on node1 in ovn-cluster. Isolated.",
        ),
        (
            flow(
                Endpoint(address="fd00::1", workload="n1"),
                Endpoint(address="fd00::2"),
                protocol="icmp",
                packets=2,
                vpc="",
            ),
            "09:02:14 allowed    node/n1 (fd00::1) → fd00::2 icmp, ingress on node1 in a deleted subnet, 2 packets. ",
        ),
    ],
)
def test_the_line_of_a_flow(shown, line):
    assert flow_line(shown) == line


def test_the_command_names_each_node_with_missing_records():
    working = NodeRecords(node="a", state="recording")
    gaps = (Gap(start=START, end=START + timedelta(seconds=10)), Gap(start=START))
    silent = [NodeRecords(node=name, state="unreachable", reason="No answer.") for name in "cd"]
    assert list(shortcomings([working, replace(working, node="b", lost=3, gaps=gaps), *silent])) == [
        "b recorded nothing from 2026-01-01 09:02:14 to 2026-01-01 09:02:24: too many samples",
        "b has lost 3 records",
        "c, d: No answer.",
    ]
