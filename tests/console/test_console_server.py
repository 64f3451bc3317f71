"""The console's routes, over manifests and fixed flows. Verdicts follow from the NetworkPolicy API."""

from __future__ import annotations

import argparse
import asyncio
import json
import threading
from dataclasses import replace
from types import SimpleNamespace

import pytest
import pytest_asyncio
import yaml
from aiohttp import CookieJar
from aiohttp.test_utils import TestClient, TestServer
from console_scene import ADDRESSES, SECRET, Recorded, Reviews, Tokens, flow, manifests, policy

from ovnbridge.console import connections, snapshot, tracing, what_if
from ovnbridge.console.access import KubernetesAccess, LocalAccess, Rejected, Sessions
from ovnbridge.console.connections import Connections
from ovnbridge.console.graph import concerns_only
from ovnbridge.console.server import Console
from ovnbridge.console.snapshot import Snapshots
from ovnbridge.console.viewer import Viewer
from ovnbridge.operations.findings import Finding
from tests.support.manifests import custom_resource

pytestmark = pytest.mark.asyncio(loop_scope="module")
ROUTES = [
    *(("GET", route) for route in ("overview", "usage", "topology", "flows", "flow-choices")),
    *(("POST", route) for route in ("trace", "what-if", "suggest")),
]


@pytest.fixture(scope="module")
def snapshots(tmp_path_factory):
    path = tmp_path_factory.mktemp("console") / "objects.yaml"
    path.write_text(manifests())
    found = Snapshots(argparse.Namespace(command="console", from_dir=path, nb=None, sb="", rest=[], namespace=""))
    yield found
    found.close()


def client_of(access, snapshots) -> TestClient:
    console = Console(access, snapshots, Connections(Recorded()), local=True)
    return TestClient(TestServer(console.application()), cookie_jar=CookieJar(unsafe=True))


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def ask(snapshots):
    async with client_of(Tokens(), snapshots) as client:

        async def ask(token, route, status=200, **body):
            headers = {"Authorization": f"Bearer {token}"}
            reply = await client.request("POST" if body else "GET", f"/api/{route}", headers=headers, json=body or None)
            assert reply.status == status, await reply.text()
            return await reply.json()

        yield ask


def changes(listed):
    return {(one["source"], one["target"], one["port"], one["opens"]) for one in listed}


# -- access


async def test_only_the_printed_token_opens_a_local_console(snapshots):
    access = LocalAccess()
    async with client_of(access, snapshots) as client:
        for method, route in ROUTES:
            assert (await client.request(method, f"/api/{route}", json={})).status == 401
        assert (await client.post("/api/session", json={"token": access.token[:-1]})).status == 401
        (cookie,) = (await client.post("/api/session", json={"token": access.token})).cookies.values()
        assert (cookie["httponly"], cookie["samesite"]) == (True, "Strict")
        assert access.token not in cookie.value
        assert (await client.get("/api/overview")).status == 200
        for headers in (
            {"Host": f"rebound.example:{client.port}"},
            {"Origin": "http://127.0.0.1:1"},
            {"Sec-Fetch-Site": "same-site"},
        ):
            assert (await client.get("/api/overview", headers=headers)).status == 403, headers
        await client.delete("/api/session")
        assert (await client.get("/api/overview")).status == 401


async def test_every_reply_forbids_foreign_and_inline_content(snapshots):
    async with client_of(Tokens(), snapshots) as client:
        for path, status in (("/", 200), ("/console.js", 200), ("/api/flows", 401), ("/nothing", 404)):
            reply = await client.get(path)
            sources = [part.split() for part in reply.headers["Content-Security-Policy"].split(";")]
            assert (reply.status, sources[0]) == (status, ["default-src", "'none'"])
            assert {word for _, *words in sources for word in words} == {"'none'", "'self'", "'script'"}


