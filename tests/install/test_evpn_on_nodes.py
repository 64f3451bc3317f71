"""The guide to EVPN on real nodes with the installed chart, where the speakers are pods and SB has RBAC."""

from __future__ import annotations

import re
import shlex

import pytest
from install_harness import IMAGE, ROOT, helm, rolled_out, webhook_is_called
from installed_cluster import InstalledCluster
from ovnbridge_lab import leaf

from tests.support.chart import HELM
from tests.support.labs import chart_lab
from tests.support.manual_pages import commands
from tests.support.manual_shell import check
from tests.support.waiting import until

pytestmark = [
    pytest.mark.real_nodes,
    pytest.mark.slow,
    pytest.mark.timeout(1200),
    pytest.mark.skipif(not IMAGE.exists(), reason="no image: make image"),
]

GUIDE = ROOT / "docs/guide/evpn.md"
PATIENCE = 90
VTEP, NEIGHBOUR = "172.30.0.2", "172.31.0.2"
"""The leaf's address in the guide, and the one that it gets in the network of the nodes' tunnels."""


def commands_that_start_the_speakers():
    section = GUIDE.read_text().partition("## Start the speakers")[2].partition("\n## ")[0]
    script = "".join(re.findall(r"^    (.*\n)", section, re.M))
    script = script.replace("helm ", f"{shlex.quote(str(HELM))} ").replace(VTEP, NEIGHBOUR)
    return script if leaf.has_vrfs() else script.replace("--enable-evpn", "--enable-evpn,--evpn-without-vrf")


async def attach_leaf_to_tunnel_network(lab):
    """The userspace datapath sends VXLAN only through br-phy, and the chart puts that on the nodes' second link."""
    link = "ip link add name x-leaf master external up type veth peer name eth1 netns leaf"
    await lab.node_exec("fabric", "sh", "-ec", link)
    address = f"ip address add {NEIGHBOUR}/24 dev eth1; ip link set eth1 up; ethtool -K eth1 tx off"
    await lab.node_exec("leaf", "sh", "-ec", address)
    lines = ["configure", "ip prefix-list tenant seq 1 deny 172.31.0.0/24", "router bgp 65001"]
    for number, node in enumerate(lab.node_names, 1):
        await lab.node_exec(node, "ip", "route", "add", VTEP, "via", NEIGHBOUR)
        peer = f"neighbor 172.31.0.{100 + number}"
        lines += [f"{peer} remote-as 65000", "address-family l2vpn evpn", f"{peer} activate", "exit"]
    await lab.node_exec("leaf", *leaf.vtysh(lab.remote.paths), *(word for line in lines for word in ("-c", line)))


async def replace_speakers(cluster):
    await cluster.output("kubectl delete pod -n kube-system -l app=kube-ovn-speaker")
    await rolled_out(cluster.lab)


async def test_the_commands_of_the_guide_join_a_vpc_and_a_subnet_to_the_fabric():
    async def has_no_links():
        listings = [await lab.node_exec(node, "ip", "-brief", "link") for node in lab.node_names]
        return not any(re.search("^evpn-", listing.stdout, re.M) for listing in listings)

    options = {"kubernetes": "real", "nodes_run": "containers", "ovn": "none", "kube_proxy": "nftables"}
    async with chart_lab("evpn-chart", nodes=2, evpn="leaf", **options) as lab:
        await lab.load_images(IMAGE)
        await helm(lab, "install", "kubeadm")
        await rolled_out(lab)
        await attach_leaf_to_tunnel_network(lab)
        cluster = InstalledCluster(lab)
        await cluster.output(commands_that_start_the_speakers())
        await rolled_out(lab)
        await webhook_is_called(lab)
        *joining, deletion = commands(GUIDE)
        for command in joining:
            await check(cluster.shell, command, cluster.settle)

        status, refusal = await cluster.shell.run("kubectl annotate vpc ovn-cluster ovnbridge.io/evpn=red")
        assert (status, "the default VPC cannot join an EVPN fabric" in refusal) == (1, True), refusal

        await replace_speakers(cluster)
        for command in (command for command in joining if command.shown):
            await check(cluster.shell, command, cluster.settle)

        await check(cluster.shell, deletion, cluster.settle)
        await until(has_no_links, "the links of both VNIs are gone", PATIENCE)
