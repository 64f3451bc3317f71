"""A node with the kernel datapath changes to DPDK with hugepages, beside a node that keeps the kernel datapath.

The test reserves hugepages, so it runs only in `tools/emulated`.
"""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest
from ovnbridge_lab import LabError, dpdk
from ovnbridge_lab.processes import SLOWDOWN

from ovnbridge.ovn.dpdk.switch import PROGRAM
from tests.support.labs import chart_lab
from tests.support.manifests import apply, pod
from tests.support.traffic import PATIENCE, SCALED_PATIENCE
from tests.support.waiting import until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.asyncio,
    pytest.mark.timeout(1500),
    pytest.mark.skipif(not PROGRAM.exists(), reason="no DPDK: use VARIANT=dpdk tools/with-image-programs"),
    pytest.mark.skipif(SLOWDOWN == 1, reason="it reserves hugepages: use tools/emulated"),
]
HUGEPAGES = Path("/sys/kernel/mm/hugepages/hugepages-2048kB")
SETTINGS = {"dpdk-extra": "--no-pci", "dpdk-socket-mem": "1024", "pmd-sleep-max": "10000"}
DEVICE = "net_af_packet0,iface=eth1"
TUNNEL_ADDRESSES = {"node1": "172.31.0.101/24", "node2": "172.31.0.102/24"}
DOWNLOAD_SERVER = ["/usr/bin/python3", "-m", "http.server", "--directory=/usr/share/common-licenses", "80"]
LICENSE = Path("/usr/share/common-licenses/Apache-2.0")
"""A file that takes several full-sized segments."""


async def datapath_of(lab, node):
    return (await lab.vsctl(node, "get", "Bridge", "br-int", "datapath_type")).strip().strip('"') or "system"


async def packets_received(lab, node, port):
    """Return the datapath's own counter. The database gets a copy of it only every five seconds."""
    shown = await lab.appctl(node, "ovs-vswitchd", "dpctl/show", "--statistics", "netdev@ovs-netdev")
    return int(re.search(rf"port \d+: {port} .*\n\s+RX packets:(\d+)", shown)[1])


async def download(lab, client, address):
    """Assert that a pod gets a whole file by TCP, which fails if a checksum was left to the kernel datapath."""
    command = ("curl", "-sf", "--noproxy", "*", "--max-time", "20", f"http://{address}/{LICENSE.name}")

    async def succeeds():
        done = await lab.exec(client, *command, check=False, timeout=PATIENCE)
        return done.stdout == LICENSE.read_text()

    try:
        await until(succeeds, f"{client} downloads from {address}", PATIENCE / 3)
    except TimeoutError:
        for node in lab.node_names:
            print(await lab.vsctl(node, "show"))
        for name in ("vswitchd-node1", "dpdk-node1", "cni-node1"):
            if (log := lab.remote.paths.log(name)).exists():
                print(log.read_text()[-3000:])
        raise


async def test_a_kernel_node_survives_a_failed_start_and_then_runs_dpdk():
    async with chart_lab(nodes=2, datapath="kernel", webhook=False, reason="an emulated webhook is slow") as lab:
        await lab.node_exec("node2", "ip", "address", "add", TUNNEL_ADDRESSES["node2"], "dev", "eth1")
        await lab.node_exec("node2", "ethtool", "-K", "eth1", "tx", "off")  # a veth completes no checksums
        await apply(lab, pod("server", "node2", container={"image": "python", "command": DOWNLOAD_SERVER}))
        await apply(lab, pod("before", "node1"))
        await lab.wait_pods("default", timeout=PATIENCE)
        server = json.loads(await lab.kubectl("get", "pod", "server", "-o", "json"))["status"]["podIP"]
        await download(lab, "before", server)
        await lab.kubectl("label", "node", "node1", "ovn.kubernetes.io/ovs_dp_type=userspace")
        node = dpdk.DpdkNode(lab, "node1")

        node.configure(SETTINGS, device=DEVICE, address=TUNNEL_ADDRESSES["node1"])
        with pytest.raises(LabError, match=r"the node is unchanged.*vm\.nr_hugepages.*Load the module tun"):
            await node.start()
        assert await datapath_of(lab, "node1") == "system"

        (HUGEPAGES / "nr_hugepages").write_text("600")
        await lab.node_exec("node1", "modprobe", "tun", timeout=PATIENCE)

        # Only DPDK can tell that it has no such driver, so this start removes the kernel datapath first.
        node.configure(SETTINGS, device="net_unknown0", address=TUNNEL_ADDRESSES["node1"])
        with pytest.raises(LabError, match="DPDK cannot open net_unknown0"):
            await node.start()
        await download(lab, "before", server)
        assert await datapath_of(lab, "node1") == "system"
        await lab.node_exec("node1", "ping", "-c1", f"-w{SCALED_PATIENCE}", server, timeout=2 * PATIENCE)

        node.configure(SETTINGS, device=DEVICE, address=TUNNEL_ADDRESSES["node1"])
        try:
            await node.start()
            await lab.kubectl("annotate", "node", "node2", "ovn.kubernetes.io/tunnel_interface=eth1")
            await apply(lab, pod("after", "node1"))
            await lab.wait_pods("default", timeout=PATIENCE)
            await download(lab, "after", server)
            await lab.node_exec("node1", "ping", "-c1", f"-w{SCALED_PATIENCE}", server, timeout=2 * PATIENCE)
            assert await datapath_of(lab, "node1") == "netdev"
            assert await datapath_of(lab, "node2") == "system"
            assert int((HUGEPAGES / "free_hugepages").read_text()) <= 600 - 512
            assert await packets_received(lab, "node1", "dpdk0") > 0
        finally:
            await node.stop()
