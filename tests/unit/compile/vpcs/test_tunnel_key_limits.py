"""Warnings before OVN runs out of tunnel keys. The limits are those of ovn-architecture(7), "Tunnel Encapsulations"."""

from __future__ import annotations

import subprocess

import pytest
from msgspec.structs import replace

from ovnbridge.compile.options import Options
from ovnbridge.compile.vpcs.tunnel_keys import FEATURE, port_keys_used
from ovnbridge.engine.items import Event
from ovnbridge.engine.reader import Reader
from ovnbridge.ipam import SubnetUsage
from ovnbridge.operations.checks.cluster import examine
from ovnbridge.operations.checks.limits import cluster_size
from ovnbridge.operations.findings import Facts
from tests.support.cluster import Cluster, settled, subnet
from tests.support.ovsdb import dump
from tests.support.trace import Ovn, needs_ovn


def cluster_with(max_tunid: int) -> Cluster:
    cluster = Cluster()
    cluster.memory.put("NB_Global", options={"max_tunid": str(max_tunid)})
    cluster.apply(subnet("s1", cidrBlock="10.17.0.0/16")).run()
    return cluster


def warnings(cluster: Cluster, kind: str, key: str) -> list[str]:
    items = cluster.state.reactor.items(kind, key)
    return [item.message for item in items if isinstance(item, Event) and item.reason == "TunnelKeysLow"]


@pytest.mark.parametrize(
    ("max_tunid", "addresses", "expected"),
    [
        (4095, 1800, None),
        (4095, 1900, "at least 90% of the 2047 ports"),
        (4095, 2045, "all of the 2047 ports"),
        (16711680, 2045, None),
        (16711680, 30000, "at least 90% of the 32767 ports"),
    ],
)
def test_ports_of_a_switch(max_tunid: int, addresses: int, expected: str | None) -> None:
    cluster = cluster_with(max_tunid)
    usage = cluster.state.world.get("SubnetUsage", "s1")
    assert isinstance(usage, SubnetUsage)
    cluster.state.world.put("SubnetUsage", "s1", replace(usage, using=addresses))
    cluster.run()
    found = warnings(cluster, "Subnet", "s1")
    assert [expected in text for text in found] == [True] if expected else found == []
    findings = examine(Facts(warnings={("Subnet", "s1"): tuple(f"TunnelKeysLow: {text}" for text in found)}))
    assert [finding.check for finding in findings] == ["tunnel-keys-low"] * len(found)


@pytest.mark.parametrize(("max_tunid", "limit"), [(4095, 2047), (16711680, 32767)])
def test_the_share_that_the_alert_reads(max_tunid: int, limit: int) -> None:
    cluster = cluster_with(max_tunid)
    usage = replace(cluster.state.world.get("SubnetUsage", "s1"), using=limit - 2)  # and the router and localnet ports
    assert port_keys_used(Reader(cluster.engine), usage) == 1


@pytest.mark.parametrize(
    ("layout", "sizes", "expected"),
    [
        ("standard", (1000, 1000), []),
        ("standard", (2000, 2000), ["Vpc ovn-cluster"]),
        ("large", (2000, 2000), []),
        ("large", (100, 6000), ["Subnet s1"]),
    ],
)
def test_the_doctor_advises_by_size(layout: str, sizes: tuple[int, ...], expected: list[str]) -> None:
    switches = {f"{number}-{port}": f"s{number}" for number, size in enumerate(sizes) for port in range(size)}
    rows = {"Logical_Switch_Port": {name: {} for name in switches}}
    findings = cluster_size(Facts(options=Options(nb_layout=layout), rows=rows, switches=switches))
    assert [name for finding in findings for name in finding.objects] == expected


def test_switches_and_routers() -> None:
    """The default VPC, join, the default subnet and s1 take four keys."""
    assert warnings(cluster_with(5), "Vpc", "ovn-cluster") == []
    (text,) = warnings(cluster_with(4), "Vpc", "ovn-cluster")
    assert "all of the 4 switches and routers" in text
    assert warnings(settled(), "Vpc", "ovn-cluster") == []


@needs_ovn
def test_northd_publishes_the_limit_when_a_chassis_offers_vxlan(ovn: Ovn) -> None:
    def limit() -> int:
        ovn._nbctl("--wait=sb", "sync")
        (row,) = dump(f"unix:{ovn._path('nb')}", "OVN_Northbound", "NB_Global")
        found: int = FEATURE.facts[0].fact("", (), {"options": dict(row["options"][1])})[1]
        return found

    assert limit() > 4095
    remote = f"--db=unix:{ovn._path('sb')}"
    subprocess.run(["ovn-sbctl", remote, "chassis-add", "c-1", "vxlan", "192.168.0.11"], check=True)
    assert limit() <= 4095
