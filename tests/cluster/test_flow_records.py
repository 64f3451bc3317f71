"""Flow records from real packets, and the policies that `policy suggest` writes from them."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import sys
import tempfile
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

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
    done = await commands.command(lab, "flows", "-n", "store", "--output=json", "--traffic=application", *options)
    return [json.loads(line) for line in done.stdout.splitlines()]


@contextlib.asynccontextmanager
async def recording_lab(export: Path) -> AsyncIterator[Lab]:
    """A lab with the example's application and without its policies, after the application has run."""
    objects = list(yaml.safe_load_all((ROOT / "examples/flow-records.yaml").read_text()))
    for deployment in (entry for entry in objects if entry["kind"] == "Deployment"):
        template = deployment["spec"]["template"]["metadata"]
        template["labels"] = {**template["labels"], "build": "1"}
    async with chart_lab(
        nodes=2, controller_args=["--flow-records=all"], cni_args=[f"--flow-export-dir={export}"]
    ) as lab:
        await lab.apply(yaml.safe_dump_all(one for one in objects if one["kind"] != "NetworkPolicy"))

        async def recorded() -> bool:
            return await connect(lab, TALKS) == TALKS and len(await flows(lab)) >= 2 * len(TALKS)

        await until(recorded, timeout=90, what="a flow at each end of each connection")
        yield lab


@pytest.fixture(scope="module")
def exports() -> Iterator[Path]:
    """The lab's machines have a /tmp of their own."""
    with tempfile.TemporaryDirectory(dir="/var/tmp") as directory:
        yield Path(directory)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab(exports: Path) -> AsyncIterator[Lab]:
    async with recording_lab(exports / "shared") as lab:
        yield lab


@pytest_asyncio.fixture(loop_scope="module")
async def own_lab(exports: Path) -> AsyncIterator[Lab]:
    """For a test that adds flows: the nodes keep them."""
    async with recording_lab(exports / "own") as lab:
        yield lab


@pytest.mark.packets("flow-records")
async def test_each_connection_has_a_flow_at_both_ends(lab: Lab) -> None:
    names = await pods(lab)
    seen = {
        (one["source"]["pod"], one["destination"]["pod"], one["destination"]["port"], one["direction"], one["verdict"])
        for one in await flows(lab)
    }
    assert seen == {(names[a], names[b], PORTS[b], way, "allowed") for a, b in TALKS for way in ("egress", "ingress")}


async def test_the_export_has_the_same_flows_as_the_agents(lab: Lab, exports: Path) -> None:
    """The controller names the exported flows, and the command names the others."""

    def without_time(recorded: list[dict]) -> list[str]:
        return sorted(json.dumps(flow | {"time": None}) for flow in recorded)

    async def same() -> bool:
        exported = await flows(lab, f"--flows={exports / 'shared'}")
        return bool(exported) and without_time(exported) == without_time(await flows(lab))

    await until(same, timeout=90, what="the same flows in the files and in the rings")


async def test_an_undisturbed_node_loses_no_record(lab: Lab) -> None:
    for number, node in enumerate(lab.node_names, 1):
        url = f"{lab.options.node_addresses(number)[0]}:10665/metrics"
        page = (await lab.node_exec(node, "curl", "-s", "--noproxy", "*", url)).stdout
        lost = [line for line in page.splitlines() if line.startswith("ovnbridge_flow_records_lost_total")]
        assert lost
        assert [line for line in lost if float(line.split()[-1])] == []