async def outcome_of(access, token):
    """Return a token's namespaces, None for the whole cluster, or the status of its rejection."""
    try:
        return (await access.viewer(token)).namespaces
    except Rejected as rejection:
        return rejection.status


@pytest.mark.parametrize(
    ("before", "after", "seconds", "outcomes"),
    [
        ({"ann": {""}}, {}, 30, [None, None, 401]),
        ({"ann": {""}}, {"ann": set()}, 30, [None, None, 403]),
        ({"ann": {"shop"}}, {"ann": set()}, 30, [{"shop"}, {"shop"}, 403]),
        ({"ann": {"shop", SECRET}}, {"ann": {"shop"}}, 30, [{"shop", SECRET}, {"shop", SECRET}, {"shop"}]),
        ({"ann": set()}, {"ann": {"shop"}}, 300, [403, 403, {"shop"}]),
        ({}, {"ann": {""}}, 30, [401, None, None]),
    ],
    ids=["revoked token", "lost cluster role", "lost role", "one role less", "new role", "new token"],
)
async def test_a_change_of_a_token_or_of_its_permissions_takes_effect_in_time(before, after, seconds, outcomes):
    reviews, now = Reviews(**before), 1000
    access = KubernetesAccess(reviews, clock=lambda: now)
    assert await outcome_of(access, "ann") == outcomes[0]
    reviews.grants, now = after, 1029
    assert await outcome_of(access, "ann") == outcomes[1]
    now = 1000 + seconds
    assert await outcome_of(access, "ann") == outcomes[2]


async def test_a_token_that_cannot_be_reviewed_again_stops_working():
    reviews, now = Reviews(ann={""}, bob={"shop"}), 1000
    access = KubernetesAccess(reviews, clock=lambda: now)
    assert [await outcome_of(access, token) for token in ("ann", "bob", "eve")] == [None, {"shop"}, 401]
    reviews.reachable, now = False, 1030
    assert await outcome_of(access, "ann") == 503


async def test_a_session_ends_after_twelve_hours_or_when_it_is_closed():
    now = 1000
    sessions = Sessions(clock=lambda: now)
    kept, closed = sessions.open("ann"), sessions.open("bob")
    sessions.close(closed)
    now += 12 * 3600 - 1
    assert [sessions.token(cookie) for cookie in (kept, closed, "ann")] == ["ann", "", ""]
    now += 1
    assert sessions.token(kept) == ""


# -- an operator


async def test_the_topology_nests_objects_and_marks_findings(ask):
    graph = await ask("operator", "topology")
    items = {item["id"]: item for item in graph["items"]}
    assert items["Subnet hush-net"]["parent"] == "Vpc ovn-cluster"
    assert items["Pod shop/db in ovn-default"]["pods"] == [{"name": "db", "addresses": ["10.16.0.13"], "node": ""}]
    assert graph["links"] == [{"source": "Vpc hush-a", "target": "Vpc hush-b", "label": "peering"}]
    found = [graph["findings"][number] for number in items["Subnet hush-broken"]["findings"]]
    assert any("10.99.0.0/33" in finding["message"] for finding in found)


async def test_the_overview_counts_addresses(ask):
    subnets = {one["name"]: one for one in (await ask("operator", "overview"))["subnets"]}
    # A /24 has 256 addresses, less the network, the broadcast address, the gateway and two pods.
    assert (subnets["hush-net"]["used"], subnets["hush-net"]["free"]) == (2, "251")


async def test_flows_are_folded_with_drops_first(ask):
    rows = [row["flow"] for row in (await ask("operator", "flows?namespace=shop&pod=web"))["rows"]]
    # The record of web's packets leaving towards db is left out, because db's node has their verdict.
    assert [(one["destination"]["pod"], one["verdict"], one["packets"]) for one in rows] == [
        ("hush-vault", "dropped", 1),
        ("db", "dropped", 2),
        ("api", "allowed", 1),
    ]
    assert "port http: give a number" in (await ask("operator", "flows?port=http", 400))["error"]
    assert [row["flow"] for row in (await ask("operator", "flows?pod=shop/web"))["rows"]] == rows


