"""A running machine gets another attachment. KubeVirt changes the instance at once, and the launcher by a migration.

It names a launcher's interface `pod`, and the first 11 digits of the SHA-256 of the network's name.
"""

from __future__ import annotations

import pytest

from ovnbridge.compile.options import Options
from tests.support.addresses import S1, attachment, events, machine, machine_pod, with_notes
from tests.support.cluster import merged, namespace, node, settled, subnet, underlay

VMI = "VirtualMachineInstance"
LINKS = {"one": "pod7692c3ad354", "two": "pod3fc4ccfe745"}
NETWORKS = "k8s.v1.cni.cncf.io/networks"
DEFAULT_NETWORK = "v1.multus-cni.io/default-network"
CHOSEN = "02:00:00:00:00:0a"
TAP = {"binding": {"name": "managedtap"}}


def network(name, number, **spec):
    provider = f"{name}.a.ovn"
    of_subnet = subnet(name, cidrBlock=f"10.5{number}.0.0/24", provider=provider, enableDHCP=True, **spec)
    return attachment(f"a/{name}", {"type": "kube-ovn", "provider": provider}), of_subnet


class Running:
    """The launcher l0 on n-1 has the machine's first attachments, and l1 on n-2 is the target of a migration."""

    def __init__(self, cards, annotations=None, *, links=LINKS, binding=TAP, is_default=False):
        self.binding, self.is_default = binding, is_default
        nodes = (node(f"n-{number}", f"192.168.0.1{number}", chassis=f"c{number}") for number in (1, 2))
        others = (*underlay(), subnet("hosts", cidrBlock="10.60.0.0/24", vlan="v"), *network("wire", 2, vlan="v"))
        networks = (*network("red", 0), *network("blue", 1), *others)
        objects = (namespace("a"), *nodes, S1, *networks, machine("a/vm"))
        self.cluster = settled(*objects, options=Options(tenancy="strict"))
        self.change(cards)
        self.cluster.api.patch(VMI, "a/vm", {"status": {"nodeName": "n-1"}})
        self.launch(0, annotations, links)

    def change(self, cards):
        self.cards = cards
        networks = [
            {"name": name, "multus": {"networkName": attached, "default": self.is_default}}
            for name, attached in cards.items()
        ]
        spec = {
            "networks": networks,
            "domain": {"devices": {"interfaces": [{"name": n, **self.binding} for n in cards]}},
        }
        if (VMI, "a/vm") in self.cluster.api.objects:
            self.cluster.api.patch(VMI, "a/vm", {"spec": spec})
        else:
            self.cluster.apply({"kind": VMI, "metadata": {"name": "vm", "namespace": "a"}, "spec": spec})
        self.cluster.run()

    def launch(self, number, annotations=None, links=LINKS):
        listed = {NETWORKS: ",".join(f"{attached}@{links[name]}" for name, attached in self.cards.items())}
        if self.is_default:
            listed = {DEFAULT_NETWORK: next(iter(self.cards.values()))}
        pod = with_notes(machine_pod(f"a/l{number}", "vm", f"n-{number + 1}"), listed | (annotations or {}))
        labels = {"kubevirt.io/migrationJobUID": "m"} if number else {}
        self.cluster.api.create(merged(pod, {"metadata": {"labels": labels}, "spec": {"restartPolicy": "Never"}}))
        self.cluster.run()

    def end(self, number, phase):
        self.cluster.api.patch("Pod", f"a/l{number}", {"status": {"phase": phase}})
        self.cluster.run()

    def macs(self):
        """Return the MAC address of each secondary port, by the end of its name."""
        leases = {name: found for (kind, name), found in self.cluster.api.objects.items() if kind == "IP"}
        return {
            name.removeprefix("vm.a.").replace(".a.ovn", ""): found["spec"]["macAddress"]
            for name, found in leases.items()
            if name.startswith("vm.a.")
        }

    def dhcp_options(self, name):
        return self.cluster.row("DHCP_Options", (name, "IPv4", f"vm.a.{name}.a.ovn"))["options"]


KINDS = {"named": {}, "numbered": {"links": {"one": "net1"}}, "default": {"is_default": True}}


@pytest.mark.parametrize("kind", KINDS.values(), ids=KINDS)
def test_the_old_port_stays_and_the_new_one_has_the_cards_mac_address(kind):
    running = Running({"one": "red"}, **kind)
    mac, options = running.macs()["red"], running.dhcp_options("red")
    running.change({"one": "blue"})
    assert (running.macs(), running.dhcp_options("red")) == ({"red": mac}, options)
    running.launch(1)
    assert running.macs() == {"red": mac, "blue": mac}
    running.cluster.api.patch(VMI, "a/vm", {"status": {"nodeName": "n-2"}})
    running.end(0, "Succeeded")
    assert (running.macs(), running.dhcp_options("blue")["hostname"]) == ({"blue": mac}, '"vm"')


def test_a_cancelled_migration_leaves_the_old_address():
    running = Running({"one": "red"})
    before = running.cluster.get("IP", "vm.a.red.a.ovn")["spec"]
    running.change({"one": "blue"})
    running.launch(1)
    running.end(1, "Succeeded")
    assert (list(running.macs()), running.cluster.get("IP", "vm.a.red.a.ovn")["spec"]) == (["red"], before)


def test_two_cards_that_exchange_their_attachments_keep_their_mac_addresses():
    running = Running({"one": "red", "two": "blue"})
    before = running.macs()
    running.change({"one": "blue", "two": "red"})
    running.launch(1)
    assert running.macs() == before | {f"blue.{LINKS['one']}": before["red"], f"red.{LINKS['two']}": before["blue"]}


def test_an_interface_that_a_migration_renames_keeps_its_port():
    running = Running({"one": "red"}, links={"one": "net1"})
    before = running.macs()
    running.launch(1)
    assert running.macs() == before


def test_a_further_card_and_one_behind_nat_get_their_own():
    for cards, binding in (({"one": "red", "two": "blue"}, TAP), ({"one": "blue"}, {"masquerade": {}})):
        running = Running({"one": "red"}, binding=binding)
        running.change(cards)
        running.launch(1)
        assert len(set(running.macs().values())) == 2


@pytest.mark.parametrize("is_chosen", [False, True])
def test_a_chosen_mac_address_still_needs_its_grant_on_a_shared_physical_network(is_chosen):
    running = Running({"one": "red"}, {"red.a.ovn.kubernetes.io/mac_address": CHOSEN} if is_chosen else {})
    mac = running.macs()["red"]
    running.change({"one": "wire"})
    running.launch(1)
    assert running.macs().get("wire") == (None if is_chosen else mac)
    assert any("needs a grant" in message for message in events(running.cluster, "Pod", "a/l1")) == is_chosen


@pytest.mark.parametrize(("binding", "is_reported"), [(TAP, True), ({"masquerade": {}}, False)])
def test_a_mac_address_that_kubevirt_reports_is_compared_with_the_ports(binding, is_reported):
    running = Running({"one": "red"}, binding=binding)
    for mac, differs in ((running.macs()["red"].upper(), False), (CHOSEN, is_reported)):
        interfaces = [{"mac": "02:00:00:00:00:0b"}, {"name": "one", "mac": mac}]
        running.cluster.api.patch(VMI, "a/vm", {"status": {"interfaces": interfaces}})
        running.cluster.run()
        assert [CHOSEN in text for text in events(running.cluster, VMI, "a/vm", "MACAddressMismatch")] == [
            True
        ] * differs
