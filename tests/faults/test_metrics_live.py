"""The real controller's /metrics page: written, and readable for Prometheus' own parser."""

from __future__ import annotations

import aiohttp
from prometheus_client.parser import text_string_to_metric_families

from tests.faults.harness import Harness
from tests.support.ovsdb import nbctl


def values(page: str) -> dict[tuple[str, tuple[tuple[str, str], ...]], float]:
    """Samples as Prometheus reads them."""
    return {
        (sample.name, tuple(sorted(sample.labels.items()))): sample.value
        for family in text_string_to_metric_families(page)
        for sample in family.samples
    }


async def test_the_page_has_metrics_of_the_kubernetes_client() -> None:
    async with Harness(listens=True) as harness:
        harness.pod("a", "web", "node-1")
        await harness.settle()
        address = f"http://127.0.0.1:{harness.health_port}/metrics"
        async with aiohttp.ClientSession() as session, session.get(address) as reply:
            page = await reply.text()
        samples = values(page)
        assert samples["ovnbridge_kubernetes_objects", (("kind", "Pod"),)] == 1
        assert samples["ovnbridge_kubernetes_watch_connected", (("kind", "Subnet"),)] == 1
        creates = [v for (name, labels), v in samples.items() if name == "ovnbridge_kubernetes_writes_total"
                   and ("kind", "IP") in labels]  # fmt: skip
        assert sum(creates) >= 4  # three nodes' leases and the pod's
        assert any(name == "rest_client_requests_total" for name, _ in samples)
        holders = [dict(labels) for name, labels in samples if name == "subnet_ip_assign_info"]
        assert "a/web" in {labels["pod_name"] for labels in holders}
        assert {name for name, _ in samples} >= {
            "subnet_available_ip_count",
            "subnet_used_ip_count",
            "subnet_ipam_info",
        }


async def test_only_row_changes_by_other_clients_are_counted() -> None:
    async with Harness(listens=True) as harness, aiohttp.ClientSession() as session:
        address = f"http://127.0.0.1:{harness.health_port}/metrics"

        async def repaired() -> dict[str, float]:
            async with session.get(address) as reply:
                found = values(await reply.text())
            tables = {dict(labels).get("table", ""): n for (name, labels), n in found.items() if "drift_rep" in name}
            # northd once writes all options of NB_Global as it has read them, before ovnbridge's were there.
            return {table: number for table, number in tables.items() if number and table != "NB_Global"}

        for number in range(20):
            harness.pod("a", f"web-{number}", "node-1")
        harness.delete("a", "web-0")
        await harness.settle()
        assert await repaired() == {}
        nbctl(harness.servers[0], "lsp-set-addresses", "web-1.a", "unknown")
        nbctl(harness.servers[0], "lsp-del", "web-2.a")
        await harness.settle()
        assert await repaired() == {"Logical_Switch_Port": 2}
