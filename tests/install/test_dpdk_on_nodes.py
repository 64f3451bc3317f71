"""The chart with HYBRID_DPDK on real nodes: one node gets DPDK, fails in several ways, and loses it again."""

from __future__ import annotations

import asyncio
import json
import re

import pytest
from install_harness import IMAGE, ROOT, bare_nodes, get, helm, pods_reach_each_other
from ovnbridge_lab.dpdk import WITHOUT_HUGEPAGES
from ovnbridge_lab.objects import wait_for_crds

from tests.support.waiting import until

DPDK_IMAGE = IMAGE.with_stem(f"{IMAGE.stem}-dpdk")
pytestmark = [
    pytest.mark.real_nodes,
    pytest.mark.slow,
    pytest.mark.asyncio,
    pytest.mark.timeout(1500),
    pytest.mark.skipif(not (IMAGE.exists() and DPDK_IMAGE.exists()), reason="no images: make test-dpdk"),
]
LABEL = "ovn.kubernetes.io/ovs_dp_type"
POLL_SECONDS = 2
"""Each poll starts kubectl, which would otherwise take a whole core."""
TUNNEL = "ENCAP_IP=172.31.0.102/24"
SHARED_CPU = f"dpdk-extra={WITHOUT_HUGEPAGES}\npmd-sleep-max=2000"
VHOST_SERVER = """
import socket, sys
with socket.socket(socket.AF_UNIX) as server:
    server.settimeout(60)
    server.bind(sys.argv[1])
    server.listen()
    with server.accept()[0] as peer:
        peer.sendall(bytes([1, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0]))
        print(peer.recv(12).hex())
"""
FEATURES_REPLY = "010000000500000008000000"
"""The header of the reply to VHOST_USER_GET_FEATURES: request 1, version 1 with the reply flag, 8 bytes."""


async def dpdk_pod(lab):
    pods = (await get(lab, "-n", "kube-system", "pod", "-l", "app=ovs-dpdk"))["items"]
    return next((pod for pod in pods if "deletionTimestamp" not in pod["metadata"]), None)


async def configure(lab, variables, settings):
    """Write the files of node2, and replace its pod of ovs-ovn-dpdk."""
    script = 'mkdir -p /opt/ovs-config && cd /opt/ovs-config && echo "$1" > ovs-dpdk-config && echo "$2" > config.cfg'
    await lab.node_exec("node2", "sh", "-ec", script, "sh", "\n".join(variables), settings)
    await lab.kubectl("-n", "kube-system", "delete", "pod", "-l", "app=ovs-dpdk", timeout=120)


async def pod_reports(lab, text):
    async def is_reported():
        await asyncio.sleep(POLL_SECONDS)
        return text in json.dumps((await dpdk_pod(lab) or {}).get("status"))

    await until(is_reported, f"the pod's status has {text!r}", timeout=240)


async def vsctl(lab, *words):
    selector = ("-l", "app=ovs", "--field-selector=spec.nodeName=node2", "-o", "name")
    pod = (await lab.kubectl("-n", "kube-system", "get", "pod", *selector)).strip()
    return await lab.kubectl("-n", "kube-system", "exec", pod, "-c", "switch-db", "--", "ovs-vsctl", *words)


async def still_reach_each_other(lab):
    """Wait for a reply. A new ovs-vswitchd has no flows until ovn-controller has reconnected, which takes up to 8 s."""
    address = (await get(lab, "pod", "first-node2"))["status"]["podIP"]
    # BusyBox sends a single request with `-c1`, whatever its deadline is.
    script = 'for _ in $(seq 30); do ping -c1 -W1 "$1" && exit; done; exit 1'
    await lab.kubectl("exec", "first-node1", "--", "sh", "-c", script, "sh", address, timeout=60)


async def has_ordinary_bridge(lab):
    await asyncio.sleep(POLL_SECONDS)
    return (await vsctl(lab, "--if-exists", "get", "Port", "eth1", "name")).strip() == "eth1"


