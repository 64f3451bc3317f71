"""The alert rules with their real durations, in promtool. Each fires for its failure, and none in a healthy cluster."""

from __future__ import annotations

import json
import re
import subprocess

import pytest
import yaml

from tests.failures.alerting import RULES
from tests.failures.installation import ROOT
from tests.failures.table import FAILURES, markdown

ALERTS = {rule["alert"]: rule for group in yaml.safe_load(RULES.read_text())["groups"] for rule in group["rules"]}
NB = 'db_name="OVN_Northbound"'
HEALTHY = {
    "up": ('up{job="kube-ovn-speaker"}', "1x30"),
    "clock": ("ovnbridge_clock_seconds", "0+60x30"),
    "queue": ("ovnbridge_committer_queue", "0x30"),
    "leader": ('ovnbridge_controller_leader{instance="a"}', "1x30"),
    "standby": ('ovnbridge_controller_leader{instance="b"}', "0x30"),
    "database": ("ovnbridge_ovsdb_connected", "1x30"),
    "watch": ("ovnbridge_kubernetes_watch_connected", "1x30"),
    "refused": ("ovnbridge_committer_refused_rows", "0x30"),
    "failed objects": ("ovnbridge_failed_objects", "0x30"),
    "failed requests": ('cni_op_latency_seconds_count{node_name="a",status_code="500"}', "9x30"),
    "requests": ('cni_op_latency_seconds_count{node_name="a",status_code="200"}', "0+5x30"),
    "free": ("subnet_available_ip_count", "50x30"),
    "used": ("subnet_used_ip_count", "200x30"),
    "keys": ("ovnbridge_subnet_port_keys_used_ratio", "0.5x30"),
    "gateway": ('ovnbridge_gateway_ready{kind="VpcNatGateway",gateway="a"}', "1x30"),
    "leading member": (f'ovnbridge_ovn_member_up{{{NB},member="a",role="leader"}}', "1x30"),
    "member": (f'ovnbridge_ovn_member_up{{{NB},member="b",role="follower"}}', "1x30"),
    "northd": ('kube_ovn_ovn_status{component="ovn-northd",hostname="a"}', "1x30"),
    "standby northd": ('kube_ovn_ovn_status{component="ovn-northd",hostname="b"}', "2x30"),
    "disk": ("ovnbridge_ovn_disk_free_bytes", "1000000000x30"),
    "certificate": ("ovnbridge_ovn_certificate_expiry_seconds", "3000000x30"),
    "node": ('ovnbridge_node_info{node_name="a",chassis="1",instance="a"}', "1x30"),
    "node at the standby": ('ovnbridge_node_info{node_name="a",chassis="1",instance="b"}', "1x30"),
    "agent": ('ovnbridge_node_agent_ready{node_name="a"}', "1x30"),
    "second agent": ('ovnbridge_node_agent_ready{node_name="b"}', "1x30"),
    "clone": ('ovnbridge_node_info{node_name="b",chassis="1"}', "_"),
    "southbound": ('ovnbridge_node_southbound_connected{node_name="a"}', "1x30"),
    "daemon": ('ovnbridge_node_daemon_up{node_name="a",daemon="ovs-vswitchd"}', "1x30"),
    "pinger's ovn-controller": ('pinger_ovn_controller_down{nodeName="a"}', "0x30"),
    "pinger's switch": ('pinger_ovs_down{nodeName="a"}', "0x30"),
    "rejected rules": ("ovnbridge_node_rules_rejected", "0x30"),
    "uplink": ("ovnbridge_node_uplink_up", "1x30"),
    "api": ("pinger_apiserver_unhealthy", "0x30"),
    "bgp": ("kube_ovn_speaker_bgp_peer_up", "1x30"),
    "evpn": ("ovnbridge_evpn_session_up", "1x30"),
    "evpn routes": ('ovnbridge_evpn_routes{state="over_limit"}', "0x30"),
    "learnt routes": ('ovnbridge_evpn_routes{state="learnt"}', "7x30"),
    "pings": ('pinger_node_ping_count_total{target_node_name="a"}', "0+30x30"),
    "lost pings": ('pinger_node_ping_lost_total{target_node_name="a"}', "0+1x30"),
}
"""Series of a healthy cluster, with a sample each minute. `_` is no sample."""
FAILING = [
    ("OvnbridgeProcessDown", "up", "0x30"),
    ("OvnbridgeClockSkew", "clock", "86400+60x30"),
    ("OvnbridgeClockSkew", "clock", "-86400+60x30"),
    ("OvnbridgeControllerGone", "queue", "_"),
    ("OvnbridgeNoLeader", "leader", "_"),
    ("OvnbridgeDatabaseLost", "database", "0x30"),
    ("OvnbridgeWatchLost", "watch", "0x30"),
    ("OvnbridgeRowsRefused", "refused", "1x30"),
    ("OvnbridgeObjectsFail", "failed objects", "1x30"),
    ("OvnbridgeBehind", "queue", "1x30"),
    ("OvnbridgePodsFail", "failed requests", "0+1x30"),
    ("OvnbridgeSubnetNearlyFull", "free", "10x30"),
    ("OvnbridgeTunnelKeysLow", "keys", "0.9x30"),
    ("OvnbridgeGatewayNotReady", "gateway", "0x30"),
    ("OvnMemberDown", "member", "0x30"),
    ("OvnNoLeader", "leading member", "_"),
    ("OvnNorthdInactive", "northd", "0x30"),
    ("OvnNorthdInactive", "northd", "_"),
    ("OvnDiskFull", "disk", "1000000x30"),
    ("OvnCertificateExpiring", "certificate", "86400x30"),
    ("OvnbridgeAgentDown", "agent", "0x30"),
    ("OvnbridgeAgentDown", "agent", "_"),
    ("OvnbridgeNodeDisconnected", "southbound", "0x30"),
    ("OvnbridgeNodeDisconnected", "pinger's ovn-controller", "1x30"),
    ("OvnbridgeDuplicateChassis", "clone", "1x30"),
    ("OvnbridgeRulesRejected", "rejected rules", "1x30"),
    ("OvnbridgeUplinkDown", "uplink", "0x30"),
    ("OvnbridgeApiServerUnreachable", "api", "1x30"),
    ("OvnbridgeSwitchDown", "daemon", "0x30"),
    ("OvnbridgeSwitchDown", "pinger's switch", "1x30"),
    ("OvnbridgeBgpSessionDown", "bgp", "0x30"),
    ("OvnbridgeEvpnSessionDown", "evpn", "0x30"),
    ("OvnbridgeEvpnRouteLimit", "evpn routes", "3x30"),
    ("OvnbridgeNodeUnreachable", "lost pings", "0+30x30"),
]
"""An alert, and the one series that differs from HEALTHY."""