async def test_the_table_is_bounded(monkeypatch):
    monkeypatch.setattr(connections, "MAX_KEPT", 2)
    flows = [flow("shop/web", target, "allowed") for target in ("shop/api", "shop/db", "shop/api", "hush/hush-vault")]
    rows = await Connections(Recorded(flows)).recent(Viewer(""))
    assert [row.flow.destination.pod for row in rows] == ["api", "hush-vault"]


async def test_a_trace_names_each_hop_and_the_deciding_policy(ask):
    trace = await ask("operator", "trace", source="shop/web", target="hush/hush-vault", port="tcp/8080")
    hops = [(hop["kind"], hop["name"]) for hop in trace["hops"]]
    assert hops == [("subnet", "ovn-default"), ("vpc", "ovn-cluster"), ("subnet", "hush-net")]
    assert (trace["verdict"], trace["sender"], trace["receiver"]) == ("dropped", "shop/web", "hush/hush-vault")
    assert "NetworkPolicy hush/hush-lock" in trace["hops"][-1]["notes"][0]
    assert (await ask("operator", "trace", source="shop/api", target="shop/db", port="5432"))["verdict"] == "delivered"
    assert "nobody" in (await ask("operator", "trace", 422, source="shop/nobody", target="shop/db", port="80"))["error"]


async def test_a_what_if_lists_changes_and_leaves_the_snapshot_as_it_was(ask):
    manifest = yaml.safe_dump(policy("shop/only-api", "db", "web"))
    expected = {("shop/api", "shop/db", "tcp/5432", False), ("shop/web", "shop/db", "tcp/5432", True)}
    for _ in range(2):
        outcome = await ask("operator", "what-if", manifest=manifest)
        assert changes(outcome["pairs"]) == changes(outcome["flows"]) == expected
        assert outcome["complete"]
    removed = await ask("operator", "what-if", manifest=manifest, delete=True)
    others = ("shop/web", "hush/hush-client", "hush/hush-vault")
    assert changes(removed["pairs"]) == {(source, "shop/db", "tcp/5432", True) for source in others}


async def test_a_what_if_checks_connections_from_the_selected_pods(ask):
    locked = policy("shop/no-egress", "api")
    locked["spec"] = {"podSelector": locked["spec"]["podSelector"], "policyTypes": ["Egress"]}
    outcome = await ask("operator", "what-if", manifest=json.dumps(locked))
    assert {one["target"] for one in outcome["pairs"]} == {"shop/web", "shop/db", "hush/hush-client"}
    assert changes(outcome["flows"]) == {("shop/api", "shop/db", "tcp/5432", False)}


@pytest.mark.parametrize(("limit", "value", "checked"), [("MAX_CHECKS", 3, 3), ("SECONDS", -1, 1)])
async def test_a_what_if_reports_when_a_limit_ends_it(ask, monkeypatch, limit, value, checked):
    monkeypatch.setattr(what_if, limit, value)
    outcome = await ask("operator", "what-if", manifest=yaml.safe_dump(policy("shop/closed", "api")))
    assert (outcome["checked"], outcome["complete"]) == (checked, False)


async def test_a_what_if_counts_the_recorded_packets_of_each_change(ask):
    outcome = await ask("operator", "what-if", manifest=yaml.safe_dump(policy("shop/only-api", "db", "web")))
    assert {one["source"]: one["packets"] for one in outcome["flows"]} == {"shop/api": 1, "shop/web": 2}


@pytest.mark.parametrize(
    ("askers", "rejected"),
    [("aa", ""), ("aaab", "a"), ("aabbccdd", ""), ("abcdefghi", "i")],
)
async def test_eight_questions_may_wait_and_two_of_them_for_one_user(snapshots, askers, rejected):
    done = threading.Event()
    tasks = [asyncio.create_task(snapshots.compute(Viewer(name), lambda _: done.wait(5))) for name in askers]
    await asyncio.sleep(0)
    done.set()
    outcomes = zip(askers, await asyncio.gather(*tasks, return_exceptions=True), strict=True)
    assert [(name, one.status) for name, one in outcomes if one is not True] == [(name, 429) for name in rejected]


