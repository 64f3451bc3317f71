"""While a policy, a security group and an isolated VPC cannot be compiled, what they denied stays denied."""

from __future__ import annotations

import asyncio
import json
import os

import pytest

from tests.support import commands
from tests.support.labs import chart_lab
from tests.support.manifests import apply, custom_resource
from tests.support.traffic import PATIENCE, ask, expect, namespace, server, wait_for_rows
from tests.support.waiting import until

pytestmark = pytest.mark.features

EXTENSION = """
from ovnbridge.engine.feature import Feature
from ovnbridge.engine.engine import Engine

class Planted(Exception):
    pass

def run(engine, reader, unit, compile_object=Engine.run):
    metadata = getattr(reader.get(engine._units[unit.unit].table, unit.key), "metadata", None)
    if metadata is not None and metadata.annotation("fails") == unit.unit:
        raise Planted
    return compile_object(engine, reader, unit)

Engine.run = run
FEATURE = Feature(name="planted")
"""
"""Makes a unit raise for an object that names it in the annotation `fails`."""
FAILING = {"NetworkPolicy": "network-policy", "SecurityGroup": "security-group", "Vpc": "vpc-isolation"}
RESOURCES = {"SecurityGroup": "security-groups"}
CLIENT, SELECTED, MEMBER, INSIDE = "10.16.7.1", "10.16.7.2", "10.16.7.3", "10.70.0.10"
DENIED = (("shop/client", SELECTED), ("shop/client", MEMBER), ("fabric", INSIDE))
POLICY = {
    "apiVersion": "networking.k8s.io/v1",
    "kind": "NetworkPolicy",
    "metadata": {"name": "closed", "namespace": "shop"},
    "spec": {"podSelector": {"matchLabels": {"name": "selected"}}},
}
OBJECTS = (
    *map(namespace, ("shop", "inside", "other")),
    custom_resource("ProviderNetwork", "net1", defaultInterface="eth1"),
    custom_resource("Vlan", "untagged", id=0, provider="net1"),
    custom_resource("Subnet", "external", vlan="untagged", cidrBlock="172.31.0.0/24"),
    custom_resource("OvnEip", "closed-external", type="lrp", v4Ip="172.31.0.8"),
    custom_resource("Vpc", "closed", enableExternal=True, namespaces=["inside"]),
    custom_resource("Subnet", "inside", vpc="closed", cidrBlock="10.70.0.0/24", namespaces=["inside"]),
    custom_resource("SecurityGroup", "closed", {"ovnbridge.io/namespaces": "shop"}),
    POLICY,
)


@pytest.fixture
async def lab(tmp_path, monkeypatch):
    (tmp_path / "planted.py").write_text(EXTENSION)
    package = tmp_path / "planted-1.dist-info"
    package.mkdir()
    (package / "METADATA").write_text("Metadata-Version: 2.1\nName: planted\nVersion: 1\n")
    (package / "entry_points.txt").write_text("[ovnbridge.features]\nplanted = planted:FEATURE\n")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    async with chart_lab(nodes=1) as lab:
        await lab.kubectl("label", "node", "node1", "ovn.kubernetes.io/external-gw=true")
        await apply(lab, *OBJECTS)
        await apply(
            lab,
            server("shop/client", "node1", addresses=[CLIENT]),
            server("shop/selected", "node1", addresses=[SELECTED]),
            server("shop/member", "node1", addresses=[MEMBER], security_groups="closed"),
            server("inside/web", "node1", addresses=[INSIDE]),
        )
        await lab.wait_pods(timeout=2 * PATIENCE)
        await lab.node_exec("fabric", "ip", "route", "add", "10.70.0.0/24", "via", "172.31.0.8")
        await wait_for_rows(lab, "Logical_Router_Port", "name=closed-external")
        yield lab


async def test_a_denied_connection_stays_denied_and_other_pods_start(lab):
    async def warned_kinds():
        events = json.loads(await lab.kubectl("get", "events", "-A", "-o", "json"))["items"]
        return sorted(event["involvedObject"]["kind"] for event in events if event["reason"] == "InternalError")

    async def all_are_warned():
        return await warned_kinds() == sorted(FAILING)

    async def assert_served_and_closed(name, address):
        await apply(lab, server(f"other/{name}", "node1", addresses=[address]))
        await lab.wait_pods("other", 2 * PATIENCE)
        await expect(lab, "shop/client", address, [name, CLIENT])
        assert await asyncio.gather(*(ask(lab, *connection) for connection in DENIED)) == [[], [], []]

    for kind, unit in FAILING.items():
        await lab.kubectl("annotate", "-n", "shop", RESOURCES.get(kind, kind), "closed", f"fails={unit}")
    await until(all_are_warned, timeout=PATIENCE)
    await assert_served_and_closed("before", "10.16.7.8")
    await lab.component("controller").restart()
    await assert_served_and_closed("after", "10.16.7.9")
    assert await all_are_warned(), "the new process repeats no event"

    findings = json.loads((await commands.command(lab, "doctor", "--output=json")).stdout)["findings"]
    named = {name for finding in findings if finding["check"] == "internal-error" for name in finding["objects"]}
    assert named == {"NetworkPolicy shop/closed", "SecurityGroup closed", "Vpc closed"}
    checked = await commands.command(lab, "policy", "check", "shop/client", "other/after", "80")
    assert checked.stdout.startswith("allowed")
    assert "not compiled: Vpc closed" in checked.stderr

    # The control: each server answers once its object no longer denies.
    await lab.kubectl("delete", "-n", "shop", "NetworkPolicy/closed", "security-groups/closed")
    await lab.kubectl("annotate", "--overwrite", "Vpc", "closed", "fails-", "ovnbridge.io/isolation=false")
    for connection in DENIED:
        await until(lambda connection=connection: ask(lab, *connection), str(connection), PATIENCE)
