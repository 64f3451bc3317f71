"""What the console shows about flows, to an operator and to a tenant. Verdicts follow from the NetworkPolicy API."""

from __future__ import annotations

import argparse
import json
from contextlib import asynccontextmanager
from dataclasses import replace
from datetime import datetime, timedelta
from urllib.parse import urlencode

import pytest
import yaml
from aiohttp.test_utils import TestClient, TestServer
from console_scene import ADDRESSES, SECRET, START, Tokens, flow, manifests, policy

from ovnbridge.console import connections
from ovnbridge.console.start import started
from ovnbridge.model.flows.flow import Endpoint, Policy

SERVICES = [
    {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": name, "namespace": namespace},
        "spec": {"clusterIP": address, "selector": {"app": app}, "ports": [{"port": 5432}]},
    }
    for namespace, name, address, app in (("shop", "sql", "10.96.0.7", "db"), (SECRET, "hush-svc", "10.96.0.8", "x"))
]
DUAL_STACK = ["--default-cidr=10.16.0.0/16,fd00:10:16::/64", "--node-switch-cidr=100.64.0.0/16,fd00:100:64::/64"]


@pytest.fixture
def console(tmp_path):
    """Return a context manager that serves exported flows, and provides a function for requests."""

    @asynccontextmanager
    async def serving(*flows, objects=None, flags=()):
        (tmp_path / "objects.yaml").write_text(objects or f"{manifests()}---\n{yaml.safe_dump_all(SERVICES)}")
        (tmp_path / "flows.jsonl").write_bytes(b"".join(entry.to_json() + b"\n" for entry in flows))
        inputs = {"from_dir": tmp_path / "objects.yaml", "flows": [tmp_path / "flows.jsonl"], "nb": None, "sb": ""}
        values = argparse.Namespace(command="console", rest=list(flags), namespace="", **inputs)
        async with started(values, Tokens(), local=True) as (runner, _), TestClient(TestServer(runner.app)) as client:

            async def ask(token, route, status=200, **body):
                method, headers = "POST" if body else "GET", {"Authorization": f"Bearer {token}"}
                reply = await client.request(method, f"/api/{route}", headers=headers, json=body or None)
                assert reply.status == status, await reply.text()
                return await reply.json()

            yield ask

    return serving


def at(second):
    return (START + timedelta(seconds=second)).strftime("%FT%TZ")


async def test_allowed_connections_evict_no_drop_and_each_view_states_its_period(console, monkeypatch):
    monkeypatch.setattr(connections, "MAX_KEPT", 1)
    allowed = (flow("shop/api", "shop/db", "allowed", second=9), flow("shop/web", "shop/api", "allowed", second=5))
    async with console(flow("shop/web", "shop/db", "dropped"), *allowed) as ask:
        table = await ask("operator", "flows")
        assert [row["flow"]["time"] for row in table["rows"]] == [at(0), at(9)]
        assert table["covered"] == {"since": at(5), "until": at(9), "drops_since": at(0), "nodes": 1, "missing": []}
        assert (await ask("operator", "flows?verdict=dropped"))["covered"]["since"] == at(0)
        outcome = await ask("operator", "what-if", manifest=yaml.safe_dump(policy("shop/closed", "api")))
        assert outcome["covered"]["since"] == at(5)
        suggested = await ask("operator", "suggest", namespace="shop")
        assert (suggested["covered"]["since"], "suggested-web" in suggested["policies"]) == (at(0), True)


async def test_a_row_has_the_rules_of_both_ends_and_a_filter_finds_either(console):
    leaving = flow("shop/api", "shop/db", "allowed", "shop/out", direction="egress")
    async with console(leaving, flow("shop/api", "shop/db", "allowed", "shop/only-api")) as ask:
        (row,) = (await ask("operator", "flows"))["rows"]
        assert [rules[0]["name"] for rules in (row["egress"], row["flow"]["policies"])] == ["out", "only-api"]
        for query, direction in (
            ("policy=out", "egress"),
            ("direction=egress", "egress"),
            ("policy=only-api", "ingress"),
        ):
            assert [row["flow"]["direction"] for row in (await ask("operator", f"flows?{query}"))["rows"]] == [
                direction
            ]
        choices = await ask("tenant", "flow-choices")
        assert (choices["policy"], choices["pod"]) == (["shop/only-api", "shop/out"], ["shop/api", "shop/db"])


