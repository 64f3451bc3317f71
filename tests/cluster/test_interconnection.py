"""Two clusters side by side, joined by OVN's own interconnection programs: pods of one reach pods of the other."""

from __future__ import annotations

import asyncio
import contextlib
import json
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import yaml
from cluster_harness import ROOT, running
from ovnbridge_lab import Lab
from ovnbridge_lab.options import Network

from tests.support.labs import chart_lab, join_underlays
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")

SECOND = Network(
    underlay="172.40.0.0/24",
    external="172.41.0.0/24",
    outside="203.0.114.0/24",
    pods="10.32.0.0/16",
    join="100.65.0.0/16",
)


async def run(*command: str) -> str:
    process = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
    output, _ = await process.communicate()
    assert process.returncode == 0, command
    return output.decode()


async def rename_chassis(lab: Lab) -> None:
    """A lab's chassis have the names of its nodes; among clusters they must be unique, as they are outside of labs."""
    for node in lab.node_names:
        daemon = lab.component(f"ovn-controller-{node}")
        await daemon.stop()
        await lab.sbctl("--if-exists", "chassis-del", node)
        await lab.vsctl(node, "set", "Open_vSwitch", ".", f"external_ids:system-id=west-{node}")
        await daemon.start()


@contextlib.asynccontextmanager
async def shared_databases(lab: Lab, directory: Path) -> AsyncIterator[None]:
    """The databases that both clusters read and write, on one's central machine."""
    async with contextlib.AsyncExitStack() as stack:
        address = lab.options.central_addresses[0]
        settings = (f"OVN_DBDIR={directory}", f"OVN_RUNDIR={directory}", f"POD_IP={address}", f"NODE_IPS={address}")
        for kind in ("nb", "sb"):
            server = ("env", *settings, "TS_NUM=3", sys.executable, "-m", "ovnbridge.ovn", "ic-db", kind)
            await stack.enter_async_context(running(lab, "central", *server))
        yield


def controller(lab: Lab) -> tuple[str, ...]:
    address = lab.options.central_addresses[0]
    return (
        *(sys.executable, "-m", "ovnbridge", "--role=ic-controller", f"--kubeconfig={lab.directory}/nodes.kubeconfig"),
        *(f"--ovn-nb-addr=tcp:{address}:6641", f"--ovn-sb-addr=tcp:{address}:6642"),
    )


async def configure(lab: Lab, zone: str, host: str, gateways: str, enabled: str = "true") -> None:
    example = yaml.safe_load((ROOT / "examples/interconnection.yaml").read_text())
    example["data"] |= {"enable-ic": enabled, "az-name": zone, "ic-db-host": host, "gw-nodes": gateways}
    await lab.apply(json.dumps(example))


@pytest.mark.packets("interconnection")
async def test_pods_of_two_clusters(tmp_path: Path) -> None:
    async with (
        chart_lab(nodes=2) as east,
        chart_lab(nodes=2, network=SECOND) as west,
        contextlib.AsyncExitStack() as stack,
    ):
        labs = {"east": east, "west": west}
        await join_underlays(labs)
        await rename_chassis(west)
        await stack.enter_async_context(shared_databases(east, tmp_path))
        host = east.options.central_addresses[0]
        inside = await east.remote.in_machine("central")
        pods = {}
        for name, lab in labs.items():
            await configure(lab, name, host, "node1,node2")
            await stack.enter_async_context(running(lab, "central", *controller(lab)))
            for node in ("node1", "node2"):
                await lab.kubectl(
                    "run", f"{name}-{node}", "--image=x", f'--overrides={{"spec":{{"nodeName":"{node}"}}}}'
                )
            pods |= {p["metadata"]["name"]: p["status"]["podIP"] for p in await lab.wait_pods("default")}

        async def reached(lab: Lab, source: str, target: str) -> bool:
            done = await lab.exec(source, "ping", "-c1", "-W1", pods[target], check=False)
            return done.returncode == 0

        for lab, source, target in (
            (east, "east-node1", "west-node2"),
            (east, "east-node2", "west-node1"),
            (west, "west-node2", "east-node2"),
        ):
            await until(lambda a=lab, b=source, c=target: reached(a, b, c), timeout=30, what=f"{source} to {target}")
        prefixes = await east.nbctl("--bare", "--columns=ip_prefix", "find", "logical_router_static_route")
        assert "10.32.0.1/16" in prefixes
        assert "100.65" not in prefixes, "nodes' addresses in the overlay are nobody else's business"
        policies = await east.nbctl("lr-policy-list", "ovn-cluster")
        assert "ip4.dst == 10.32.0.0/16" in policies
        # The guide's repair of a router with another cluster's UUID.
        await west.nbctl("lr-del", "ovn-cluster")
        await until(lambda: reached(west, "west-node1", "east-node2"), timeout=30, what="routes of a new router")
        # One leaves: nothing of the other one is left there, and its own address is free for others.
        await configure(west, "west", host, "node1", enabled="false")

        async def left() -> bool:
            rows = await west.nbctl("--columns=name", "list", "logical_switch")
            routes = await west.nbctl("--bare", "--columns=ip_prefix", "find", "logical_router_static_route")
            zones = await run(*inside, "ovn-ic-sbctl", f"--db=tcp:{host}:6646", "--bare", "list", "Availability_Zone")
            return '"ts"' not in rows and " ts\n" not in rows and "10.16" not in routes and "west" not in zones

        await until(left, what="one cluster gone from the other")
        assert not await reached(east, "east-node1", "west-node1")
