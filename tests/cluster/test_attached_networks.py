"""Pods with two OVN networks, or one beside another CNI's: packets on both interfaces, default route, own routes.

There is no Multus here. What it does for a pod is done by hand: the plug-in gets the definition's configuration, the
pod's namespace and the interface's name (Multus' delegates).
"""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from typing import Any

import pytest
import pytest_asyncio
from cluster_harness import discover_crds
from ovnbridge_lab import Lab
from ovnbridge_lab.objects import wait_for_crds
from ovnbridge_lab.processes import complete

from tests.support import manifests
from tests.support.attachments import ATTACHMENTS
from tests.support.labs import chart_lab
from tests.support.manifests import apply
from tests.support.pings import PING, lost_none
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")

Json = dict[str, Any]
PROVIDER = "storage.default.ovn"
CONFIG = {"cniVersion": "0.3.1", "type": "kube-ovn", "provider": PROVIDER}
NON_PRIMARY = "--non-primary-cni-mode=true"
ANOTHER_CNI = """#!/bin/sh
# A CNI that connects the pods of one node with each other.
name=h$(echo "$CNI_CONTAINERID" | cut -c1-10)
if [ "$CNI_COMMAND" = ADD ]; then
  ip link show other || { ip link add other type bridge; ip link set other up; ip address add 10.200.0.1/24 dev other; }
  number=$(($(ls /sys/class/net/other/brif | wc -l) + 2))
  ip link add $name master other up type veth peer name eth0 netns "$CNI_NETNS"
  ip netns exec "${CNI_NETNS##*/}" sh -e <<END
    ip link set eth0 up
    ip address add 10.200.0.$number/24 dev eth0
    ip route add default via 10.200.0.1
END
  echo '{"cniVersion": "0.4.0", "ips": [{"version": "4", "address": "10.200.0.'$number'/24"}]}' >&3
else
  ip link delete $name || true
fi 3>&1 >&2
"""


def pod(name: str, node: str, **notes: str) -> Json:
    notes = {"k8s.v1.cni.cncf.io/networks": "storage"} | {k.replace("__", "/"): v for k, v in notes.items()}
    return manifests.pod(name, node, notes)


async def define(lab: Lab) -> None:
    """The second network: a definition for Multus, and a subnet of its provider."""
    await lab.apply(json.dumps(ATTACHMENTS))
    await wait_for_crds(lab.kubectl)
    await discover_crds(lab)
    await apply(
        lab,
        {
            "apiVersion": "k8s.cni.cncf.io/v1",
            "kind": "NetworkAttachmentDefinition",
            "metadata": {"name": "storage", "namespace": "default"},
            "spec": {"config": json.dumps(CONFIG)},
        },
        {
            "apiVersion": "kubeovn.io/v1",
            "kind": "Subnet",
            "metadata": {"name": "storage"},
            "spec": {"cidrBlock": "10.50.0.0/24", "provider": PROVIDER, "natOutgoing": True},
        },
    )


async def attach(lab: Lab, name: str, command: str = "ADD") -> Json:
    """What Multus does for `net1` of a pod; the plug-in's result."""
    found = json.loads(await lab.kubectl("get", "pod", name, "-o", "json"))
    sandbox = (await lab.remote.sandboxes())[f"default/{name}"]
    node = sandbox["node"]
    config = CONFIG | {"name": "storage", "server_socket": str(lab.remote.paths.cni_socket(node))}
    arguments = {
        "IgnoreUnknown": "1",
        "K8S_POD_NAMESPACE": "default",
        "K8S_POD_NAME": name,
        "K8S_POD_UID": found["metadata"]["uid"],
    }
    environment = {
        "CNI_COMMAND": command,
        "CNI_CONTAINERID": found["metadata"]["uid"],
        "CNI_NETNS": f"/run/netns/{sandbox['netns']}",
        "CNI_IFNAME": "net1",
        "CNI_ARGS": ";".join(f"{key}={value}" for key, value in arguments.items()),
        "CNI_PATH": str(lab.cni_directories(node)[1]),
    }
    plugin = str(lab.cni_directories(node)[1] / "kube-ovn")
    prefix = await lab.remote.in_machine(node)
    done = await complete((*prefix, plugin), stdin=json.dumps(config), timeout=60, environment=environment)
    assert done.returncode == 0, done.stdout
    return dict(json.loads(done.stdout)) if done.stdout.strip() else {}


async def address(lab: Lab, name: str, interface: str) -> str:
    links = json.loads((await lab.exec(name, "ip", "-j", "-4", "address", "show", "dev", interface)).stdout)
    return str(links[0]["addr_info"][0]["local"])


async def reaches(lab: Lab, name: str, target: str, *options: str) -> None:
    done = await lab.exec(name, *PING, *options, target, check=False, timeout=30)
    assert lost_none(done.stdout), done.stdout


