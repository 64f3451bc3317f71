"""The node agent restores what is removed from its node by hand, while a pod sends packets to the outside."""

from __future__ import annotations

import asyncio
import re
import signal
import time

import pytest
import pytest_asyncio
from cluster_harness import send_signal
from ovnbridge_lab import Network

from tests.support.labs import chart_lab
from tests.support.manifests import apply, ovn, pod
from tests.support.waiting import until

pytestmark = [pytest.mark.features, pytest.mark.asyncio(loop_scope="module")]

NODE, OUTSIDE = "172.30.0.101", "203.0.113.10"
NETWORKS = """
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: spread}
spec: {cidrBlock: "10.61.0.0/24,fd00:10:61::/112", natOutgoing: true}
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: handed}
spec:
  cidrBlock: 10.66.0.0/24,fd00:10:66::/112
  natOutgoing: false
  externalEgressGateway: 172.30.0.10,fd00:172:30::10
  policyRoutingPriority: 1002
  policyRoutingTableID: 1002
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: choosy}
spec:
  cidrBlock: 10.65.0.0/24,fd00:10:65::/112
  natOutgoing: true
  natOutgoingPolicyRules: [{match: {dstIPs: "2001:db8:113::/64"}, action: forward}]
---
apiVersion: kubeovn.io/v1
kind: ProviderNetwork
metadata: {name: net1}
spec: {defaultInterface: eth1}
"""
OWN_TABLE = "inet ovnbridge"
VSCTL = "ovs-vsctl --db=$DB"
POD_PORT = f"{VSCTL} --bare --columns=name find Interface external_ids:pod_name=spread"
REPAIRS = {
    "route": ("ip route del 10.61.0.0/24", "ip route | grep 10.61.0.0/24"),
    "ip rule": ("ip rule del priority 1002", "ip rule | grep ^1002"),
    "route table": ("ip route flush table 1002", "ip route show table 1002 | grep default"),
    "rules of a chain": (
        f"nft flush chain {OWN_TABLE} outgoing",
        f"nft list chain {OWN_TABLE} outgoing | grep exceptions6",
    ),
    "chain": (f"nft delete chain {OWN_TABLE} outgoing", f"nft list chain {OWN_TABLE} outgoing | grep exceptions6"),
    "set": (
        f"nft 'flush chain {OWN_TABLE} passing; delete set {OWN_TABLE} leaving4'",
        f"nft list set {OWN_TABLE} leaving4 | grep 10.61.0.0",
    ),
    "element of a set": (
        f"nft delete element {OWN_TABLE} translated4 {{ 10.61.0.0/24 }}",
        f"nft list set {OWN_TABLE} translated4 | grep 10.61.0.0",
    ),
    "somebody's rule": (
        f"nft insert rule {OWN_TABLE} outgoing accept",
        f"! nft list chain {OWN_TABLE} outgoing | grep -w accept$",
    ),
    "all rules": ("nft flush ruleset", f"nft list chain {OWN_TABLE} outgoing | grep exceptions6"),
    "forwarding": ("sysctl -w net.ipv4.ip_forward=0", "sysctl -n net.ipv4.ip_forward | grep 1"),
    "forwarding of IPv6": ("sysctl -w net.ipv6.conf.all.forwarding=0", "sysctl net.ipv6.conf.all.forwarding | grep 1"),
    "address of ovn0": ("ip address flush dev ovn0", "ip address show dev ovn0 | grep 100.64.0"),
    "ovn0 is down": ("ip link set ovn0 down", "ip route | grep 10.61.0.0/24"),
    "port of ovn0": (f"{VSCTL} del-port ovn0", "ip route | grep 10.61.0.0/24"),
    "port of a pod": (f"{VSCTL} del-port $({POD_PORT})", f"{POD_PORT} | grep _h"),
    "a pod's name in ovn": (
        f"{VSCTL} remove Interface $({POD_PORT}) external_ids iface-id",
        f"{VSCTL} get Interface $({POD_PORT}) external_ids:iface-id",
    ),
    "integration bridge": (f"{VSCTL} del-br br-int", f"{POD_PORT} | grep _h && ip route | grep 10.61.0.0/24"),
    "limit of a pod": (f"tc qdisc del dev $({POD_PORT}) root", f"tc qdisc show dev $({POD_PORT}) | grep tbf"),
    "rate of a limit": (
        f"tc qdisc change dev $({POD_PORT}) root tbf rate 1gbit burst 1m limit 1m",
        f"tc qdisc show dev $({POD_PORT}) | grep 'rate 100Mbit'",
    ),
    "queues of a pod": (f"{VSCTL} clear Port $({POD_PORT}) qos", f"{VSCTL} get Port $({POD_PORT}) qos | grep -e -"),
    "mirror": (f"{VSCTL} clear Bridge br-int mirrors", f"{VSCTL} get Mirror m0 output_port | grep -e -"),
    "port of the mirror": (f"{VSCTL} del-port mirror0", "ip link show up mirror0 | grep mirror0"),
    "bridge of a provider network": (f"{VSCTL} del-br br-net1", f"{VSCTL} list-ports br-net1 | grep eth1"),
    "mapping of a provider network": (
        f"{VSCTL} remove Open_vSwitch . external_ids ovn-bridge-mappings",
        f"{VSCTL} get Open_vSwitch . external_ids:ovn-bridge-mappings | grep net1:br-net1",
    ),
    "tunnel address": (
        f"{VSCTL} remove Open_vSwitch . external_ids ovn-encap-ip",
        f"{VSCTL} get Open_vSwitch . external_ids:ovn-encap-ip",
    ),
}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab():
    network = Network(
        pods="10.16.0.0/16,fd00:10:16::/112",
        join="100.64.0.0/16,fd00:100:64::/112",
        services="10.96.0.0/12,fd00:10:96::/112",
    )
    async with chart_lab(nodes=1, network=network) as lab:
        await lab.apply(NETWORKS)
        sender = pod("spread", "node1", ovn(ingress_rate="100", mirror="true"), subnet="spread")
        await apply(lab, sender, pod("handed", "node1", subnet="handed"))
        await lab.wait_pods("default")
        command = (*await lab.pod_prefix("spread"), "ping", "-qi0.02", OUTSIDE)
        ping = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
        yield lab
        send_signal(ping, signal.SIGINT)
        received = int(re.findall(rb"(\d+) received", (await ping.communicate())[0])[0])
        assert received > 0


@pytest.mark.parametrize("thing", REPAIRS)
async def test_what_is_removed_by_hand_comes_back(lab, thing):
    removal, check = REPAIRS[thing]
    database = f"DB=unix:{lab.remote.paths.node('node1')}/run/db.sock"

    async def is_there():
        return (await lab.node_exec("node1", "env", database, "bash", "-c", check, check=False)).returncode == 0

    async def reaches_the_outside():
        return (await lab.exec("spread", "curl", "-sm2", OUTSIDE, check=False)).stdout.strip() == NODE

    await until(is_there, what=f"{thing} at first")
    began = time.monotonic()
    await lab.node_exec("node1", "env", database, "bash", "-c", removal)
    await until(is_there, timeout=5, what=f"{thing} is back")
    print(f"{thing}: back after {time.monotonic() - began:.2f} s")
    await until(reaches_the_outside)
