"""A running controller reports unsupported objects through the API server, and then stops writing."""

from __future__ import annotations

from tests.faults.commands import command
from tests.faults.harness import Harness
from tests.support.ovsdb import eventually


async def test_events_conditions_and_plan() -> None:
    async with Harness() as harness:
        harness._end_controller()  # as in a takeover, the objects are older than the controller
        meta = {"name": "ovn-vpc-nat-config", "namespace": "kube-system"}
        config = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": meta, "data": {"apiNadProvider": "a"}}
        harness.create("", "v1", "configmaps", config)
        vpc = {"kind": "Vpc", "metadata": {"name": "f"}, "spec": {"bfdPort": {"enabled": True, "ip": "10.255.255.255"}}}
        harness.create("kubeovn.io", "v1", "vpcs", {"apiVersion": "kubeovn.io/v1", **vpc})
        harness.start()
        await harness.settle()

        def warned() -> set[str]:
            return {e["involvedObject"]["kind"] for e in harness.objects("", "events") if e["reason"] == "NotSupported"}

        def conditions() -> list[tuple[str, str]]:
            (found,) = (one for one in harness.objects("kubeovn.io", "vpcs") if one["metadata"]["name"] == "f")
            return [(c["type"], c["status"]) for c in found.get("status", {}).get("conditions", ())]

        await eventually(lambda: ("Supported", "False") in conditions(), "the condition", 30)
        await eventually(lambda: warned() == {"ConfigMap", "Vpc"}, "both events", 30)
        _, report, err = await command(harness, "plan")
        assert {found["kind"] for found in report["summary"]["obstacles"]} == {"ConfigMap", "Vpc"}, err
        assert [operation for operation in report["operations"] if operation.get("key") == "f"] == []
