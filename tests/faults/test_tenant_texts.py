"""Whatever text a tenant writes on its pods, other pods get their ports, and the tenant's report the error."""

from __future__ import annotations

from tests.faults.hostile_harness import HostileHarness
from tests.support.hostile_objects import NOTES

TEXTS = {"nul": "a\0b", "escape": "\x1b[31mred", "half": "💥"[:1], "huge": "sg," * 60_000, "long": "x" * 200_000}
PROVIDERS = ("ovn", "nad-0.a.ovn")


async def test_no_text_stops_the_network_programming() -> None:
    async with HostileHarness() as at:
        hostile = {}  # while the controller is still starting: a waiting pod still gets its event
        for number, note in enumerate(NOTES):
            for kind, text in TEXTS.items():
                name = f"{kind}-{number}"
                notes = {
                    f"{provider}.kubernetes.io/{note}": text for provider in PROVIDERS[: 1 if len(text) > 9 else 2]
                }
                pod = {"kind": "Pod", "metadata": {"name": name, "namespace": "a", "annotations": notes}}
                if at.write(pod | {"spec": {"nodeName": "node-1"}}):
                    hostile[name] = note
        for number in range(5):
            at.pod("a", f"p{number}", "node-2")

        async def missing() -> list[str]:
            return sorted({f"p{number}.a" for number in range(5)} - await at.names("Logical_Switch_Port"))

        await at.eventually(missing, "healthy pods")

        async def silent() -> list[str]:
            warned, ports = at.warned(), await at.names("Logical_Switch_Port")
            return [name for name in hostile if f"{name}.a" not in ports and ("Pod", "a", name) not in warned]

        await at.eventually(silent, "pods of which nothing is said")
        number = NOTES.index("security_groups")
        reported = {
            e["involvedObject"]["name"]: e["message"] for e in at.objects("", "events") if e["type"] == "Warning"
        }
        for kind in ("nul", "escape", "huge", "long"):
            assert "annotation ovn.kubernetes.io/security_groups" in reported[f"{kind}-{number}"]
        output = at._output().partition(" leading ")[2]
        assert "disconnected" not in output, "the connection to NB stands"
        assert "Traceback" not in output
        largest = max(len(str(row)) for row in (await at.rows("Logical_Switch_Port"))["Logical_Switch_Port"])
        assert largest < 20_000, "every node holds these rows"
