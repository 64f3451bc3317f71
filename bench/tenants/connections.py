"""`python -m bench connections`: what a public address and a peering of each tenant add to a new pod's first packet."""

from __future__ import annotations

import asyncio
import dataclasses
import json
import statistics
from pathlib import Path
from typing import Final

from bench import rest
from bench.cluster.site import Site
from bench.generate import Object
from bench.report import Measurement
from bench.rest import Address, Rest
from bench.settings import Settings
from bench.tenants import neighbour, objects, population, scenario
from bench.tenants.population import Population

_GROUP: Final = objects.TENANT_API.split("/")
_SECONDS: Final = 25.0
_PODS: Final = 40
"""More than start in that time."""


async def run(settings: Settings, directory: Path) -> list[Measurement]:
    """Measure with both, and before and after that without them."""
    settings = dataclasses.replace(settings, tenant_networks=True)
    size = max(settings.sizes_wanted or (30 if settings.small else 300,))
    async with scenario.populated(settings, directory, in_pairs=True) as (running, tenants, server):
        await tenants.grow(size)
        without = await _waits(running, tenants, server)
        await _connect(running, tenants.numbers)
        connected = await _waits(running, tenants, server)
        await _disconnect(running, tenants.numbers)
        without += await _waits(running, tenants, server)
    value, baseline = statistics.median(connected), statistics.median(without)
    return [
        Measurement(name=f"connections_{size}_first_packet_s", value=value, unit="s", baseline=baseline),
        Measurement(name=f"connections_{size}_first_packet", value=round(value / baseline, 2), unit="ratio", most=1.2),
    ]


async def _waits(running: Site, tenants: Population, server: str) -> list[float]:
    await running.workload.probes.prepare(_PODS)
    await running.meter.settled()
    return await neighbour.waits_of_new_pods(running, tenants, server, _SECONDS)


async def _patch_spec(client: Rest, plural: str, namespace: str, name: str, **spec: object) -> None:
    path = rest.path(_GROUP[0], _GROUP[1], plural, namespace, name)
    await client.request("PATCH", path, json.dumps({"spec": spec}).encode(), rest.MERGE)


def _public_address(namespace: str) -> Object:
    metadata = {"name": "web", "namespace": namespace}
    spec = {"target": {"name": "pod-0"}}
    return {"apiVersion": objects.TENANT_API, "kind": "PublicAddress", "metadata": metadata, "spec": spec}


async def _connect(running: Site, numbers: list[int]) -> None:
    names = list(map(objects.tenant_name, numbers))
    async with rest.connection(Address(running.api.kubeconfig)) as client:
        await _patch_spec(client, "networkclasses", "", "teams", publicAddresses=True, peering={})
        for place, name in enumerate(names):
            await population.create(client, [_public_address(name)])
            peer = {"namespace": names[place ^ 1], "name": "main"}
            await _patch_spec(client, "tenantnetworks", name, "main", peers=[peer])
    await _until_nb_has(running, len(names))


async def _disconnect(running: Site, numbers: list[int]) -> None:
    async with rest.connection(Address(running.api.kubeconfig)) as client:
        for name in map(objects.tenant_name, numbers):
            await client.request("DELETE", rest.path(_GROUP[0], _GROUP[1], "publicaddresses", name, "web"))
            await _patch_spec(client, "tenantnetworks", name, "main", peers=None)
    await _until_nb_has(running, 0)


async def _until_nb_has(running: Site, count: int) -> None:
    """Wait until so many tenants have a floating IP and a port to their peer."""
    for table, condition in (("NAT", "type=dnat_and_snat"), ("Logical_Router_Port", "peer!=[]")):
        while len((await running.lab.nbctl("--bare", "--columns=_uuid", "find", table, condition)).split()) != count:
            await asyncio.sleep(3)
