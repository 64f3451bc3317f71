"""A centralized subnet lists its pods with a TCP `hostPort`, so that its gateway node can drop their replies."""

from __future__ import annotations

import pytest

from ovnbridge.compile.switches import host_ports
from tests.support.cluster import pod, subnet
from tests.support.scenarios.nat import tenant

CIDR = "10.30.0.0/24"
CENTRALIZED = {"gatewayType": "centralized", "gatewayNode": "n-1", "natOutgoing": True}


def server(number, **port):
    containers = [{"name": "main", "ports": [{"containerPort": 80, **port}]}]
    host = f"10.30.0.{number}"
    created = pod(f"app/p{number}", "n-2", spec={"containers": containers}, logical_switch="office", ip_address=host)
    return created | {"status": {"podIPs": [{"ip": host}]}}


def listed(cluster):
    return cluster.get("Subnet", "office")["metadata"].get("annotations", {}).get("ovnbridge.io/host-port-pods")


def test_only_pods_with_a_tcp_host_port_are_listed_while_they_exist():
    pods = (server(5, hostPort=80), server(6), server(7, hostPort=80, protocol="UDP"))
    cluster = tenant(subnet("office", cidrBlock=CIDR, **CENTRALIZED), *pods)
    assert listed(cluster) == "10.30.0.5"
    assert any("hostPort" in getattr(item, "message", "") for item in cluster.state.reactor.items("Subnet", "office"))
    cluster.delete("Pod", "app/p5").run()
    assert listed(cluster) is None


@pytest.mark.parametrize("spec", [{"natOutgoing": True}, CENTRALIZED | {"natOutgoing": False}])
def test_other_subnets_list_none(spec):
    assert listed(tenant(subnet("office", cidrBlock=CIDR, **spec), server(5, hostPort=80))) is None


def test_the_cidr_stands_for_too_many_pods(monkeypatch):
    monkeypatch.setattr(host_ports, "_MAX_LISTED", 1)
    pods = (server(5, hostPort=80), server(6, hostPort=81))
    assert listed(tenant(subnet("office", cidrBlock=CIDR, **CENTRALIZED), *pods)) == CIDR
