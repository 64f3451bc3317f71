"""Dashboards (Kube-OVN's and ovnbridge's) and alert rules, by a Prometheus that scrapes a lab with all roles."""

from __future__ import annotations

import contextlib
import json
import re
import sys
from collections.abc import AsyncIterator, Iterable
from pathlib import Path
from typing import Any

import pytest
import yaml
from cluster_harness import ROOT, running
from ovnbridge_lab import Lab

from tests.support.labs import chart_lab
from tests.support.reference import REFERENCE_FILES
from tests.support.waiting import until

DASHBOARDS = REFERENCE_FILES / "dashboards"
MONITORING = ROOT / "manifests" / "monitoring"
ELSEWHERE = {"node_namespace_pod_container:": "rules of the kube-prometheus stack on what cAdvisor measures"}
"""The name prefixes of other programs' metrics, and the program that exports each."""
WORKLOAD = """
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: kube-ovn-pinger, namespace: kube-system}
spec:
  selector: {matchLabels: {app: kube-ovn-pinger}}
  template:
    metadata: {labels: {app: kube-ovn-pinger}}
    spec: {containers: [{name: pinger, image: ovnbridge}]}
"""
POD = """
apiVersion: v1
kind: Pod
metadata: {name: web-%d, namespace: default}
spec: {containers: [{name: web, image: web}]}
"""
ASK = """
import json, sys, urllib.parse, urllib.request
for path, query in map(json.loads, sys.argv[1:]):
    url = f"http://127.0.0.1:9090/api/v1/{path}?{urllib.parse.urlencode({'query': query})}"
    print(urllib.request.urlopen(url).read().decode())
"""


def expressions(value: Any) -> Iterable[str]:
    """Queries of panels, and what the variables list."""
    if isinstance(value, dict):
        for key, part in value.items():
            if key == "expr":
                yield part
            elif key == "query" and isinstance(part, str) and part.startswith("label_values("):
                yield re.sub(r"label_values\((.*), \w+\)", r"\1", part)
            else:
                yield from expressions(part)
    elif isinstance(value, list):
        for part in value:
            yield from expressions(part)


def queries() -> dict[str, str]:
    """Every query of every dashboard, for all instances → the dashboard."""
    found = {
        expression.replace("$instance", ".*"): str(file.relative_to(file.parents[1]))
        for file in (*sorted(DASHBOARDS.glob("*.json")), MONITORING / "dashboard.json")
        for expression in expressions(json.loads(file.read_text()))
    }
    others = (*ELSEWHERE, "ovnbridge_flow_")  # test_flow_records.py has a lab with flow records
    return {query: file for query, file in found.items() if not any(name in query for name in others)}


class Prometheus:
    """The distribution's, on the lab's central machine; a minute of the alert rules is a second for it."""

    def __init__(self, lab: Lab) -> None:
        self._lab = lab

    @classmethod
    @contextlib.asynccontextmanager
    async def scraping(cls, lab: Lab, directory: Path, jobs: dict[str, list[str]]) -> AsyncIterator[Prometheus]:
        """Every second."""
        rules = re.sub(r"\b(\d+)m\b", r"\1s", (MONITORING / "alerts.yaml").read_text())
        (directory / "alerts.yaml").write_text(rules)
        scrapes = [{"job_name": job, "static_configs": [{"targets": targets}]} for job, targets in jobs.items()]
        settings = {
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": ["alerts.yaml"],
            "scrape_configs": scrapes,
        }
        (directory / "prometheus.yaml").write_text(json.dumps(settings))
        command = (
            "prometheus", f"--config.file={directory}/prometheus.yaml", f"--storage.tsdb.path={directory}/data",
            "--web.listen-address=127.0.0.1:9090", "--log.level=warn",
        )  # fmt: skip
        async with running(lab, "central", *command):
            found = cls(lab)
            await until(found.ready, timeout=30)
            yield found

    async def ready(self) -> bool:
        """Whether it answers."""
        page = await self._lab.central_exec("curl", "-s", "http://127.0.0.1:9090/-/ready", check=False)
        return page.returncode == 0

    async def ask(self, path: str, *asked: str) -> list[Any]:
        """Answers of its API, one for each query."""
        arguments = [json.dumps([path, query]) for query in asked or ("",)]
        done = await self._lab.central_exec(sys.executable, "-c", ASK, *arguments, timeout=30)
        return [json.loads(line)["data"] for line in done.stdout.splitlines()]

    async def without_data(self, asked: dict[str, str]) -> dict[str, str]:
        """Queries that a panel would show nothing for."""
        answers = await self.ask("query", *asked)
        return {
            query: file
            for (query, file), answer in zip(asked.items(), answers, strict=True)
            if all(sample["value"][1] == "NaN" for sample in answer["result"])
        }

    async def firing(self) -> set[tuple[str, str]]:
        """Alerts with the node that they name."""
        ((alerts),) = [answer["alerts"] for answer in await self.ask("alerts")]
        return {
            (alert["labels"]["alertname"], alert["labels"].get("target_node_name", ""))
            for alert in alerts
            if alert["state"] == "firing"
        }


