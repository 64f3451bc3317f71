"""Quick tests of what whole machines have shown (`tests/machines`)."""

from __future__ import annotations

import asyncio
import gc
import json
import subprocess
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from ovnbridge import programs
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.kube import Pod
from ovnbridge.node.agent import Agent, AgentOptions
from ovnbridge.node.cni import runtime
from ovnbridge.node.host import HostOptions
from ovnbridge.node.probes.relay import ProbeRelay
from ovnbridge.observe.http import Observation
from ovnbridge.operations.checks import observed
from ovnbridge.operations.findings import Facts, Observer
from ovnbridge.operations.upgrade.command import leads_to_another_router
from ovnbridge.ovn import host_flows


@pytest.mark.parametrize(
    ("follows", "searched", "installed"),
    [
        (True, ["debian", "other"], ["chart", "debian"]),
        (True, ["debian", "chart"], ["chart"]),
        (True, ["plug-in/read-only"], ["chart"]),
        (False, ["debian"], ["chart"]),
    ],
)
async def test_the_plug_in_is_installed_where_the_runtime_looks(tmp_path, monkeypatch, follows, searched, installed):
    (tmp_path / "plug-in").write_text("#!/bin/sh")
    monkeypatch.setattr(runtime, "plugin_directories", lambda: [tmp_path / name for name in searched])
    options = AgentOptions(socket="", host=HostOptions(), plugin_source=tmp_path / "plug-in", follows_runtime=follows)
    await Agent._install_plugin(SimpleNamespace(_options=options), tmp_path / "chart")
    assert sorted(path.parent.name for path in tmp_path.glob("*/kube-ovn")) == installed


async def test_a_pod_is_connected_only_after_the_nics_have_moved():
    agent = AsyncMock(underlay=SimpleNamespace(has_passed=asyncio.Event()))
    connecting = asyncio.create_task(Agent._connected(agent, "a/web"))
    assert not (await asyncio.wait([connecting], timeout=0.01))[0]
    agent.underlay.has_passed.set()
    await connecting


def test_status_names_the_module_and_the_value(monkeypatch):
    observations = (Observation("kernel", "it lacks nft_ct"), Observation("runtime", "set CNI_BIN_DIR"))
    findings = observed.observations(Facts(observers=(Observer("agent", "n1", "", observations=observations),)))
    assert [(finding.check, finding.severity, finding.message) for finding in findings] == [
        ("rules-rejected", "error", "it lacks nft_ct"),
        ("plugin-not-found", "error", "set CNI_BIN_DIR"),
    ]
    monkeypatch.setattr(observed, "starting", lambda _: [("a/web", convert({"metadata": {"name": "web"}}, Pod))])
    warning = 'plugin type="kube-ovn" failed (add): failed to find plugin "kube-ovn" in path [/var/cni /opt/cni]'
    (finding,) = observed.pods_that_cannot_start(Facts(pod_warnings={"a/web": warning}))
    assert "/var/cni: set the chart's value cni_conf.CNI_BIN_DIR" in finding.text()


def test_only_a_nic_in_the_kernel_datapath_gets_the_hosts_flows(monkeypatch):
    nics = {"br-int": None, "br-own": "eth0", "br-detached": "eth1", "br-gone": "eth2"}
    rows = [
        {"name": name, "external_ids": ["map", [["provider-interface", nic]] * bool(nic)]} for name, nic in nics.items()
    ]
    links = [{"ifname": name, "address": "02:00:00:00:00:01"} for name in ("br-own", "br-detached", "eth1")]
    links += [{"ifname": name, "master": "ovs-system"} for name in ("eth0", "eth2")]
    outputs = {
        "query": json.dumps([{"rows": rows}]),
        "-json": json.dumps(links),
        "show": "system@ovs-system:\n  flows: 9\n  port 3: br-own (internal)\n  port 4: eth0",
    }
    flows = []
    monkeypatch.setattr(host_flows, "run", lambda _, verb, *words: outputs.get(verb) or flows.append(words[-2:]))
    host_flows.keep_host_reachable()
    assert flows[:3] == [
        ("recirc_id(0),in_port(3),eth()", "4"),
        ("recirc_id(0),in_port(4),eth(dst=02:00:00:00:00:01)", "3"),
        ("recirc_id(0),in_port(4),eth(dst=01:00:00:00:00:00/01:00:00:00:00:00)", "3"),
    ]
    assert [(match.partition(",eth_type(0x8100),")[0], output) for match, output in flows[3:]] == flows[:3]


def test_a_signal_that_apparmor_denies_does_not_end_a_supervisor(monkeypatch):
    def denied(*_, **__):
        raise PermissionError(13, "Permission denied")

    monkeypatch.setattr(subprocess, "run", denied)
    with pytest.raises(programs.ToolError, match="Permission denied"):
        programs.run("ovsdb-client")


async def test_a_relay_outlives_its_client():
    ended = []

    async def relaying(*_):
        try:
            await asyncio.get_running_loop().create_future()
        finally:
            ended.append(True)

    relay = ProbeRelay(cluster=None, machine=None, switch=None, kernel=None, port=0)
    relay._accepted = relaying
    relay._start_relay(None, None)
    await asyncio.sleep(0)
    gc.collect()
    assert not ended


@pytest.mark.parametrize(
    ("route", "counts"),
    [
        ({"gateway": "192.0.2.1", "dev": "eth0"}, True),
        ({"via": {"family": "inet6", "host": "fe80::1"}, "dev": "eth0"}, True),
        ({"nexthops": [{"gateway": "192.0.2.1", "dev": "eth0"}, {"gateway": "192.0.2.2", "dev": "eth0"}]}, True),
        ({"gateway": "100.64.0.1", "dev": "ovn0"}, False),
        ({"gateway": "192.0.2.1", "dev": "eth0", "table": "7"}, False),
        ({"dev": "eth0"}, False),
    ],
)
def test_upgrade_check_sees_each_form_of_next_hop(route, counts):
    assert leads_to_another_router(route) == counts
