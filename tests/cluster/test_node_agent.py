"""What the node agent does for pods beyond connecting them, with packets: probes into custom VPCs."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from typing import Any

import pytest
import pytest_asyncio
from conftest import until
from ovnbridge_lab import Lab

from tests.support.manifests import apply

pytestmark = pytest.mark.asyncio(loop_scope="module")

Json = dict[str, Any]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab() -> AsyncIterator[Lab]:
    async with Lab(nodes=2, cni_args=("--enable-tproxy",)) as lab:
        yield lab


def made(kind: str, name: str, **spec: Any) -> Json:
    return {"apiVersion": "kubeovn.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


async def test_probes_into_a_custom_vpc(lab: Lab) -> None:
    """A kubelet cannot reach such a pod; an open port and an answer pass, a closed port fails."""
    serve = ["python3", "-c", "import http.server as h; h.test(h.SimpleHTTPRequestHandler, port=8080)"]
    probes = {
        "http": {"httpGet": {"path": "/", "port": "web"}},
        "open": {"tcpSocket": {"port": 8080}},
        "closed": {"tcpSocket": {"port": 8081}},
        "missing": {"httpGet": {"path": "/no-such-file", "port": 8080}},
    }
    await apply(
        lab,
        made("Vpc", "tenant"),
        made("Subnet", "inner", vpc="tenant", cidrBlock="10.90.0.0/24,fd00:90::/120", gateway="10.90.0.1,fd00:90::1"),
        *(
            {
                "apiVersion": "v1",
                "kind": "Pod",
                "metadata": {"name": name, "annotations": {"ovn.kubernetes.io/logical_switch": "inner"}},
                "spec": {
                    "nodeName": "node1",
                    "containers": [
                        {
                            "name": "c",
                            "image": "x",
                            "command": serve,
                            "ports": [{"name": "web", "containerPort": 8080}],
                            "readinessProbe": {**probe, "periodSeconds": 1},
                        }
                    ],
                },
            }
            for name, probe in probes.items()
        ),
    )

    async def ready() -> dict[str, bool]:
        pods = json.loads(await lab.kubectl("get", "pods", "-o", "json"))["items"]
        return {
            pod["metadata"]["name"]: any(s["ready"] for s in pod["status"].get("containerStatuses", ())) for pod in pods
        }

    async def answered() -> bool:
        found = await ready()
        return found["http"] and found["open"]

    await until(answered, what="probes that pass")

    async def refused() -> bool:
        events = json.loads(await lab.kubectl("get", "events", "-o", "json"))["items"]
        return {"closed", "missing"} <= {e["involvedObject"]["name"] for e in events if e["reason"] == "Unhealthy"}

    await until(refused, what="probes that fail")
    assert await ready() == {"http": True, "open": True, "closed": False, "missing": False}
