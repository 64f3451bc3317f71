"""A Subnet on a router of OpenStack, in a real OVN that has rows in the form of Neutron's OVN driver."""

from __future__ import annotations

import json
import shlex
from typing import Any

import pytest
from cluster_harness import grant
from ovnbridge_lab import Lab

from tests.support.labs import chart_lab
from tests.support.manifests import apply, pod
from tests.support.waiting import until

ROUTER, NETWORK, INTERFACE, PORT, GROUP = (f"{digit * 8}-7a55-4c0b-9d4e-3b6f8a21c7d0" for digit in "12345")
VPC, SWITCH, MAC, MACHINE = f"neutron-{ROUTER}", f"neutron-{NETWORK}", "fa:16:3e:00:00:09", "10.62.0.9"
PORT_GROUP = f"pg_{GROUP.replace('-', '_')}"
REVISION = """'external_ids:"neutron:revision_number"=1'"""
NEUTRON = f"""
--id=@dhcp create DHCP_Options cidr=10.62.0.0/24 external_ids:subnet_id={NETWORK} {REVISION} options:lease_time=43200
  options:router=10.62.0.1 options:server_id=10.62.0.1 'options:server_mac="fa:16:3e:00:00:02"'
-- --id=@machine create Logical_Switch_Port 'name="{PORT}"' 'addresses="{MAC} {MACHINE}"'
  'port_security="{MAC} {MACHINE}"'
  dhcpv4_options=@dhcp 'external_ids:"neutron:network_name"={SWITCH}' {REVISION}
-- --id=@uplink create Logical_Switch_Port 'name="{INTERFACE}"' type=router addresses=router
  options:router-port=lrp-{INTERFACE} 'external_ids:"neutron:network_name"={SWITCH}' {REVISION}
-- create Logical_Switch name={SWITCH} ports=@machine,@uplink 'external_ids:"neutron:network_name"=private' {REVISION}
-- --id=@interface create Logical_Router_Port name=lrp-{INTERFACE} 'mac="fa:16:3e:00:00:01"' networks=10.62.0.1/24
  'external_ids:"neutron:network_name"={SWITCH}' 'external_ids:"neutron:router_name"={ROUTER}' {REVISION}
-- --id=@route create Logical_Router_Static_Route ip_prefix=192.0.2.0/24 nexthop={MACHINE}
-- --id=@nat create NAT type=snat external_ip=198.51.100.7 logical_ip=10.62.0.0/24
-- create Logical_Router name={VPC} enabled=true ports=@interface static_routes=@route nat=@nat
  options:always_learn_from_arp_request=false 'external_ids:"neutron:router_name"=router0' {REVISION}
-- --id=@drop create ACL direction=to-lport priority=1001 action=drop 'match="outport == @neutron_pg_drop && ip"'
-- create Port_Group name=neutron_pg_drop ports=@machine acls=@drop
-- --id=@allow create ACL direction=to-lport priority=1002 action=allow-related
  'match="outport == @{PORT_GROUP} && ip4 && ip4.src == 10.61.0.0/24"' 'external_ids:"neutron:security_group_rule_id"=r'
-- create Port_Group name={PORT_GROUP} ports=@machine acls=@allow 'external_ids:"neutron:security_group_id"={GROUP}'
"""
TABLES = "DHCP_Options Logical_Switch_Port Logical_Switch Logical_Router_Port Logical_Router_Static_Route NAT"
TABLES += " Logical_Router ACL Port_Group"


def made(kind: str, name: str, **spec: Any) -> dict[str, Any]:
    version = "v1" if kind == "Service" else "kubeovn.io/v1"
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec}


async def rows(lab: Lab, uuids: list[str]) -> dict[str, dict[str, Any]]:
    found = {}
    for table in TABLES.split():
        listed = json.loads(await lab.nbctl("--format=json", "list", table))
        named = (dict(zip(listed["headings"], values, strict=True)) for values in listed["data"])
        found |= {row["_uuid"][1]: row for row in named if row["_uuid"][1] in uuids}
    return found