def monitor(lab: Lab) -> tuple[str, ...]:
    """As the chart starts it beside the databases; only its logs are elsewhere."""
    return (
        "env", "NODE_NAME=node1", sys.executable, "-m", "ovnbridge", "--role=monitor", "--ovs.poll-interval=0",
        f"--kubeconfig={lab.remote.paths.nodes_kubeconfig}", f"--ovn-nb-addr={lab.options.remotes(6641)}",
        f"--ovn-sb-addr={lab.options.remotes(6642)}",
        f"--database.northbound.file.log.path={lab.directory}/logs/nb1.log",
    )  # fmt: skip


def pinger(lab: Lab, pod: dict[str, Any]) -> tuple[str, ...]:
    """As the chart starts it, but in the network of its node."""
    node = pod["spec"]["nodeName"]
    address = lab.options.node_addresses(lab.node_names.index(node) + 1)[0]
    return (
        "env", f"POD_NAME={pod['metadata']['name']}", f"NODE_NAME={node}", f"HOST_IP={address}", f"POD_IP={address}",
        sys.executable, "-m", "ovnbridge", "--role=pinger", "--interval=0.5", "--internal-dns=localhost",
        f"--kubeconfig={lab.remote.paths.nodes_kubeconfig}",
        f"--database.vswitch.file.log.path={lab.directory}/logs/ovsdb-{node}.log",
        "--service.ovncontroller.file.pid.path=/run/openvswitch/ovn-controller.pid",
    )  # fmt: skip


@pytest.mark.slow
@pytest.mark.skipif(not DASHBOARDS.is_dir(), reason="no dashboards of Kube-OVN: set OVNBRIDGE_SHARED")
async def test_prometheus_has_data_for_every_panel_and_alerts_on_a_disconnected_node(tmp_path: Path) -> None:
    async with chart_lab(nodes=2, ovn="raft3") as lab:
        await watch(lab, tmp_path)


async def watch(lab: Lab, directory: Path) -> None:
    await lab.apply(WORKLOAD)
    pods = await lab.wait_pods("kube-system")
    nodes = [address for number in (1, 2) for address in lab.options.node_addresses(number)[:1]]
    jobs = {
        "kube-ovn-controller": ["127.0.0.1:10660"],
        "kube-ovn-monitor": ["127.0.0.1:10661"],
        "kube-ovn-cni": [f"{address}:10665" for address in nodes],
        "kube-ovn-pinger": [f"{address}:8080" for address in nodes],
    }
    async with contextlib.AsyncExitStack() as stack:
        await stack.enter_async_context(running(lab, "central", *monitor(lab)))
        for pod in pods:
            await stack.enter_async_context(running(lab, pod["spec"]["nodeName"], *pinger(lab, pod)))
        prometheus = await stack.enter_async_context(Prometheus.scraping(lab, directory, jobs))
        asked, made = queries(), 0
        assert len(asked) > 80

        async def complete() -> bool:
            """Something happens meanwhile: a panel of changes shows nothing where there are none."""
            nonlocal lacking, made
            made += 1
            await lab.apply(POD % made)
            lacking = await prometheus.without_data(asked)
            return not lacking

        lacking: dict[str, str] = {}
        try:
            await until(complete, timeout=60)
        finally:
            assert lacking == {}, json.dumps(lacking, indent=1)
        assert await prometheus.firing() == set()
        await lab.node_exec("node2", "ip", "link", "set", "eth0", "down")

        async def unreachable() -> set[str]:
            return {node for alert, node in await prometheus.firing() if alert == "OvnbridgeNodeUnreachable"}

        assert await until(unreachable, timeout=60) == {"node2"}


def test_every_alert_has_its_section() -> None:
    """With the first command to run; for the person on call, a broken link is worse than none."""
    rules = [
        rule for group in yaml.safe_load((MONITORING / "alerts.yaml").read_text())["groups"] for rule in group["rules"]
    ]
    page = (ROOT / "docs/operations/alerts.md").read_text()
    sections = dict(re.findall(r"^### (\w+)\n(.*?)(?=^##|\Z)", page, re.M | re.S))
    assert sorted(rule["alert"] for rule in rules) == sorted(sections)
    assert [name for name, text in sections.items() if "First: `kubectl" not in text] == []
    for rule in rules:
        assert rule["annotations"]["runbook"] == f"docs/operations/alerts.md#{rule['alert'].lower()}"