async def call_plugin(lab, command, metadata):
    """Call the CNI plug-in for a pod's attachment `user-plane`, as Multus does."""
    namespace, name = metadata["namespace"], metadata["name"]
    config = (await get(lab, "-n", namespace, "network-attachment-definitions", "user-plane"))["spec"]["config"]
    netns = await vsctl(lab, "--bare", "--columns=external_ids", "find", "Interface", f"external_ids:pod_name={name}")
    variables = {
        "CNI_COMMAND": command,
        "CNI_CONTAINERID": "d" * 64,
        "CNI_NETNS": re.search(r"pod_netns=(\S+)", netns)[1],
        "CNI_IFNAME": "net1",
        "CNI_PATH": "/opt/cni/bin",
        "CNI_ARGS": f"K8S_POD_NAMESPACE={namespace};K8S_POD_NAME={name};K8S_POD_UID={metadata['uid']}",
    }
    environment = [f"{key}={value}" for key, value in variables.items()]
    text = json.dumps({"name": "user-plane", **json.loads(config)})
    plugin = ("sh", "-c", 'echo "$1" | /opt/cni/bin/kube-ovn', "sh", text)
    return (await lab.node_exec("node2", "env", *environment, *plugin, timeout=120)).stdout


async def test_a_node_changes_to_dpdk_and_back_and_errors_leave_its_network():
    async with bare_nodes("chart-dpdk") as lab:
        await lab.load_images(DPDK_IMAGE)
        await helm(lab, "install", "kubeadm", "--set=HYBRID_DPDK=true,HUGEPAGES=0,DPDK_CPU=10m")
        await pods_reach_each_other(lab, "first", "10.16.")
        bridge = await vsctl(lab, "get", "Bridge", "br-phy", "_uuid", "ports")

        await lab.kubectl("label", "node", "node2", f"{LABEL}=userspace")
        await pod_reports(lab, "ovs-dpdk-config does not exist")
        await configure(lab, ["DPDK_DEV=0000:ff:1f.7", TUNNEL], "dpdk-socket-mem=99999999")
        await pod_reports(lab, "the node has no PCI device 0000:ff:1f.7")
        await pod_reports(lab, "Raise the sysctl vm.nr_hugepages")
        assert await vsctl(lab, "get", "Bridge", "br-phy", "_uuid", "ports") == bridge
        await still_reach_each_other(lab)

        # Only DPDK itself can detect that it has no such driver.
        await configure(lab, ["DPDK_DEV=net_unknown0", TUNNEL], SHARED_CPU)
        await pod_reports(lab, "DPDK cannot open net_unknown0")
        await until(lambda: has_ordinary_bridge(lab), "the ordinary switch is back", timeout=120)
        await still_reach_each_other(lab)

        await configure(lab, ["DPDK_DEV=net_af_packet0,iface=eth1", TUNNEL], SHARED_CPU)
        await until(lambda: dpdk_pod(lab), "a new pod", timeout=60)
        ready = ("wait", "--for=condition=Ready", "pod", "-l", "app=ovs-dpdk", "--timeout=180s")
        await lab.kubectl("-n", "kube-system", *ready, timeout=190)
        assert (await vsctl(lab, "get", "Interface", "dpdk0", "type", "link_state")).split() == ["dpdk", "up"]
        await still_reach_each_other(lab)

        await lab.apply(ROOT / "examples/multus-lab-crd.yaml")
        await wait_for_crds(lab.kubectl)
        await lab.apply(ROOT / "examples/vhost-user.yaml")
        forwarder = ("-n", "packet-core", "pod/forwarder")
        await lab.kubectl("wait", "--for=condition=Ready", *forwarder, "--timeout=240s", timeout=250)
        metadata = (await get(lab, *forwarder))["metadata"]
        result = json.loads(await call_plugin(lab, "ADD", metadata))
        assert result["ips"][0]["address"].startswith("10.60.0.")
        volume = f"/var/lib/kubelet/pods/{metadata['uid']}/volumes/kubernetes.io~empty-dir/sockets"
        server = ("env", "-C", volume, "/usr/bin/python3", "-c", VHOST_SERVER, "user-plane.sock")
        assert (await lab.node_exec("node2", *server, timeout=70)).stdout.strip() == FEATURES_REPLY
        await call_plugin(lab, "DEL", metadata)
        assert (await lab.node_exec("node2", "ls", "/run/openvswitch/vhost_sockets")).stdout == ""
        assert "vhost_sockets" not in (await lab.node_exec("node2", "cat", "/proc/self/mountinfo")).stdout

        await lab.kubectl("label", "node", "node2", f"{LABEL}-")
        await until(lambda: has_ordinary_bridge(lab), "the ordinary switch is back", timeout=180)
        assert "dpdk" not in await vsctl(lab, "get", "Open_vSwitch", ".", "other_config")
        await still_reach_each_other(lab)
