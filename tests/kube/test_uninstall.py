"""`ovnbridge uninstall`: objects go although no controller removes their finalizers; foreign ones lose our marks."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest
import yaml

from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.resource import (
    CUSTOM_RESOURCE_DEFINITION,
    DAEMON_SET,
    DEPLOYMENT,
    NAMESPACE,
    NETWORK_ATTACHMENT_DEFINITION,
    NODE,
    POD,
    SERVICE_ACCOUNT,
    SUBNET,
    TENANT_NETWORK,
)
from ovnbridge.operations.installation.cleaner import CLEANER, cleaner
from ovnbridge.operations.installation.parts import CLUSTER_ROLE
from ovnbridge.operations.uninstall import Uninstaller, is_mark
from tests.support.scenarios.tenant_networks import OWNER_UID, network
from tests.support.waiting import until

SYSTEM = "kube-system"


def workload(name: str, app: str) -> dict[str, Any]:
    labels = {"app": app}
    pod = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "one", "image": "registry/ovnbridge:1"}]}}
    return {"metadata": {"name": name}, "spec": {"selector": {"matchLabels": labels}, "template": pod}}


async def clean_when_asked(connection: Connection) -> str:
    """Replaces the cleaner's pods: reports them as ready, and records which image they were to run."""
    while True:
        try:
            found = await connection.get(DAEMON_SET, SYSTEM, CLEANER)
        except ApiError:
            await asyncio.sleep(0.01)
            continue
        status = {"observedGeneration": 1, "desiredNumberScheduled": 1, "numberReady": 1}
        await connection.patch(DAEMON_SET, SYSTEM, CLEANER, {"status": status}, subresource="status")
        return str(found["spec"]["template"]["spec"]["containers"][0]["image"])


@pytest.mark.parametrize("left", ["kube-ovn-cni", "ovn-central"])  # the second: an earlier run has ended the agents
async def test_nothing_is_left(custom: Connection, left: str) -> None:
    connection = custom
    subnet = {
        "apiVersion": "kubeovn.io/v1",
        "kind": "Subnet",
        "metadata": {"name": "s", "finalizers": ["kubeovn.io/kube-ovn-controller"]},
        "spec": {"cidrBlock": "10.1.0.0/16", "gateway": "10.1.0.1", "protocol": "IPv4"},
    }
    marks = {
        "ovn.kubernetes.io/logical_switch": "s",
        "mine": "stays",
        "net.ns.ovn.kubernetes.io/ip_address": "10.1.0.2",
    }
    await connection.create(SUBNET, "", subnet)
    await connection.create(NAMESPACE, "", {"metadata": {"name": "app", "annotations": marks}})
    await connection.create(NODE, "", {"metadata": {"name": "n", "labels": {"ovn.kubernetes.io/external-gw": "true"}}})
    await connection.create(SERVICE_ACCOUNT, SYSTEM, {"metadata": {"name": "ovn"}})
    await connection.create(DEPLOYMENT, SYSTEM, workload("kube-ovn-controller", "kube-ovn-controller"))
    for name in (left, "kube-ovn-pinger"):
        await connection.create(DAEMON_SET, SYSTEM, workload(name, name))

    reported: list[str] = []
    pods = asyncio.create_task(clean_when_asked(connection))
    await Uninstaller(connection, SYSTEM, reported.append).run()
    assert await asyncio.wait_for(pods, 5) == "registry/ovnbridge:1"
    ended = [line for line in reported if line.startswith("stopping")]
    assert "kube-ovn-pinger" in ended[0]  # its pods could not end without the agents
    assert "kube-ovn-cni" not in ended[0]
    for kind, namespace in ((CUSTOM_RESOURCE_DEFINITION, ""), (DEPLOYMENT, SYSTEM), (DAEMON_SET, SYSTEM)):
        assert (await connection.list(kind, namespace))["items"] == []
    assert (await connection.get(NAMESPACE, "", "app"))["metadata"]["annotations"] == {"mine": "stays"}
    assert not (await connection.get(NODE, "", "n"))["metadata"].get("labels")
    with pytest.raises(ApiError):
        await connection.get(SERVICE_ACCOUNT, SYSTEM, "ovn")
    await Uninstaller(connection, SYSTEM, reported.append).run()  # a second run finds nothing to do


async def test_the_cleaner_uses_the_directories_of_the_installation(custom: Connection) -> None:
    """Talos has a read-only /etc, so a pod that mounts /etc/origin never starts."""
    switch = workload("ovs-ovn", "ovs")
    pod = switch["spec"]["template"]["spec"]
    pod["volumes"] = [{"name": "conf", "hostPath": {"path": "/var/lib/openvswitch"}}]
    pod["containers"][0]["volumeMounts"] = [{"name": "conf", "mountPath": "/etc/openvswitch"}]
    await custom.create(DAEMON_SET, SYSTEM, switch)
    uninstall = asyncio.create_task(Uninstaller(custom, SYSTEM, print).run())

    async def cleaners() -> list[dict[str, Any]]:
        return [one for one in (await custom.list(DAEMON_SET, SYSTEM))["items"] if one["metadata"]["name"] == CLEANER]

    (found,) = await until(cleaners)
    await clean_when_asked(custom)
    await uninstall
    paths = {volume["hostPath"]["path"] for volume in found["spec"]["template"]["spec"]["volumes"]}
    assert "/var/lib/openvswitch" in paths
    assert [path for path in paths if path.startswith("/etc")] == ["/etc/cni/net.d"]