@pytest.mark.parametrize(
    ("files", "listing_takes", "age", "renewed"),
    [(None, 0.1, 9, False), (None, 0.1, 11, True), (None, 3, 29, False), (None, 3, 31, True), ("dir", 0.1, 999, False)],
)
async def test_a_view_is_at_most_ten_seconds_or_ten_listings_old(monkeypatch, files, listing_takes, age, renewed):
    now = 1000

    async def take(values):
        nonlocal now
        now += listing_takes
        return object()

    monkeypatch.setattr(snapshot, "take", take)
    monkeypatch.setattr(snapshot, "time", SimpleNamespace(monotonic=lambda: now))
    snapshots = Snapshots(argparse.Namespace(from_dir=files))
    first = await snapshots.get()
    now += age
    assert (await snapshots.get() is not first) == renewed
    snapshots.close()


@pytest.mark.parametrize(
    ("manifest", "status", "words"),
    [
        ("# nothing", 422, "give 1 to 20"),
        ("a: [", 422, "not YAML"),
        ("a: &a [1]\nb: [*a, *a]", 422, "alias"),
        ("[" * 5000, 422, "32 levels"),
        ("#" * (65 << 10), 422, "64 KiB"),
        ("#" * (1 << 20), 413, "64 KiB"),
        ("kind: [x]", 422, "NetworkPolicy"),
        ("kind: Pod\nmetadata: {name: a}", 422, "NetworkPolicy"),
        ("kind: NetworkPolicy\napiVersion: projectcalico.org/v3\nmetadata: {name: a}", 422, "NetworkPolicy"),
        ("kind: NetworkPolicy", 422, "metadata.name"),
        ("kind: NetworkPolicy\nmetadata: {name: a}\nspec: {ingress: 7}", 422, "spec.ingress"),
        ("kind: NetworkPolicy\nmetadata: {name: a/b}", 422, "slash"),
        ("kind: AdminNetworkPolicy\nmetadata: {name: a}", 422, "--enable-anp"),
        (yaml.safe_dump_all(policy(f"shop/p{n}", "db") for n in range(21)), 422, "21 objects"),
    ],
    ids=lambda value: str(value)[:20],
)
async def test_a_bad_manifest_gets_the_reason(ask, manifest, status, words):
    assert words in (await ask("operator", "what-if", status, manifest=manifest))["error"]


# -- a tenant


async def test_no_answer_to_a_tenant_has_a_name_of_others(ask):
    opening = policy("shop/open", "db")
    opening["spec"]["ingress"] = [{}]
    questions = [
        ("overview", {}),
        ("topology", {}),
        ("flows", {}),
        ("flow-choices", {}),
        ("suggest", {"namespace": "shop"}),
        ("trace", {"source": "shop/web", "target": ADDRESSES["hush/hush-vault"], "port": "tcp/8080"}),
        ("trace", {"source": "shop/web", "target": ADDRESSES["hush/hush-client"], "port": "tcp/8080"}),
        ("trace", {"source": "10.99.0.11", "target": "shop/db", "port": "tcp/5432", "vpc": "ovn-cluster"}),
        ("what-if", {"manifest": yaml.safe_dump(opening)}),
    ]
    for route, body in questions:
        assert SECRET in json.dumps(await ask("operator", route, **body)), route
        assert SECRET not in json.dumps(await ask("tenant", route, **body)), route


async def test_only_an_operator_sees_the_state_of_the_cluster(ask):
    shown = [await ask(token, "overview") for token in ("operator", "tenant")]
    assert [(bool(one.get("status")), bool(one.get("limits"))) for one in shown] == [(True, True), (False, False)]


