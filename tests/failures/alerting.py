"""A real Prometheus with the chart's alert rules, on the central machine of a lab."""

from __future__ import annotations

import json
import re
from pathlib import Path

from tests.failures.containers import Container

RULES = Path(__file__).parents[2] / "manifests/monitoring/alerts.yaml"
FACTOR = 30
"""Each duration in the rules is divided by this."""
SCRAPE_SECONDS = 2
_ADDRESS = "127.0.0.1:9090"


class Prometheus:
    def __init__(self, lab, directory):
        self._lab = lab
        self._directory = directory

    async def container(self):
        directory = self._directory
        rules = re.sub(r"\b(\d+)m\b", lambda minutes: f"{int(minutes[1]) * 60 // FACTOR}s", RULES.read_text())
        (directory / "alerts.yaml").write_text(rules)
        settings = {
            "global": {"scrape_interval": f"{SCRAPE_SECONDS}s", "evaluation_interval": f"{SCRAPE_SECONDS}s"},
            "rule_files": ["alerts.yaml"],
            "scrape_configs": [{"job_name": "ovnbridge", "file_sd_configs": [{"files": ["targets.json"]}]}],
        }
        (directory / "prometheus.yaml").write_text(json.dumps(settings))
        command = (
            "prometheus",
            f"--config.file={directory}/prometheus.yaml",
            f"--storage.tsdb.path={directory}/samples",
            f"--web.listen-address={_ADDRESS}",
        )
        return Container(await self._lab.remote.in_machine("central"), command, {}, directory / "prometheus.log")

    def scrape(self, jobs):
        """Replace the targets. `jobs` has the addresses of each job."""
        groups = [{"labels": {"job": job}, "targets": targets} for job, targets in jobs.items()]
        new = self._directory / "targets.new"
        new.write_text(json.dumps(groups))
        new.replace(self._directory / "targets.json")

    async def alerts(self, *states):
        """Return the alerts in these states, each as `NAME` and, if it has a job, also as `NAME JOB`."""
        reply = await self._lab.central_exec("curl", "-sSf", f"http://{_ADDRESS}/api/v1/alerts", timeout=30)
        alerts = json.loads(reply.stdout)["data"]["alerts"]
        labels = [alert["labels"] for alert in alerts if alert["state"] in states]
        with_job = {f"{alert['alertname']} {alert['job']}" for alert in labels if "job" in alert}
        return {alert["alertname"] for alert in labels} | with_job
