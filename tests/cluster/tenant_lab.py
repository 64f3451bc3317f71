"""Objects and checks for dual-stack labs with tenant networks."""

from __future__ import annotations

import asyncio
import json

from tests.boundary.neighbours import cluster_ips
from tests.support.manifests import custom_resource
from tests.support.traffic import PATIENCE, ask
from tests.support.waiting import until


def thing(version, kind, key, annotations=None, labels=None, **fields):
    space, _, name = key.rpartition("/")
    metadata = {"name": name, "annotations": annotations or {}, "labels": labels or {}}
    return {
        "apiVersion": version,
        "kind": kind,
        "metadata": metadata | ({"namespace": space} if space else {}),
        **fields,
    }


def numbered_service(key, number, annotations=None, **spec):
    space = key.partition("/")[0]
    defaults = {
        "type": "NodePort",
        "selector": {"name": space},
        "ports": [{"name": "http", "port": 80, "nodePort": 30000 + number}],
        "ipFamilyPolicy": "RequireDualStack",
        "clusterIP": cluster_ips(number)[0],
        "clusterIPs": cluster_ips(number),
    }
    return thing("v1", "Service", key, annotations, spec=defaults | spec)


def external_network():
    excluded = ["172.31.0.1..172.31.0.127", "fd00:172:31::1..fd00:172:31::127"]
    physical = "172.31.0.0/24,fd00:172:31::/64"
    return (
        custom_resource("ProviderNetwork", "uplink", defaultInterface="eth1"),
        custom_resource("Vlan", "uplink", provider="uplink", id=0),
        custom_resource("Subnet", "external", vlan="uplink", cidrBlock=physical, excludeIps=excluded),
    )


async def patch(lab, *target, **spec):
    await lab.kubectl("patch", *target, "--type=merge", "-p", json.dumps({"spec": spec}))


async def all_answer(lab, requests):
    """Wait until each request gets an answer, and return its first word."""

    async def first_word(request):
        return (await until(lambda: ask(lab, *request), f"an answer to {request}", PATIENCE))[0]

    return [await first_word(request) for request in requests]


async def open_among(lab, requests):
    answers = await asyncio.gather(*(ask(lab, *request) for request in requests))
    return [request for request, answer in zip(requests, answers) if answer]