async def test_a_time_selects_the_rows_that_span_it(console):
    async with console(*(flow("shop/api", "shop/db", "allowed", second=second) for second in (10, 20))) as ask:
        queries = (f"until={at(9)}", f"since={at(14)}&until={at(16)}", f"since={at(21)}")
        assert [len((await ask("operator", f"flows?{query}"))["rows"]) for query in queries] == [0, 1, 0]


async def test_probes_and_checks_are_in_no_view_unless_asked_for(console):
    check = replace(flow("shop/web", "shop/api", "allowed"), traffic="check")
    async with console(check) as ask:
        assert [len((await ask("operator", route))["rows"]) for route in ("flows", "flows?traffic=all")] == [0, 1]
        assert (await ask("operator", "what-if", manifest=yaml.safe_dump(policy("shop/closed", "api"))))["flows"] == []
        assert "no connection" in (await ask("operator", "suggest", 422, namespace="shop"))["error"]


async def test_a_trace_keeps_the_family_of_its_flow_and_replaces_a_pod_that_is_gone(console):
    def pod(name):
        metadata = {"name": name, "namespace": "shop", "labels": {"app": name}}
        return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"containers": [{"name": "main"}]}}

    only_ipv4 = policy("shop/only-ipv4", "db")
    only_ipv4["spec"]["ingress"] = [{"from": [{"ipBlock": {"cidr": "10.16.0.0/16"}}]}]
    async with console(objects=yaml.safe_dump_all([pod("web"), pod("db"), only_ipv4]), flags=DUAL_STACK) as ask:
        question = {"source": "shop/web-old", "source_workload": "web", "target": "shop/db", "port": "tcp/80"}
        traces = [await ask("tenant", "trace", **question, family=family) for family in (4, 6)]
    assert [trace["verdict"] for trace in traces] == ["delivered", "dropped"]
    assert traces[0]["notes"][0] == "shop/web-old is gone, so shop/web takes its place."


async def test_the_search_has_services_and_policies_with_what_they_select(console):
    async with console() as ask:
        others = {item["id"]: item for item in (await ask("tenant", "topology"))["others"]}
        assert len((await ask("operator", "topology"))["others"]) == 4
    assert {name: item["selects"] for name, item in others.items()} == {
        "Service shop/sql": ["Pod shop/db in ovn-default"],
        "NetworkPolicy shop/only-api": ["Pod shop/db in ovn-default"],
    }
    assert others["Service shop/sql"]["summary"] == "10.96.0.7"


async def test_a_tenants_suggestion_keeps_a_foreign_peer_working_and_does_not_name_it(console):
    outgoing = flow("shop/web", "hush/hush-vault", "allowed", direction="egress")
    outgoing = replace(
        outgoing,
        destination=replace(outgoing.destination, services=("hush/hush-svc",), eip="hush-eip"),
        policies=(Policy(kind="AdminNetworkPolicy", name="hush-admin"),),
    )
    midstream = replace(flow("hush/hush-client", "shop/api", "allowed"), handshake="midstream")
    async with console(outgoing, midstream) as ask:
        suggested = await ask("tenant", "suggest", namespace="shop")
        answers = [suggested, await ask("tenant", "flows"), await ask("tenant", "flow-choices")]
        await ask("tenant", "suggest", 403, namespace=SECRET)
        assert (await ask("tenant", "flows?service=hush-svc"))["rows"] == []
    assert SECRET not in json.dumps(answers)
    (rule,) = next(yaml.safe_load_all(suggested["manifest"]))["spec"]["egress"]
    assert rule == {"to": [{"namespaceSelector": {}}], "ports": [{"protocol": "TCP", "port": 8080}]}
    assert any(ADDRESSES["hush/hush-client"] in warning for warning in suggested["warnings"])


