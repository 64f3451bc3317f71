"""A network of real Neutron with a router and a virtual machine, and a Subnet on that router."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

import pytest
from ovnbridge_lab.neutron import ENVIRONMENT

from tests.support.waiting import until

EXAMPLE = Path(__file__).parents[2] / "examples" / "openstack.yaml"
EXAMPLE_ROUTER = "5f0c1c1e-7a55-4c0b-9d4e-3b6f8a21c7d0"
MACHINE = "10.62.0.9"
needs_neutron = pytest.mark.skipif(not ENVIRONMENT.exists(), reason="no Neutron: run tools/neutron")


class Tenant(NamedTuple):
    """The IDs of a Neutron network, of its subnet and of its router."""

    network: str
    subnet: str
    router: str


async def add_network(neutron, router, cidr):
    network = await neutron.create("network", {})
    subnet = await neutron.create("subnet", {"network_id": network["id"], "ip_version": 4, "cidr": cidr})
    await neutron.request("PUT", f"routers/{router}/add_router_interface", {"subnet_id": subnet["id"]})
    return Tenant(network["id"], subnet["id"], router)


async def create_tenant(neutron):
    router = await neutron.create("router", {})
    return await add_network(neutron, router["id"], "10.62.0.0/24")


async def boot_machine(lab, neutron, tenant, node):
    """Create a port whose security group admits pings from the example's Subnet, and bind it to a network namespace."""
    port = await neutron.create("port", {"network_id": tenant.network, "fixed_ips": [{"ip_address": MACHINE}]})
    (group,) = port["security_groups"]
    rule = {"security_group_id": group, "direction": "ingress", "protocol": "icmp", "remote_ip_prefix": "10.61.0.0/24"}
    await neutron.request("POST", "security-group-rules", {"security_group_rule": {"project_id": "lab", **rule}})
    script = f"""
        ip netns add machine
        ip link add tap-machine up type veth peer name eth0 netns machine
        ip -n machine link set eth0 address {port["mac_address"]} up
        ip -n machine address add {MACHINE}/24 dev eth0
        ip -n machine route add default via 10.62.0.1
    """
    await lab.node_exec(node, "sh", "-ec", script)
    binding = ("--", "set", "Interface", "tap-machine", f"external_ids:iface-id={port['id']}")
    await lab.vsctl(node, "add-port", "br-int", "tap-machine", *binding)


def example_for(tenant):
    """Return the guide's manifest for the tenant's router."""
    return EXAMPLE.read_text().replace(EXAMPLE_ROUTER, tenant.router)


async def pod_reaches_machine(lab):
    async def answered():
        ping = await lab.exec("web", "ping", "-c1", "-W2", MACHINE, namespace="hybrid", check=False, timeout=60)
        return ping.returncode == 0

    await until(answered, "the machine answers the pod", timeout=120)
