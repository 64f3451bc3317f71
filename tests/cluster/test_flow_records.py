"""Flow records from real packets, and the policies that `policy suggest` writes from them."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
from collections.abc import AsyncIterator

import pytest
import pytest_asyncio
import yaml
from cluster_harness import ROOT, has_sampling, settle
from ovnbridge_lab import Lab

from tests.support import commands
from tests.support.labs import chart_lab
from tests.support.waiting import until

pytestmark = [
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(not has_sampling(), reason="this OVN has no sampling: use tools/with-image-programs"),
]

PORTS = {"web": 8080, "api": 8080, "db": 5432}
TALKS = {("web", "api"), ("api", "db")}


async def pods(lab: Lab) -> dict[str, str]:
    return {pod["metadata"]["labels"]["app"]: pod["metadata"]["name"] for pod in await lab.wait_pods("store")}


async def connect(lab: Lab, pairs: set[tuple[str, str]]) -> set[tuple[str, str]]:
    """Try each pair of client and Service, and return those that get an answer."""
    names, ordered = await pods(lab), sorted(pairs)
    curl = ("curl", "-sf", "--noproxy", "*", "-m", "2")
    tries = (lab.exec(names[a], *curl, f"{b}.store:{PORTS[b]}", namespace="store", check=False) for a, b in ordered)
    return {pair for pair, done in zip(ordered, await asyncio.gather(*tries)) if not done.returncode}


async def flows(lab: Lab, *options: str) -> list[dict]:
    done = await commands.command(lab, "flows", "-n", "store", "--output=json", *options)
    return [json.loads(line) for line in done.stdout.splitlines()]


@contextlib.asynccontextmanager
async def recording_lab() -> AsyncIterator[Lab]:
    """A lab with the example's application and without its policies, after the application has run."""
    objects = yaml.safe_load_all((ROOT / "examples/flow-records.yaml").read_text())
    async with chart_lab(nodes=2, controller_args=["--flow-records=all"]) as lab:
        await lab.apply(yaml.safe_dump_all(one for one in objects if one["kind"] != "NetworkPolicy"))

        async def recorded() -> bool:
            return await connect(lab, TALKS) == TALKS and len(await flows(lab)) >= 2 * len(TALKS)

        await until(recorded, timeout=90, what="a flow at each end of each connection")
        yield lab


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab() -> AsyncIterator[Lab]:
    async with recording_lab() as lab:
        yield lab


@pytest_asyncio.fixture(loop_scope="module")
async def own_lab() -> AsyncIterator[Lab]:
    """For a test that adds flows: the nodes keep them."""
    async with recording_lab() as lab:
        yield lab


@pytest.mark.packets("flow-records")
async def test_each_connection_has_a_flow_at_both_ends(lab: Lab) -> None:
    names = await pods(lab)
    seen = {
        (one["source"]["pod"], one["destination"]["pod"], one["destination"]["port"], one["direction"], one["verdict"])
        for one in await flows(lab)
    }
    assert seen == {(names[a], names[b], PORTS[b], way, "allowed") for a, b in TALKS for way in ("egress", "ingress")}


async def test_an_undisturbed_node_loses_no_record(lab: Lab) -> None:
    for number, node in enumerate(lab.node_names, 1):
        url = f"{lab.options.node_addresses(number)[0]}:10665/metrics"
        page = (await lab.node_exec(node, "curl", "-s", "--noproxy", "*", url)).stdout
        lost = [line for line in page.splitlines() if line.startswith("ovnbridge_flow_records_lost_total")]
        assert lost
        assert [line for line in lost if float(line.split()[-1])] == []


@pytest.mark.features
async def test_suggested_policies_keep_the_traffic_and_block_every_other_pair(own_lab: Lab) -> None:
    lab = own_lab
    everything = set(itertools.permutations(PORTS, 2))
    as_json = await commands.command(lab, "policy", "suggest", "-n", "store", "--output=json")
    suggested = await commands.command(lab, "policy", "suggest", "-n", "store")
    assert json.loads(as_json.stdout)["items"] == [one for one in yaml.safe_load_all(suggested.stdout) if one]
    assert await connect(lab, everything) == everything
    await lab.apply(suggested.stdout)
    await settle(lab)
    assert await connect(lab, everything) == TALKS
    await lab.kubectl("delete", "pod", "--all", "-n", "store")

    async def new_pods_talk() -> bool:
        return len(await pods(lab)) == len(PORTS) and await connect(lab, TALKS) == TALKS

    await until(new_pods_talk, timeout=60)
    assert await connect(lab, everything) == TALKS
    names = await pods(lab)

    async def drop_is_recorded() -> bool:
        dropped = {
            (flow["source"]["pod"], flow["destination"]["pod"]) for flow in await flows(lab, "--verdict=dropped")
        }
        return (names["web"], names["db"]) in dropped

    await until(drop_is_recorded)