async def way(lab: Lab, name: str, target: str) -> str:
    """The interface that the pod's kernel takes."""
    return str(json.loads((await lab.exec(name, "ip", "-j", "route", "get", target)).stdout)[0]["dev"])


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab() -> AsyncIterator[Lab]:
    async with chart_lab(nodes=2) as lab:
        await define(lab)
        yield lab


@pytest.mark.packets("multus")
async def test_two_networks(lab: Lab) -> None:
    """Both work, from node to node, and the outside is reached through the first."""
    await apply(lab, pod("a", "node1"), pod("b", "node2"))
    await lab.wait_pods("default")
    for name in ("a", "b"):
        result = await attach(lab, name)
        own = await address(lab, name, "net1")
        assert [entry["address"] for entry in result["ips"]] == [f"{own}/24"]
        assert own.startswith("10.50.0.")
    for interface in ("eth0", "net1"):
        target = await address(lab, "b", interface)
        assert await way(lab, "a", target) == interface
        await reaches(lab, "a", target)
    assert await way(lab, "a", lab.options.outside_addresses[0]) == "eth0"
    await reaches(lab, "a", lab.options.outside_addresses[0])
    await attach(lab, "a", "CHECK")
    await attach(lab, "a", "DEL")
    assert "net1" not in (await lab.exec("a", "ip", "link")).stdout
    await reaches(lab, "a", await address(lab, "b", "eth0"))


async def test_the_default_route_and_own_routes(lab: Lab) -> None:
    """`default_route` moves egress to the second network, and `routes` routes a prefix through a pod."""
    # Port security would drop the router's packets from other addresses.
    await lab.kubectl("label", "namespace", "default", "ovnbridge.io/network-admin=true")
    await apply(lab, pod("router", "node2", **{f"{PROVIDER}.kubernetes.io__layer2_forward": "true"}))
    await lab.wait_pods("default")
    await attach(lab, "router")
    gateway = await address(lab, "router", "net1")
    await lab.exec("router", "ip", "address", "add", "192.0.2.1/32", "dev", "lo")
    notes = {
        f"{PROVIDER}.kubernetes.io__default_route": "true",
        "ovn.kubernetes.io__default_route": "false",
        f"{PROVIDER}.kubernetes.io__routes": json.dumps([{"dst": "192.0.2.0/24", "gw": gateway}]),
    }
    await apply(lab, pod("c", "node1", **notes))
    await lab.wait_pods("default")
    await attach(lab, "c")
    outside = lab.options.outside_addresses[0]
    assert [await way(lab, "c", target) for target in (outside, "192.0.2.1")] == ["net1", "net1"]
    assert (await lab.exec("c", "ip", "route")).stdout.count("default") == 1
    await reaches(lab, "c", outside)
    await reaches(lab, "c", "192.0.2.1")
    await reaches(lab, "c", await address(lab, "router", "eth0"))
    await lab.kubectl("label", "namespace", "default", "ovnbridge.io/network-admin-")


@pytest.mark.features
async def test_beside_another_cni() -> None:
    """Non-primary mode: `eth0` stays with the other CNI, and ovnbridge configures `net1`."""
    async with chart_lab(nodes=2, controller_args=(NON_PRIMARY,), cni_args=(NON_PRIMARY,)) as lab:
        for node in lab.node_names:
            configuration, binaries = lab.cni_directories(node)
            plugin = binaries / "another"
            plugin.write_text(ANOTHER_CNI)
            plugin.chmod(0o755)
            listed = {"name": "another", "cniVersion": "0.4.0", "plugins": [{"type": "another"}]}
            (configuration / "10-another.conflist").write_text(json.dumps(listed))
        await define(lab)
        await apply(lab, pod("a", "node1"), pod("near", "node1"), pod("far", "node2"))
        await lab.wait_pods("default")

        async def allocated() -> bool:
            pods = json.loads(await lab.kubectl("get", "pods", "-o", "json"))["items"]
            return all(f"{PROVIDER}.kubernetes.io/ip_address" in p["metadata"]["annotations"] for p in pods)

        await until(allocated, what="addresses of the second network", timeout=60)
        for name in ("a", "near", "far"):
            await attach(lab, name)
        assert (await address(lab, "a", "eth0")).startswith("10.200.0.")
        assert await way(lab, "a", lab.options.outside_addresses[0]) == "eth0"
        await reaches(lab, "a", await address(lab, "near", "eth0"))
        for name in ("near", "far"):
            await reaches(lab, "a", await address(lab, name, "net1"))
        ips = json.loads(await lab.kubectl("get", "ips", "-o", "json"))["items"]
        assert {ip["spec"]["subnet"] for ip in ips if ip["spec"]["podName"] in ("a", "near", "far")} == {"storage"}
        for node in lab.node_names:
            assert [path.name for path in lab.cni_directories(node)[0].iterdir()] == ["10-another.conflist"]
