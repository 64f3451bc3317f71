"""An interface keeps its port and addresses when others on the same attachment come and go."""

from __future__ import annotations

import itertools
import json

import pytest

from ovnbridge.engine.conflicts import conflicts
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import Pod
from ovnbridge.node.cni.attachment import Attachment, decide
from ovnbridge.node.cni.request import Request
from tests.support.addresses import attachment, machine, machine_pod, ready, set_pod, stateful_set, with_notes
from tests.support.cluster import key_of, pod, subnet

NETWORKS = "k8s.v1.cni.cncf.io/networks"
SHORT = "blue.a.ovn"
BLUE = (
    attachment("a/blue", {"type": "kube-ovn", "provider": SHORT}),
    subnet("blue", cidrBlock="10.77.0.0/24", provider=SHORT),
)
WORKLOADS = {
    "machine": ((machine("a/vm"),), machine_pod("a/launcher", "vm")),
    "StatefulSet": ((stateful_set("a/web"),), set_pod("a/web-0")),
    "pod": ((), pod("a/plain", "n-1")),
}
EDITS = [
    ("one", "one two", "two", "three two"),
    ("one", "two one", "one", "three one two"),
    ("one two", "two", "one two", "one"),
    ("one", "one two three", "three one", "three"),
]


def selection(interfaces):
    return {NETWORKS: ",".join(f"blue@{name}" for name in interfaces.split())}


def on_the_node(cluster, key, interface):
    """Return what the node agent decides for an interface."""
    namespace, _, name = key.partition("/")
    request = Request(
        command="ADD", container_id="c", netns="/n", pod=name, namespace=namespace, interface=interface, provider=SHORT
    )
    subnets = {"blue": convert(cluster.get("Subnet", "blue"), Subnet)}
    return decide(request, convert(cluster.get("Pod", key), Pod), subnets, None, mtu=1400)


def identities(cluster, key, interfaces):
    """Return each interface's port name, addresses, MAC address, and the UID of its IP object."""
    result = {}
    for interface in interfaces.split():
        decided = on_the_node(cluster, key, interface)
        assert isinstance(decided, Attachment), decided
        assert cluster.row("Logical_Switch_Port", decided.port)["addresses"] == {f"{decided.mac} {decided.ips[0]}"}
        result[interface] = decided.port, decided.ips, decided.mac, cluster.get("IP", decided.port)["metadata"]["uid"]
    leases = {name for kind, name in cluster.api.objects if kind == "IP" and SHORT in name}
    assert sorted(leases) == sorted(identity[0] for identity in result.values())
    assert conflicts(cluster.engine.desired) == []
    return result


def forget_records(cluster, key):
    """Remove the annotations that Kube-OVN and release 0.2 did not write."""
    for kind, name in list(cluster.api.objects):
        if kind == "IP" or (kind, name) == ("Pod", key):
            removed = {"ovnbridge.io/interface": None, f"{SHORT}.ovnbridge.io/interface": None}
            cluster.api.patch(kind, name, {"metadata": {"annotations": removed}})


@pytest.mark.exhaustive
@pytest.mark.parametrize("edits", EDITS, ids=" > ".join)
@pytest.mark.parametrize(
    ("kind", "stops"), [("machine", False), ("machine", True), ("StatefulSet", True), ("pod", False)]
)
def test_the_other_interfaces_keep_their_identity(kind, stops, edits):
    owners, template = WORKLOADS[kind]
    key = key_of(template)[1]
    cluster = ready(*BLUE, *owners, with_notes(template, selection(edits[0])))
    for old, new in itertools.pairwise(edits):
        before = identities(cluster, key, old)
        if stops:
            cluster.delete("Pod", key).run()
            cluster.apply(with_notes(template, selection(new)))
        else:
            cluster.api.patch("Pod", key, {"metadata": {"annotations": selection(new)}})
        cluster.start()
        cluster.run()
        after = identities(cluster, key, new)
        for interface in before.keys() & after.keys():
            assert after[interface] == before[interface]


@pytest.mark.parametrize(("interfaces", "names"), [("one", [""]), ("one two", [".one", ".two"])])
def test_new_interfaces_have_kube_ovns_names_and_keep_them_without_records(interfaces, names):
    cluster = ready(*BLUE, machine("a/vm"), with_notes(machine_pod("a/launcher", "vm"), selection(interfaces)))
    before = identities(cluster, "a/launcher", interfaces)
    assert [identity[0] for identity in before.values()] == [f"vm.a.{SHORT}{name}" for name in names]
    forget_records(cluster, "a/launcher")
    cluster.start()
    assert cluster.run() == []
    assert identities(cluster, "a/launcher", interfaces) == before


def test_without_a_record_the_mac_address_identifies_the_interface():
    first = {"name": "blue", "interface": "one", "mac": "02:00:00:00:00:01"}
    launcher = machine_pod("a/launcher", "vm")
    cluster = ready(*BLUE, machine("a/vm"), with_notes(launcher, {NETWORKS: json.dumps([first])}))
    before = identities(cluster, "a/launcher", "one")
    cluster.delete("Pod", "a/launcher").run()
    forget_records(cluster, "a/launcher")
    cluster.apply(with_notes(launcher, {NETWORKS: json.dumps([{"name": "blue", "interface": "two"}, first])})).run()
    assert identities(cluster, "a/launcher", "one two")["one"] == before["one"]


def test_the_node_does_not_give_a_plugged_interface_the_port_of_another():
    cluster = ready(*BLUE, with_notes(pod("a/plain", "n-1"), selection("one")))
    assert on_the_node(cluster, "a/plain", "two").stage == "wait-address"


def test_a_migration_that_renames_the_only_interface_keeps_its_port():
    cluster = ready(*BLUE, machine("a/vm"), with_notes(machine_pod("a/source", "vm"), selection("net1")))
    before = identities(cluster, "a/source", "net1")
    annotations = {**selection("podaaaaaaaaaaa"), "kubevirt.io/migrationJobName": "m"}
    cluster.apply(with_notes(machine_pod("a/target", "vm", "n-2"), annotations)).run()
    assert identities(cluster, "a/source", "net1") == before
    assert identities(cluster, "a/target", "podaaaaaaaaaaa")["podaaaaaaaaaaa"] == before["net1"]


@pytest.mark.parametrize(("old", "new", "provider"), [("one", "one two", f"{SHORT}.one"), ("one two", "one", SHORT)])
def test_annotations_with_kube_ovns_name_apply_to_an_interface_that_kept_another(old, new, provider):
    launcher = machine_pod("a/launcher", "vm")
    cluster = ready(*BLUE, machine("a/vm"), with_notes(launcher, selection(old)))
    port = identities(cluster, "a/launcher", old)["one"][0]
    requests = {f"{provider}.kubernetes.io/ip_address": "10.77.0.50", f"{provider}.kubernetes.io/port_security": "true"}
    cluster.delete("Pod", "a/launcher").apply(with_notes(launcher, selection(new) | requests)).run()
    assert identities(cluster, "a/launcher", new)["one"][:2] == (port, ("10.77.0.50",))
    assert cluster.row("Logical_Switch_Port", port)["port_security"]
