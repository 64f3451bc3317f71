"""The controller changes no field that server-side apply manages, so a second apply has no conflict."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
import yaml
from ovnbridge_lab.kubernetes import find_binaries

from tests.support.labs import chart_lab
from tests.support.manifests import custom_resource
from tests.support.waiting import until

pytestmark = [
    pytest.mark.real_kubernetes,
    pytest.mark.timeout(1200),
    pytest.mark.skipif(find_binaries() is None, reason="the real control plane is not built: run `make kube`"),
]
EXAMPLES = Path(__file__).parents[2] / "examples"
UNNORMALISED = (
    custom_resource(
        "Subnet", "excludes", cidrBlock="10.162.0.0/24", excludeIps=["10.162.0.200", "10.162.0.9..10.162.0.9"]
    ),
    custom_resource(
        "Subnet", "host-bits", cidrBlock="10.163.0.7/24,fd00:0163::/64", gateway="10.163.0.1", gatewayNode="node1"
    ),
    custom_resource("ProviderNetwork", "old", defaultInterface="eth9"),
    custom_resource("Vlan", "old", provider="old", vlanId=77),
)


def example_objects():
    """Return the objects of Kube-OVN's kinds in the examples. Of two with one name, the first is taken."""
    objects = {}
    for path in sorted(EXAMPLES.glob("*.yaml")):
        for document in yaml.safe_load_all(path.read_text()):
            if document and document.get("apiVersion") == "kubeovn.io/v1":
                document["metadata"].pop("namespace", None)
                objects.setdefault((document["kind"], document["metadata"]["name"]), document)
    return list(objects.values())


async def test_a_second_apply_changes_nothing():
    manifest = json.dumps({"apiVersion": "v1", "kind": "List", "items": [*UNNORMALISED, *example_objects()]})
    reason = "the examples contradict each other, and the controller must leave rejected objects alone too"
    async with chart_lab(nodes=1, kubernetes="real", webhook=False, reason=reason) as lab:

        async def generations():
            query = "jsonpath={range .items[*]}{.kind} {.metadata.name} {.metadata.generation}, {end}"
            return await lab.kubectl("get", "-f", "-", "-o", query, input=manifest)

        async def is_quiet():
            before = await generations()
            await lab.nbctl("--wait=hv", "sync")
            return before if before == await generations() else None

        await lab.kubectl("apply", "--server-side", "-f", "-", input=manifest)
        await lab.kubectl("wait", "--for=condition=Ready", "--timeout=100s", "subnet/excludes", "subnet/host-bits")
        before = await until(is_quiet, timeout=300)
        await lab.kubectl("apply", "--server-side", "-f", "-", input=manifest)
        assert await generations() == before
        networks = await lab.nbctl(
            "--bare", "--columns=networks", "list", "Logical_Router_Port", "ovn-cluster-host-bits"
        )
        assert networks.split() == ["10.163.0.1/24", "fd00:163::1/64"]