@pytest.mark.parametrize(
    ("objects", "shown"),
    [
        (("Pod shop/web", "Service shop/api"), True),
        (("Pod shop/web", "Pod hush/hush-vault"), False),
        (("Pod shop/web", "Subnet shop"), False),
        ((), False),
    ],
)
async def test_a_tenant_sees_a_finding_only_if_all_its_objects_are_theirs(objects, shown):
    finding = Finding("address-differs", "error", objects, "", "")
    assert concerns_only(finding, Viewer("ann", frozenset({"shop"}))) == shown
    assert concerns_only(finding, Viewer("operator"))


async def test_a_tenants_trace_does_not_run_ovn_trace(snapshots):
    live = replace(await snapshots.get(), ovn_trace=lambda packet: pytest.fail("ovn-trace ran"))
    question = tracing.Question(source="shop/api", target="shop/db", port="tcp/5432")
    assert tracing.trace(live, question, Viewer("ann", frozenset({"shop"})), seen=False).verdict == "delivered"


async def test_a_tenant_sees_flows_with_an_end_of_theirs(ask):
    rows = [row["flow"] for row in (await ask("tenant", "flows?verdict=dropped"))["rows"]]
    seen = {(one["source"]["address"], one["destination"]["address"], len(one["policies"])) for one in rows}
    assert seen == {("10.16.0.11", "10.16.0.13", 1), ("10.16.0.11", "10.99.0.12", 0), ("10.99.0.11", "10.16.0.13", 1)}
    assert (await ask("tenant", "flows"))["counts"] == {"dropped": 3, "would-drop": 0, "allowed": 2}
    for guess in ("namespace=hush", "pod=hush-client"):
        assert (await ask("tenant", f"flows?{guess}"))["rows"] == []
    trace = await ask("tenant", "trace", source="shop/web", target="shop/db", port="5432")
    assert "NetworkPolicy shop/only-api" in trace["hops"][-1]["notes"][0]


async def test_a_tenant_cannot_ask_about_others(ask):
    for source, target in (
        ("hush/hush-client", "shop/db"),
        ("hush/absent", "shop/db"),
        ("shop/web", "hush/hush-vault"),
        ("node//hush-node", "shop/db"),
        ("web", "shop/db"),
        (ADDRESSES["hush/hush-vault"], "shop/db"),
        (ADDRESSES["hush/hush-client"], ADDRESSES["hush/hush-vault"]),
    ):
        await ask("tenant", "trace", 403, source=source, target=target, port="tcp/8080")
    await ask("tenant", "what-if", 403, manifest=yaml.safe_dump(policy("hush/mine", "hush-vault")))
    await ask("tenant", "what-if", 403, manifest="kind: SecurityGroup\nmetadata: {name: a, namespace: shop}")


async def test_a_tenants_topology_has_their_workloads_inside_bare_networks(ask):
    graph = await ask("tenant", "topology")
    shown = {item["id"]: (item.get("parent"), item.get("summary"), item.get("details")) for item in graph["items"]}
    pods = {f"Pod shop/{name} in ovn-default": ("Subnet ovn-default", None, None) for name in ("api", "db", "web")}
    networks = {"Vpc ovn-cluster": (None, None, None), "Subnet ovn-default": ("Vpc ovn-cluster", "10.16.0.0/16", None)}
    assert shown == networks | pods
    assert graph["links"] == []