def scenario(name, changed, firing):
    series = [{"series": series, "values": changed.get(key, values)} for key, (series, values) in HEALTHY.items()]
    query = {
        "expr": 'count by (alertname) (ALERTS{alertstate="firing"})',
        "eval_time": "25m",
        "exp_samples": [{"labels": f'{{alertname="{alert}"}}', "value": 1} for alert in firing],
    }
    return {"name": name, "interval": "1m", "input_series": series, "promql_expr_test": [query]}


@pytest.mark.tools
def test_each_failure_raises_exactly_its_alert(tmp_path):
    scenarios = [scenario(f"{alert}: {key}", {key: values}, [alert]) for alert, key, values in FAILING]
    file = tmp_path / "tests.yaml"
    file.write_text(json.dumps({"rule_files": [str(RULES)], "tests": [scenario("healthy", {}, []), *scenarios]}))
    done = subprocess.run(["promtool", "test", "rules", file], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_every_alert_has_a_scenario():
    assert {alert for alert, _, _ in FAILING} == ALERTS.keys()


def test_the_manual_has_the_table_of_failures():
    rows = [line for line in (ROOT / "docs/operations/failures.md").read_text().splitlines() if line.startswith("|")]
    assert rows == markdown().splitlines(), "paste the output of `python -m tests.failures.table`"
    assert {alert for failure in FAILURES for alert in failure.alert_names} <= ALERTS.keys()


def test_the_rules_read_only_metrics_that_a_role_exports():
    exported = set(re.findall(r"^\| `(\w+)`", (ROOT / "docs/reference/metrics.md").read_text(), re.MULTILINE))
    expressions = " ".join(rule["expr"] for rule in ALERTS.values())
    read = set(re.findall(r"\b(?:ovnbridge|kube_ovn|pinger|cni|subnet)_\w+", expressions))
    assert read - exported == {"cni_op_latency_seconds_count"}  # of the histogram cni_op_latency_seconds
