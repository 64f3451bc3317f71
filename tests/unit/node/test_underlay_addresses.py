"""The flows that serve a MetalLB address in the provider bridge, as docs/guide/metallb.md describes them."""

from __future__ import annotations

import re

import pytest

from ovnbridge.engine.engine import Engine
from ovnbridge.engine.world import World
from ovnbridge.model.crd.codec import convert
from ovnbridge.node.compile import FEATURES, underlay_addresses
from ovnbridge.node.compile.options import OPTIONS, NodeOptions
from ovnbridge.node.compile.provider_network import ProviderBridge
from ovnbridge.node.compile.switch import PodPort
from ovnbridge.node.names import localnet_patch_port, pod_ids
from tests.support.cluster import key_of, pod, subnet, underlay

VIPS = {"IPv4": "172.31.0.100", "IPv6": "fd00:31::100"}
BACKENDS = {"IPv4": "172.31.0.200", "IPv6": "fd00:31::200"}
MAC = "02:00:00:00:00:01"


def flows(family="IPv4", *, enabled=True, tag=0, ready=True, node="n-1", backend_subnet="kiosk", **spec):
    service = {
        "kind": "Service",
        "metadata": {"name": "web", "namespace": "kiosk"},
        "spec": {"type": "LoadBalancer", "externalTrafficPolicy": "Local", "ports": [{"port": 80}], **spec},
        "status": {"loadBalancer": {"ingress": [{"ip": VIPS[family]}]}},
    }
    endpoints = {
        "kind": "EndpointSlice",
        "metadata": {"name": "web", "namespace": "kiosk", "labels": {"kubernetes.io/service-name": "web"}},
        "addressType": family,
        "ports": [{"port": 8080}],
        "endpoints": [{"addresses": [BACKENDS[family]], "nodeName": node, "conditions": {"ready": ready}}],
    }
    objects = (
        service,
        endpoints,
        underlay("v", tag)[1],
        subnet("kiosk", vlan="v", cidrBlock="172.31.0.0/24,fd00:31::/64", enableExternalLBAddress=enabled),
        pod("kiosk/web", node, logical_switch=backend_subnet, ip_address=BACKENDS[family], mac_address=MAC),
    )
    world = World(FEATURES.indexes)
    types = {kind.resource.kind: kind.type for kind in FEATURES.kinds}
    for obj in objects:
        world.put(*key_of(obj), convert(obj, types[obj["kind"]]))
    ids = pod_ids(port="web.kiosk", owner="web", namespace="kiosk", netns="", ips=[BACKENDS[family]])
    world.put("PodPort", "web_h", PodPort(ids))
    world.put(OPTIONS, "", NodeOptions(node_name="n-1"))
    world.put("ProviderBridge", "net1", ProviderBridge("br-net1", "eth1", mac="02:00:00:00:00:99"))
    world.replace("OpenFlowPort", {"eth1": 1, localnet_patch_port("kiosk"): 2})
    engine = Engine(world, underlay_addresses.FEATURE.units)
    engine.settle()
    return [row.columns["flow"] for rows in engine.desired.snapshot().values() for row in rows]


def new_connections(lines):
    return [line for line in lines if "+new" in line]


@pytest.mark.parametrize(
    ("family", "ranges", "admitted"),
    [
        ("IPv4", [], ["any"]),
        ("IPv4", ["192.0.2.0/24", " 198.51.100.0/25"], ["192.0.2.0/24", "198.51.100.0/25"]),
        ("IPv4", ["192.0.2.0/24", "192.0.2.0/25", "2001:db8::/32"], ["192.0.2.0/24"]),
        ("IPv4", ["2001:db8::/32"], []),
        ("IPv6", ["192.0.2.0/24", "2001:db8::/32"], ["2001:db8::/32"]),
    ],
)
def test_only_clients_in_the_source_ranges_get_a_backend(family, ranges, admitted):
    matches = [
        line.partition("actions=")[0] for line in new_connections(flows(family, loadBalancerSourceRanges=ranges))
    ]
    sources = [re.search(r"(?:nw|ipv6)_src=([^,]+)", match) for match in matches]
    assert sorted(source[1] if source else "any" for source in sources) == admitted


@pytest.mark.parametrize(("family", "target"), [("IPv4", "172.31.0.200:8080"), ("IPv6", "[fd00:31::200]:8080")])
def test_a_connection_goes_to_the_backends_port_and_mac_address(family, target):
    text = "\n".join(flows(family))
    assert f"nat(dst={target})" in text
    assert f"mod_dl_dst:{MAC},output:2" in text


@pytest.mark.parametrize(
    "change",
    [{"enabled": False}, {"externalTrafficPolicy": "Cluster"}, {"node": "n-2"}, {"backend_subnet": "overlay"}],
    ids=str,
)
def test_the_host_serves_every_other_case(change):
    assert flows(**change) == []


def test_a_backend_that_is_not_ready_keeps_only_its_open_connections():
    lines = flows(ready=False)
    assert new_connections(lines) == []
    assert any(f"mod_dl_dst:{MAC}" in line for line in lines)


@pytest.mark.parametrize(("affinity", "fields"), [("None", "symmetric_l3l4+udp"), ("ClientIP", "nw_src")])
def test_session_affinity_hashes_only_the_clients_address(affinity, fields):
    (line,) = new_connections(flows(sessionAffinity=affinity))
    assert f"multipath({fields}," in line


@pytest.mark.parametrize(("tag", "match"), [(0, "vlan_tci=0/0xfff"), (10, "dl_vlan=10")])
def test_only_frames_of_the_subnets_vlan_are_served(tag, match):
    (line,) = (line for line in flows(tag=tag) if "in_port=1," in line)
    assert f",{match}," in line