async def boot_machine(lab: Lab) -> None:
    """Bind Neutron's port to a network namespace on node2."""
    script = f"""
        ip netns add machine; ip link add tap-machine type veth peer name eth0 netns machine
        ip link set tap-machine up; ip -n machine link set eth0 address {MAC} up
        ip -n machine address add {MACHINE}/24 dev eth0; ip -n machine route add default via 10.62.0.1
    """
    await lab.node_exec("node2", "sh", "-ec", script)
    bound = ("--", "set", "Interface", "tap-machine", f"external_ids:iface-id={PORT}")
    await lab.vsctl("node2", "add-port", "br-int", "tap-machine", *bound)
    await lab.nbctl("--timeout=9", "wait-until", "Logical_Switch_Port", PORT, "up=true")


@pytest.mark.packets("openstack")
async def test_a_subnet_on_a_router_of_neutron() -> None:
    async with chart_lab(nodes=2, controller_args=["--enable-external-vpc"]) as lab:

        async def vpc_lists(*subnets: str) -> None:
            async def done() -> bool:
                text = await lab.kubectl("get", "vpc", VPC, "--ignore-not-found", "-o", "json")
                return sorted(json.loads(text or "{}").get("status", {}).get("subnets") or ()) == sorted(subnets)

            await until(done, what=f"the subnets {subnets} in the Vpc's status")

        async def reports(subnet: str, text: str) -> None:
            async def done() -> bool:
                return text in await lab.kubectl("get", "subnet", subnet, "-o", "jsonpath={.status.conditions}")

            await until(done, what=f"{text!r} in the conditions of {subnet}")

        await grant(lab, subnets="hybrid")
        uuids = (await lab.nbctl(*shlex.split(NEUTRON))).split()
        await boot_machine(lab)
        before = await rows(lab, uuids)
        assert len(before) == 12
        await vpc_lists(SWITCH)
        await apply(
            lab,
            made("Subnet", "hybrid", vpc=VPC, cidrBlock="10.61.0.0/24"),
            made("Service", "web", selector={"app": "web"}, clusterIP="10.96.0.77", ports=[{"port": 80}]),
            pod(
                "web",
                "node1",
                subnet="hybrid",
                labels={"app": "web"},
                container={"image": "nginx", "ports": [{"containerPort": 80}]},
            ),
            pod("client", "node2", subnet="hybrid"),
        )
        address = (await lab.wait_pods("default"))[0]["status"]["podIP"]
        network_of_port = ("get", "Logical_Router_Port", f"{VPC}-hybrid", 'external_ids:"neutron:network_name"')
        assert (await lab.nbctl(*network_of_port)).strip() == SWITCH, "Neutron reads this key of every port"
        await vpc_lists(SWITCH, "hybrid")

        async def connected() -> bool:
            there = await lab.exec("web", "ping", "-c1", "-W1", MACHINE, check=False)
            back = await lab.node_exec(
                "node2", "ip", "netns", "exec", "machine", "ping", "-c1", "-W1", address, check=False
            )
            service = await lab.exec("client", "curl", "-sm1", "10.96.0.77", check=False)
            return there.returncode == back.returncode == service.returncode == 0

        await until(connected, timeout=30)

        # Neither a wrong Subnet, a removed label nor a restart lets the controller adopt Neutron's rows.
        await apply(lab, made("Subnet", SWITCH, cidrBlock="10.63.0.0/24"))
        await apply(lab, made("Subnet", "same", vpc=VPC, cidrBlock="10.62.0.0/25"))
        await reports(SWITCH, "Neutron has a switch named")
        await reports("same", "overlaps 10.62.0.1/24")
        await lab.kubectl("label", "vpc", VPC, "ovn.kubernetes.io/vpc_external-")
        await lab.component("controller").restart()
        await lab.kubectl("delete", "subnet", SWITCH, "same")
        await lab.kubectl("delete", "pod", "web", "client", "--grace-period=1")
        await lab.kubectl("delete", "subnet", "hybrid")
        await lab.kubectl("delete", "vpc", VPC)
        await vpc_lists(SWITCH)

        async def as_before() -> bool:
            return await rows(lab, uuids) == before

        await until(as_before)

        await apply(lab, made("Subnet", "late", vpc=VPC, cidrBlock="10.64.0.0/24"))
        await vpc_lists(SWITCH, "late")
        await lab.nbctl("lr-del", VPC)
        await reports("late", f"router {VPC} does not exist")
        await lab.kubectl("delete", "subnet", "late")

        async def gone() -> bool:
            return VPC not in await lab.kubectl("get", "vpc") + await lab.nbctl("list", "Load_Balancer")

        await until(gone)