@pytest.mark.parametrize("image", ["registry/ovnbridge:1", "kubeovn/kube-ovn:v1.13.0"])
async def test_who_comes_next_finds_pods_and_addresses(custom: Connection, image: str) -> None:
    """With --keep-pods: all writers stop, the pods of Open vSwitch keep running, and no object is deleted."""
    connection = custom
    subnet = {
        "metadata": {"name": "s"},
        "spec": {"cidrBlock": "10.1.0.0/16", "gateway": "10.1.0.1", "protocol": "IPv4"},
    }
    await connection.create(SUBNET, "", {"apiVersion": "kubeovn.io/v1", "kind": "Subnet", **subnet})
    for kind, name in ((DEPLOYMENT, "kube-ovn-controller"), (DAEMON_SET, "kube-ovn-cni"), (DAEMON_SET, "ovs-ovn")):
        made = workload(name, name)
        made["spec"]["template"]["spec"]["containers"][0]["image"] = image
        await connection.create(kind, SYSTEM, made)
    switch = {
        "metadata": {"name": "ovs-ovn-1", "labels": {"app": "ovs-ovn", "pod-template-generation": "1"}},
        "spec": {"containers": [{"name": "ovs", "image": image}]},
    }
    await connection.create(POD, SYSTEM, switch)

    for _ in range(2):
        await Uninstaller(connection, SYSTEM, print).hand_over()
    # Kube-OVN's image cannot clean; our agents do it, once their own rules are there. Our cleaner waits for Kube-OVN's.
    left = [one for kind in (DEPLOYMENT, DAEMON_SET) for one in (await connection.list(kind, SYSTEM))["items"]]
    assert [one["metadata"]["name"] for one in left] == ([CLEANER] if "ovnbridge" in image else [])
    assert [one["metadata"]["name"] for one in (await connection.list(POD, SYSTEM))["items"]] == ["ovs-ovn-1"]
    labels = (await connection.get(POD, SYSTEM, "ovs-ovn-1"))["metadata"]["labels"]
    assert labels == {"app": "ovs-ovn"}, "a new DaemonSet of generation 1 would never replace the pod"
    assert (await connection.get(SUBNET, "", "s"))["spec"]["cidrBlock"] == "10.1.0.0/16"


@pytest.mark.parametrize(
    ("key", "owned"),
    [
        ("ovn.kubernetes.io/ip_address", True),
        ("net.ns.ovn.kubernetes.io/mac_address", True),
        ("p.provider-network.kubernetes.io/ready", True),
        ("kubernetes.io/hostname", False),
        ("covn.example/ovn.kubernetes.io", False),
    ],
)
def test_marks(key: str, owned: bool) -> None:
    assert is_mark(key) is owned


def test_the_cleaner_reaches_nodes_that_are_not_ready() -> None:
    pod = cleaner("i")["spec"]["template"]["spec"]
    assert pod["tolerations"] == [{"operator": "Exists"}]
    assert pod["hostNetwork"]


async def test_tenant_networks_lose_their_finalizers_for_kube_ovn_and_go_with_a_full_removal(
    custom: Connection,
) -> None:
    await custom.create(
        CUSTOM_RESOURCE_DEFINITION, "", yaml.safe_load(Path("examples/multus-lab-crd.yaml").read_text())
    )
    await custom.create(CLUSTER_ROLE, "", {"metadata": {"name": "ovnbridge-tenant-edit"}})
    await custom.create(DEPLOYMENT, SYSTEM, workload("kube-ovn-controller", "kube-ovn-controller"))
    ordered = network("default/main")
    ordered["metadata"]["finalizers"] = ["kubeovn.io/kube-ovn-controller"]
    await custom.create(TENANT_NETWORK, "default", ordered)
    for name, labels in (("main-db", {OWNER_UID: "1"}), ("own", {})):
        await custom.create(NETWORK_ATTACHMENT_DEFINITION, "default", {"metadata": {"name": name, "labels": labels}})

    async def names(resource: Any) -> list[str]:
        return [one["metadata"]["name"] for one in (await custom.list(resource, ""))["items"]]

    await Uninstaller(custom, SYSTEM, print).hand_over()
    assert not (await custom.get(TENANT_NETWORK, "default", "main"))["metadata"].get("finalizers")
    assert await names(NETWORK_ATTACHMENT_DEFINITION) == ["main-db", "own"]
    await Uninstaller(custom, SYSTEM, print).run()
    assert await names(CUSTOM_RESOURCE_DEFINITION) == ["network-attachment-definitions.k8s.cni.cncf.io"]
    assert await names(NETWORK_ATTACHMENT_DEFINITION) == ["own"]
    assert "ovnbridge-tenant-edit" not in await names(CLUSTER_ROLE)