@pytest.mark.parametrize(
    ("source", "target", "ends", "notes"),
    [
        ("shop/api", "shop/db", ("delivered", "shop/api", "shop/db"), ["NetworkPolicy shop/only-api"]),
        ("shop/web", ADDRESSES["hush/hush-vault"], ("dropped", "shop/web", ""), ["a rule outside your namespaces"]),
        (ADDRESSES["hush/hush-client"], "shop/db", ("dropped", "", "shop/db"), ["NetworkPolicy shop/only-api"]),
    ],
)
async def test_a_tenants_trace_names_only_their_pods_and_policies(ask, source, target, ends, notes):
    port = "tcp/5432" if target == "shop/db" else "tcp/8080"
    trace = await ask("tenant", "trace", source=source, target=target, port=port, vpc="ovn-cluster")
    assert (trace["verdict"], trace["sender"], trace["receiver"]) == ends
    shown = [note for hop in trace["hops"] for note in hop["notes"]]
    assert all(words in note for words, note in zip(notes, shown, strict=True))
    assert trace["command"] == f"kubectl ko policy check {source} {target} {port}"


async def test_an_address_that_passes_to_another_pod_starts_a_new_count():
    first = flow("shop/web", "shop/db", "dropped")
    later = replace(first, source=replace(first.source, namespace=SECRET))
    for flows, packets in (([first, first], [2]), ([first, later], [1, 1])):
        assert [row.flow.packets for row in await Connections(Recorded(flows)).recent(Viewer(""))] == packets


async def test_the_topology_shows_gateways_underlays_and_one_sided_peerings(tmp_path):
    objects = [
        custom_resource("ProviderNetwork", "net1", defaultInterface="eth1"),
        custom_resource("Vlan", "ten", id=10, provider="net1"),
        custom_resource(
            "Subnet", "wire", vlan="ten", cidrBlock="172.31.0.0/24", provider="wire.default.ovn", logicalGateway=True
        ),
        custom_resource("Subnet", "macvlan", cidrBlock="172.32.0.0/24", provider="macvlan.default"),
        custom_resource("Vpc", "red", vpcPeerings=[{"remoteVpc": "ovn-cluster", "localConnectIP": "169.254.0.1/30"}]),
        custom_resource("Subnet", "lan", vpc="red", cidrBlock="10.1.0.0/24"),
        custom_resource("VpcNatGateway", "nat", vpc="red", subnet="lan", lanIp="10.1.0.254", externalSubnets=["wire"]),
        custom_resource("IptablesEIP", "used", natGwDp="nat"),
        custom_resource("IptablesEIP", "orphan", natGwDp="absent"),
        custom_resource("IptablesSnatRule", "all", eip="used", internalCIDR="10.1.0.0/24"),
        {
            **custom_resource("VpcEgressGateway", "", externalSubnet="macvlan"),
            "metadata": {"name": "out", "namespace": "default"},
        },
    ]
    (tmp_path / "objects.yaml").write_text(yaml.safe_dump_all(objects))
    snapshots = Snapshots(
        argparse.Namespace(command="console", from_dir=tmp_path, nb=None, sb="", rest=[], namespace="")
    )
    async with client_of(Tokens(), snapshots) as client:
        graph = await (await client.get("/api/topology", headers={"Authorization": "Bearer operator"})).json()
    snapshots.close()
    items = {item["id"]: item for item in graph["items"]}
    parents = {
        "Subnet wire": "ProviderNetwork net1",
        "Subnet macvlan": "Networks outside OVN",
        "Subnet lan": "Vpc red",
        "IptablesEIP used": "VpcNatGateway nat",
        "IptablesEIP orphan": None,
    }
    assert {name: items[name].get("parent") for name in parents} == parents
    assert ["VLAN", "ten, tag 10"] in items["Subnet wire"]["details"]
    assert ["IptablesSnatRule", "all"] in items["IptablesEIP used"]["details"]
    assert {tuple(link.values()) for link in graph["links"]} == {
        ("Vpc red", "Vpc ovn-cluster", "peering, declared on one side only"),
        ("Vpc ovn-cluster", "ProviderNetwork net1", "routes wire"),
        ("Vpc red", "VpcNatGateway nat", "lan"),
        ("VpcNatGateway nat", "ProviderNetwork net1", "wire"),
        ("Vpc ovn-cluster", "VpcEgressGateway default/out", "egress"),
        ("VpcEgressGateway default/out", "Networks outside OVN", "macvlan"),
    }