@pytest.mark.parametrize(
    "peer",
    [
        lambda guess: {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": guess}}},
        lambda guess: {"namespaceSelector": {}, "podSelector": {"matchLabels": {"app": f"{guess}-client"}}},
    ],
    ids=["namespace", "pod"],
)
async def test_a_tenants_what_if_does_not_depend_on_other_tenants_labels(console, peer):
    async def cut_flows(token, ingress):
        manifest = policy("shop/guess", "api")
        manifest["spec"]["ingress"] = ingress
        outcome = await ask(token, "what-if", manifest=yaml.safe_dump(manifest))
        return len(outcome["flows"]), outcome["checked"], outcome["warnings"]

    async with console(flow("hush/hush-client", "shop/api", "allowed")) as ask:
        right, wrong = ([{"from": [peer(guess)]}] for guess in (SECRET, "other"))
        assert await cut_flows("operator", right) != await cut_flows("operator", wrong)
        assert await cut_flows("tenant", right) == await cut_flows("tenant", wrong)
        assert "Not checked: 1 recent flows" in (await cut_flows("tenant", wrong))[2][0]
        assert (await cut_flows("tenant", []))[0] == 1


HOUR = 3600


def from_outside(address, verdict="allowed", second=0):
    return replace(flow("shop/web", "shop/api", verdict, second=second), source=Endpoint(address=address, port=1))


async def test_a_period_limits_the_rows_their_counts_what_if_and_suggest(console):
    always = [flow("shop/api", "shop/db", "allowed", second=hour * HOUR) for hour in (0, 1, 2, 3)]
    at_the_ends = [flow("shop/web", "shop/api", "allowed", second=hour * HOUR) for hour in (3, 0)]
    period = {"since": at(HOUR), "until": at(2 * HOUR)}
    async with console(*always, *at_the_ends) as ask:
        (row,) = (await ask("operator", f"flows?{urlencode(period)}"))["rows"]
        assert (row["first"], row["flow"]["time"], row["flow"]["packets"]) == (at(HOUR), at(2 * HOUR), 2)
        assert row["latest"] == {"time": at(3 * HOUR), "source_port": 40000 + 3 * HOUR, "packets": 1}
        closed = yaml.safe_dump(policy("shop/closed", "api"))
        for limits, has_web in (({}, True), (period, False)):
            assert bool((await ask("operator", "what-if", manifest=closed, **limits))["flows"]) == has_web
            suggested = await ask("operator", "suggest", namespace="shop", **limits)
            assert ("suggested-web" in suggested["policies"]) == has_web
        assert "give an age" in (await ask("operator", "suggest", 422, namespace="shop", since="soon"))["error"]


async def test_a_period_before_a_policy_has_the_verdict_of_that_time(console):
    leaving = [flow("shop/web", "shop/db", "allowed", direction="egress", second=second) for second in (0, HOUR)]
    arriving = [flow("shop/web", "shop/db", "allowed"), flow("shop/web", "shop/db", "dropped", second=HOUR)]
    async with console(*leaving, *arriving) as ask:
        for query, verdict in ((f"until={at(60)}", "allowed"), (f"since={at(60)}", "dropped")):
            assert [row["flow"]["verdict"] for row in (await ask("operator", f"flows?{query}"))["rows"]] == [verdict]
        assert "no connection" in (await ask("operator", "suggest", 422, namespace="shop", since=at(60)))["error"]


async def test_the_time_axis_counts_the_viewers_flows_by_verdict(console):
    own = [flow("shop/web", "shop/api", "allowed", second=second) for second in (0, 1, 6 * HOUR)]
    drop = flow("shop/web", "shop/db", "dropped", second=HOUR + 1)
    foreign = flow("hush/hush-client", "hush/hush-vault", "dropped", second=2 * HOUR)

    def bars(axis, verdict):
        start = (datetime.fromisoformat(axis["start"]) - START).total_seconds()
        return {start + at * axis["step"]: count for at, count in enumerate(axis["counts"][verdict]) if count}

    async with console(*own, drop, foreign) as ask:
        whole = await ask("operator", "flow-times")
        assert (bars(whole, "allowed"), bars(whole, "dropped")) == ({0: 2, 6 * HOUR: 1}, {HOUR: 1, 2 * HOUR: 1})
        assert bars(await ask("tenant", "flow-times"), "dropped") == {HOUR: 1}
        part = await ask("operator", f"flow-times?since={at(HOUR)}&until={at(HOUR + 599)}")
        assert (part["step"], len(part["counts"]["dropped"]), bars(part, "dropped")) == (30, 20, {HOUR: 1})
        assert (await ask("operator", f"flow-times?since={at(7 * HOUR)}"))["start"] is None


async def test_the_order_applies_to_all_rows_and_not_only_to_those_shown(console, monkeypatch):
    monkeypatch.setattr(connections, "MAX_ROWS", 1)
    busy = [from_outside("203.0.113.10", second=second) for second in (0, 1, 2)]
    others = [from_outside("203.0.113.9", second=3), from_outside("203.0.113.200", "dropped", 1)]
    async with console(*busy, *others) as ask:
        firsts = {"": "200", "-verdict": "9", "-count": "10", "-last": "9", "source": "9", "-source": "200"}
        for sort, host in firsts.items():
            (row,) = (await ask("operator", f"flows?sort={sort}"))["rows"]
            assert row["flow"]["source"]["address"] == f"203.0.113.{host}", sort
        await ask("operator", "flows?sort=colour", 400)


async def test_outside_addresses_share_a_row_for_each_pod_port_and_verdict(console):
    clients = [from_outside(f"203.0.113.{host}", second=host) for host in (*range(1, 31), 7)]
    clients[-1] = replace(clients[-1], time=START)
    async with console(
        *clients, from_outside("203.0.113.1", "dropped"), flow("shop/web", "shop/api", "allowed")
    ) as ask:
        table = await ask("operator", "flows?group=outside")
        assert len((await ask("operator", "flows"))["rows"]) == 32
    dropped, grouped, inside = table["rows"]
    assert (dropped["group"], inside["group"], table["counts"]["allowed"]) == (None, None, 2)
    assert (grouped["group"]["side"], grouped["group"]["count"], grouped["flow"]["packets"]) == ("source", 30, 31)
    assert grouped["group"]["busiest"][0] == {"address": "203.0.113.7", "packets": 2, "last": at(7)}


async def test_a_verdict_of_a_later_release_has_a_row(console):
    async with console(flow("shop/web", "shop/api", "mirrored")) as ask:
        assert (await ask("operator", "flows"))["counts"]["mirrored"] == 1
        assert not any(map(any, (await ask("operator", "flow-times"))["counts"].values()))


async def test_a_suggestion_warns_of_drops_first_and_of_each_other_kind_once(console):
    def to_outside(source):
        leaving = flow(source, "shop/api", "allowed", direction="egress")
        return replace(leaving, destination=Endpoint(address="203.0.113.1", port=443))

    async with console(to_outside("shop/web"), to_outside("shop/api")) as ask:
        suggested = await ask("operator", "suggest", namespace="shop")
    urgent, others = suggested["warnings"][: suggested["urgent"]], suggested["warnings"][suggested["urgent"] :]
    assert "no connection of db was recorded, so all of them will be dropped" in urgent
    (about_addresses,) = (text for text in others if "only the recorded outside addresses" in text)
    assert "the egress rule of api for tcp/443, the egress rule of web for tcp/443" in about_addresses
