"""Which of a node's pods configures the interface of a virtual machine."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from ovnbridge.engine.world import World
from ovnbridge.model.crd.address import IP
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.kube import Pod
from ovnbridge.node.cni.attachment import Attachment
from ovnbridge.node.cni.result import Address
from ovnbridge.node.cni.verify import contradiction
from ovnbridge.node.compile import switch
from ovnbridge.node.dataplane.ports import PodPorts
from ovnbridge.node.names import pod_ids
from tests.support.cluster import ip, merged, pod

LAUNCHER = pod("a/launcher", phase="Running", allocated="true", virtualmachine="db")
TERMINATING = merged(LAUNCHER, {"metadata": {"name": "old", "deletionTimestamp": "2099-01-01T00:00:00Z"}})
OTHERS = {
    "completed launcher": pod("a/old", phase="Succeeded", allocated="true", virtualmachine="db"),
    "failed launcher": pod("a/old", phase="Failed", allocated="true", virtualmachine="db"),
    "replaced launcher": TERMINATING,
    "pod with the machine's name": pod("a/db", phase="Pending"),
    "pod with its label": merged(
        pod("a/export", allocated="true"), {"metadata": {"labels": {"vm.kubevirt.io/name": "db"}}}
    ),
}


def ports_by_pod(*objects):
    world = World(switch.FEATURE.indexes)
    pods = [convert(obj, Pod) for obj in objects]
    for local in pods:
        world.put("Pod", local.metadata.key, local)
    world.put("PodPort", "veth", switch.PodPort(pod_ids(port="db.a", owner="db", namespace="a", netns="/n")))
    ports = PodPorts(SimpleNamespace(subscribe=lambda _: None), None, world, lambda: None)
    return [list(ports.of(local)) for local in pods]


@pytest.mark.parametrize("other", OTHERS)
def test_only_the_live_launcher_has_the_machines_port(other):
    assert ports_by_pod(LAUNCHER, OTHERS[other]) == [["veth"], []]


def test_a_terminating_launcher_has_the_port_until_it_is_replaced():
    assert ports_by_pod(TERMINATING) == [["veth"]]


@pytest.mark.parametrize(
    ("of_machine", "problem"), [(True, ""), (False, "IP object db.a belongs to a virtual machine")]
)
def test_a_pod_with_a_machines_name_and_addresses_is_not_connected(of_machine, problem):
    lease = merged(ip("a/db", "s1", "10.21.0.2", mac="02:00:00:00:00:01"), {"spec": {"podType": "VirtualMachine"}})
    attachment = Attachment(
        port="db.a",
        owner="db",
        namespace="a",
        pod_uid="u",
        provider="ovn",
        subnet="s1",
        mac="02:00:00:00:00:01",
        addresses=(Address(ip="10.21.0.2", cidr="10.21.0.0/24"),),
        of_machine=of_machine,
    )
    assert contradiction(attachment, convert(lease, IP)) == problem
