"""Under Kube-OVN's RBAC and older CRDs, a missing permission or field costs one feature and one warning."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
import yaml
from kube_harness import NOON, Table, Wanted, running, until

from ovnbridge.engine.items import Status
from ovnbridge.kube.cache import Cache
from ovnbridge.kube.writer import Writer
from ovnbridge.model.crd.base import Condition
from ovnbridge.model.crd.subnet import Subnet, SubnetStatus
from ovnbridge.model.kube import Namespace
from ovnbridge.model.resource import BGP_CONF, CUSTOM_RESOURCE_DEFINITION, REPLICA_SET, SUBNET


def watching(connection, resource, decoder=Namespace):
    table = Table()
    cache = Cache(connection=connection, sink=table)
    cache.want(resource, decoder, optional=True)
    return cache, table


def warnings(caplog, text):
    return [record for record in caplog.records if record.getMessage().startswith(text)]


@pytest.mark.parametrize(("resource", "expected_warnings"), [(REPLICA_SET, 1), (BGP_CONF, 0)], ids=["served", "no CRD"])
async def test_a_role_starts_without_a_dispensable_kind(server, connection, caplog, resource, expected_warnings):
    server.faults.fail(403, count=None, match=f"/{resource.plural}")
    cache, table = watching(connection, resource)
    async with running(cache.run()):
        await asyncio.wait_for(cache.synced(), 30)
    assert table.unserved == {resource.kind}
    assert len(warnings(caplog, "permission is missing")) == expected_warnings


async def test_a_role_waits_for_a_kind_whose_rows_it_would_delete(server, custom, caplog):
    server.faults.fail(403, count=None, match="/bgp-confs")
    cache, _ = watching(custom, BGP_CONF)
    async with running(cache.run()):
        await until(lambda: warnings(caplog, "list failed"))
        assert cache.unsynced() == [BGP_CONF.kind]


async def test_a_field_that_the_crd_lacks_is_sent_once(server, connection, caplog):
    definition = yaml.safe_load(Path("manifests/crds/subnets.yaml").read_text())
    fields = definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["status"]["properties"]
    del fields["activateGateway"], fields["conditions"]["items"]["properties"]["observedGeneration"]
    await connection.create(CUSTOM_RESOURCE_DEFINITION, "", definition)
    await connection.create(SUBNET, "", {"metadata": {"name": "a"}, "spec": {"cidrBlock": "10.0.0.0/24"}})
    cache, table = watching(connection, SUBNET, Subnet)
    wanted = Wanted()
    writer = Writer(
        connection=connection,
        resources={"Subnet": SUBNET},
        desired=wanted,
        objects=table,
        observe=cache.observe,
        version=cache.version,
        now=lambda: NOON,
    )
    ready = (Condition(type="Ready", status="True"),)

    async def patches_after(status):
        wanted.by_object["Subnet", "a"] = [Status("Subnet", "a", status)]
        for _ in range(3):
            writer.touch("Subnet", "a")
            await asyncio.wait_for(writer.settled(), 30)
        return writer.stats.requests["patch", "Subnet"]

    async with running(cache.run(), writer.run()):
        await asyncio.wait_for(cache.synced(), 30)
        assert await patches_after(SubnetStatus(conditions=ready, activate_gateway="n1")) == 1
        assert await patches_after(SubnetStatus(conditions=ready, activate_gateway="n1", v4_using_ips=1)) == 2
    assert (await connection.get(SUBNET, "", "a"))["status"]["v4usingIPs"] == 1
    assert len(warnings(caplog, "field is missing in the CRD")) == 2