@pytest.mark.features
async def test_suggested_policies_keep_the_traffic_through_a_rollout_and_block_every_other_pair(
    own_lab: Lab, exports: Path
) -> None:
    lab, from_files = own_lab, f"--flows={exports / 'own'}"

    async def exported() -> bool:
        return len({(flow["source"]["pod"], flow["direction"]) for flow in await flows(lab, from_files)}) == 4

    await until(exported, timeout=60, what="both flows of both connections in the files")
    everything = set(itertools.permutations(PORTS, 2))
    as_json = await commands.command(lab, "policy", "suggest", "-n", "store", "--output=json")
    suggested = await commands.command(lab, "policy", "suggest", "-n", "store", from_files)
    assert json.loads(as_json.stdout)["items"] == [one for one in yaml.safe_load_all(suggested.stdout) if one]
    assert await connect(lab, everything) == everything
    await lab.apply(suggested.stdout)
    await settle(lab)
    assert await connect(lab, everything) == TALKS
    for name in PORTS:
        patch = {"spec": {"template": {"metadata": {"labels": {"build": "2"}}}}}
        await lab.kubectl("-n", "store", "patch", "deployment", name, "-p", json.dumps(patch))

    async def new_pods_talk() -> bool:
        builds = [pod["metadata"]["labels"]["build"] for pod in await lab.wait_pods("store")]
        return builds == ["2"] * len(PORTS) and await connect(lab, TALKS) == TALKS

    await until(new_pods_talk, timeout=120)
    assert await connect(lab, everything) == TALKS
    names = await pods(lab)

    async def drop_is_recorded() -> bool:
        dropped = {
            (flow["source"]["pod"], flow["destination"]["pod"]) for flow in await flows(lab, "--verdict=dropped")
        }
        return (names["web"], names["db"]) in dropped

    await until(drop_is_recorded)


TENANT = """
{apiVersion: v1, kind: Namespace, metadata: {name: store}}
---
{apiVersion: kubeovn.io/v1, kind: Vpc, metadata: {name: store}, spec: {namespaces: [store]}}
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: store-net, annotations: {ovnbridge.io/flow-records: none}}
spec: {vpc: store, cidrBlock: 10.57.0.0/24, namespaces: [store]}
"""
SERVER = """
import socket, time
connection = socket.create_server(("", 50051)).accept()[0]
for _ in range(600):
    connection.send(b"x")
    time.sleep(0.5)
"""
CLIENT = """
import socket, sys, time
while (connection := socket.socket()).connect_ex((sys.argv[1], 50051)):
    time.sleep(0.2)
print("open", flush=True)
while connection.recv(1):
    pass
"""


@pytest.mark.features
async def test_an_open_connection_is_recorded_as_midstream_and_an_unanswered_one_as_such() -> None:
    """Both ports of the open connection are ephemeral, so only the TCP flags show its direction."""
    async with contextlib.AsyncExitStack() as stack, chart_lab(nodes=1, controller_args=["--flow-records=all"]) as lab:

        async def start(pod: str, *arguments: str) -> asyncio.subprocess.Process:
            command = (*await lab.pod_prefix(pod, "store"), sys.executable, "-c", *arguments)
            process = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
            stack.push_async_callback(process.wait)  # it ends with the lab
            return process

        async def handshakes(*options: str) -> set[str]:
            return {flow["handshake"] for flow in await flows(lab, *options)}

        await lab.apply(TENANT)
        await lab.kubectl("wait", "--for=condition=Ready", "subnet/store-net", "--timeout=120s", timeout=130)
        for name in ("db", "app"):
            await lab.kubectl("-n", "store", "run", name, "--image=nginx")
        addresses = {pod["metadata"]["name"]: pod["status"]["podIP"] for pod in await lab.wait_pods("store")}
        await start("db", SERVER)
        client = await start("app", CLIENT, addresses["db"])
        assert await asyncio.wait_for(client.stdout.readline(), 60) == b"open\n"
        # A record needs the agent's collector, which a first recorded subnet has already made.
        await until(lambda: lab.vsctl("node1", "list", "Flow_Sample_Collector_Set"), timeout=60)
        await lab.kubectl("annotate", "subnet", "store-net", "--overwrite", "ovnbridge.io/flow-records=all")
        await until(handshakes, timeout=90, what="a record of the open connection")
        assert await handshakes() == {"midstream"}

        async def unanswered() -> bool:
            await lab.exec("app", "curl", "-s", "-m", "3.5", "192.0.2.1", namespace="store", check=False, timeout=30)
            return "unanswered" in await handshakes("--address=192.0.2.1")

        await until(unanswered, timeout=90)
