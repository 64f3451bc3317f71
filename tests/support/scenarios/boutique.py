"""Online Boutique in a lab. Its manifest's environment variables specify which workload calls which Service."""

from __future__ import annotations

import asyncio
from pathlib import Path

import yaml

from tests.support.reference import REFERENCE_FILES

ROOT = Path(__file__).parents[3]
MANIFEST = REFERENCE_FILES / "apps/online-boutique.yaml"
NAMESPACE = "boutique"
OUTSIDE = "203.0.113.10"


def objects(version="v1"):
    """Return the application with a label `version` in each pod template, and in no selector."""
    documents = [document for document in yaml.safe_load_all(MANIFEST.read_text()) if document]
    for document in documents:
        document["metadata"]["namespace"] = NAMESPACE
        if document["kind"] == "Deployment":
            document["spec"]["template"]["metadata"]["labels"]["version"] = version
    return [{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}}, *documents]


def calls():
    """Return the pairs of a workload and the `SERVICE:PORT` that it calls."""
    services = {document["metadata"]["name"] for document in objects() if document["kind"] == "Service"}
    pairs = set()
    for deployment in (document for document in objects() if document["kind"] == "Deployment"):
        for container in deployment["spec"]["template"]["spec"]["containers"]:
            addresses = (entry["value"] for entry in container.get("env", ()) if entry["name"].endswith("_ADDR"))
            pairs |= {(deployment["metadata"]["name"], text) for text in addresses if text.split(":")[0] in services}
    return pairs


async def deploy(lab, version="v1"):
    """Apply a version, and wait until only its pods are left."""
    await lab.apply(yaml.safe_dump_all(objects(version)))
    for deployment in (await lab.kubectl("-n", NAMESPACE, "get", "deployment", "-o", "name")).split():
        await lab.kubectl("-n", NAMESPACE, "rollout", "status", deployment, timeout=300)


async def answered(lab, pairs):
    """Try each pair of a workload and a `HOST:PORT` once, and return those that get an answer."""
    pods = (pod["metadata"] for pod in await lab.wait_pods(NAMESPACE))
    names = {pod["labels"]["app"]: pod["name"] for pod in pods if "deletionTimestamp" not in pod}
    room, ordered = asyncio.Semaphore(4), sorted(pairs)

    async def call(client, server):
        async with room:
            curl = ("curl", "-sf", "--noproxy", "*", "-m", "3", server)
            return await lab.exec(names[client], *curl, namespace=NAMESPACE, check=False, timeout=30)

    results = await asyncio.gather(*(call(*pair) for pair in ordered))
    return {pair for pair, result in zip(ordered, results) if not result.returncode}


async def visit(lab):
    """Return whether a client outside the cluster gets an answer from the frontend's node port on each node."""
    port = await lab.kubectl("-n", NAMESPACE, "get", "service", "frontend-external", "-o=jsonpath={..nodePort}")
    numbers = range(1, len(lab.node_names) + 1)
    urls = (f"{lab.options.node_addresses(number)[0]}:{port.strip()}" for number in numbers)
    return [not (await lab.outside_exec("curl", "-sf", "-m", "3", url, check=False)).returncode for url in urls]
