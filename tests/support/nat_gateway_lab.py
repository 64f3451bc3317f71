"""The example's NAT gateway with both families, for the tests that run it in a lab."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import yaml
from ovnbridge_lab import Lab
from ovnbridge_lab.objects import wait_for_crds

from tests.support.manifests import custom_resource
from tests.support.waiting import until

ROOT = Path(__file__).parents[2]
INNER = {"web": "10.70.0.10,fd70::10", "db": "10.71.0.10,fd71::10"}
SHARED, FLOATING = ("172.31.0.210", "fd00:172:31::210"), ("172.31.0.211", "fd00:172:31::211")
RULES = "iptables-eips,iptables-snat-rules,iptables-dnat-rules,iptables-fip-rules"


def dual_stack_example(external: str) -> list[dict[str, Any]]:
    routes = [{"cidr": "0.0.0.0/0", "nextHopIP": "10.70.0.254"}, {"cidr": "::/0", "nextHopIP": "fd70::254"}]
    changes: dict[tuple[str, str], dict[str, Any]] = {
        ("Subnet", "uplink"): {"cidrBlock": "172.31.0.0/24,fd00:172:31::/64", "gateway": "172.31.0.1,fd00:172:31::1"},
        ("Subnet", "shop-lan"): {"cidrBlock": "10.70.0.0/24,fd70::/64"},
        ("Vpc", "shop"): {"staticRoutes": routes},
        ("VpcNatGateway", "shop"): {"lanIp": "10.70.0.254,fd70::254"},
        ("IptablesEIP", "shop"): {"v6ip": SHARED[1]},
        ("IptablesSnatRule", "shop"): {"internalCIDR": "10.70.0.0/24,fd70::/64"},
        ("IptablesDnatRule", "shop-web"): {"internalIp": INNER["web"], "externalPort": "81", "internalPort": "8080"},
    }
    underlay = []
    if external == "underlay":
        provider = "uplink.kube-system.ovn"
        changes["Subnet", "uplink"] |= {"provider": provider, "vlan": "uplink"}
        config = {"cniVersion": "0.3.1", "type": "kube-ovn", "provider": provider}
        changes["NetworkAttachmentDefinition", "uplink"] = {"config": json.dumps(config)}
        underlay = [
            custom_resource("ProviderNetwork", "uplink", defaultInterface="eth1"),
            custom_resource("Vlan", "uplink", provider="uplink"),
        ]
    objects = [
        one for one in yaml.safe_load_all((ROOT / "examples/nat-gateway.yaml").read_text()) if one["kind"] != "Pod"
    ]
    for one in objects:
        one.get("spec", {}).update(changes.get((one["kind"], one["metadata"]["name"]), {}))
    return [*underlay, *objects]


async def ready(lab: Lab) -> None:
    async def all_ready() -> bool:
        found = json.loads(await lab.kubectl("get", f"vpc-nat-gateways,{RULES}", "-o", "json"))["items"]
        return all(one.get("status", {}).get("ready") for one in found)

    await until(all_ready, "the gateway and its rules are ready", timeout=120)


async def source_of(lab: Lab, pod: str, family: int) -> str:
    host = lab.options.outside_addresses[family]
    url = f"http://[{host}]/" if family else f"http://{host}/"
    return (await lab.exec(pod, "curl", "-s", "-m", "8", url, check=False)).stdout.strip()


async def install_multus(lab: Lab) -> None:
    await lab.apply(ROOT / "examples/multus-lab-crd.yaml")
    await wait_for_crds(lab.kubectl)
    running = {component["name"] for component in (await lab.status())["components"]}
    roles = [role for role in ("controller", "webhook") if role in running]
    await asyncio.gather(*(lab.component(role).restart() for role in roles))  # they look for a new CRD only every 30 s
    if "webhook" in roles:
        await until(lambda: _webhook_listens(lab), timeout=60)


async def _webhook_listens(lab: Lab) -> bool:
    return bool((await lab.central_exec("ss", "-Hlnt", "sport", "=", ":443")).stdout)


async def nodes(lab: Lab) -> list[str]:
    """Return the nodes of the replicas, the active one first."""
    found = json.loads(await lab.kubectl("get", "vpc-nat-gateway", "shop", "-o", "json"))
    return list(found["status"]["workload"]["nodes"])


@asynccontextmanager
async def cut_off(lab: Lab, node: str, *links: str) -> AsyncIterator[None]:
    """Drop what a node sends and receives, at the lab's switch. The userspace datapath bypasses a node's hooks."""
    ports = ({"eth0": f"u-{node}", "eth1": f"x-{node}"}[link] for link in links)
    chains = "".join(
        f'chain {hook}-{port} {{ type filter hook {hook} device "{port}" priority 0; policy drop; }};'
        for port in ports
        for hook in ("ingress", "egress")
    )
    await lab.node_exec("fabric", "nft", f"table netdev cut {{ {chains} }}")
    try:
        yield
    finally:
        await lab.node_exec("fabric", "nft", "delete table netdev cut")
