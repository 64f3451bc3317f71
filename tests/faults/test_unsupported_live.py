"""A running controller reports unsupported objects through the API server, and then stops writing."""

from __future__ import annotations

from tests.faults.commands import command
from tests.faults.harness import Harness
from tests.support.ovsdb import eventually


async def test_events_conditions_and_plan() -> None:
    async with Harness() as harness:
        harness._end_controller()  # as in a takeover, the objects are older than the controller
        meta = {"name": "ovn-external-gw-config", "namespace": "kube-system"}
        harness.create("", "v1", "configmaps", {"apiVersion": "v1", "kind": "ConfigMap", "metadata": meta})
        fip = {"kind": "OvnFip", "metadata": {"name": "f"}, "spec": {"ovnEip": "e", "ipName": "web.a"}}
        harness.create("kubeovn.io", "v1", "ovn-fips", {"apiVersion": "kubeovn.io/v1", **fip})
        harness.start()
        await harness.settle()

        def warned() -> set[str]:
            return {e["involvedObject"]["kind"] for e in harness.objects("", "events") if e["reason"] == "NotSupported"}

        def conditions() -> list[tuple[str, str]]:
            (found,) = harness.objects("kubeovn.io", "ovn-fips")
            return [(c["type"], c["status"]) for c in found.get("status", {}).get("conditions", ())]

        await eventually(lambda: conditions() == [("Supported", "False")], "the condition", 30)
        await eventually(lambda: warned() == {"ConfigMap", "OvnFip"}, "both events", 30)
        _, report, err = await command(harness, "plan")
        assert {found["kind"] for found in report["summary"]["obstacles"]} == {"ConfigMap", "OvnFip"}, err
        assert [operation for operation in report["operations"] if operation.get("key") == "f"] == []
