"""Pods with SR-IOV virtual functions. A veth pair simulates a function and its representor; files are sysfs."""

from __future__ import annotations

import json
import socket

import pytest
from rig import Rig, address_annotations, eventually, pod_object, run

from ovnbridge.node.cni.request import CniError
from ovnbridge.node.linux import sriov
from ovnbridge.node.names import nic_names
from ovnbridge.operations.checks import offload
from ovnbridge.operations.checks.node_facts import _offload_summary

PHYSICAL = "0000:3b:00.1"
DEVICE = "0000:3b:08.3"
FUNCTION_MAC = "02:00:00:00:0f:01"


class Nic:
    """The second port of a NIC in switchdev mode, in the layout of mlx5. `DEVICE` is its function 1."""

    def __init__(self, root):
        self.root = root
        self.physical = root / "bus/pci/devices" / PHYSICAL
        self.function = root / "bus/pci/devices" / DEVICE
        run("ip", "link", "add", "uplink", "type", "veth", "peer", "name", "other")
        run("ip", "link", "add", "vf1", "address", FUNCTION_MAC, "type", "veth", "peer", "name", "rep1")
        self.interface(self.physical / "net/uplink", "uplink", "aa", "p1")
        self.interface(self.function / "net/vf1", "vf1")
        self.interface(root / "class/net/rep1", "rep1", "aa", "pf1vf1")
        self.interface(root / "class/net/a-first-port", "other", "aa", "pf0vf1")
        self.interface(root / "class/net/a-other-function", "other", "aa", "pf1vf11")
        self.interface(root / "class/net/a-other-nic", "other", "bb", "pf1vf1")
        (self.function / "physfn").symlink_to(self.physical)
        (self.physical / "virtfn1").symlink_to(self.function)
        self.bind("mlx5_core")

    @staticmethod
    def interface(directory, link, switch="", port=""):
        directory.mkdir(parents=True)
        (directory / "ifindex").write_text(f"{socket.if_nametoindex(link)}\n")
        if switch:
            (directory / "phys_switch_id").write_text(f"{switch}\n")
            (directory / "phys_port_name").write_text(f"{port}\n")

    def bind(self, driver):
        (self.root / driver).mkdir()
        (self.function / "driver").unlink(missing_ok=True)
        (self.function / "driver").symlink_to(self.root / driver)


@pytest.fixture
def nic(switch, tmp_path, monkeypatch):
    monkeypatch.setattr(sriov, "SYSFS", tmp_path)
    made = Nic(tmp_path)
    indexes = [socket.if_nametoindex(name) for name in ("uplink", "rep1")]
    yield made
    for index in indexes:
        run("ip", "link", "delete", socket.if_indextoname(index))


def host_link(name):
    (link,) = json.loads(run("ip", "-j", "link", "show", "dev", name))
    return link


def assert_host_has_both(rig):
    assert host_link("vf1")["address"] == FUNCTION_MAC
    assert not host_link("rep1").get("ifalias")
    assert rig.leftovers() == ([], [])


def add_pod(rig, sandbox, name="p", number=5, device=DEVICE):
    rig.set_pod(pod_object(name, annotations=address_annotations(number)))
    return rig.service.add(rig.request(sandbox, name, device_id=device))


async def test_a_pod_gets_the_function_and_a_later_agent_returns_it(switch, sandboxes, nic):
    sandbox = sandboxes()
    function_index, representor_index = host_link("vf1")["ifindex"], host_link("rep1")["ifindex"]
    async with Rig(switch) as rig:
        result = await add_pod(rig, sandbox)
        assert await add_pod(rig, sandbox) == result
        (link,) = json.loads(sandbox.ip("-j", "link", "show", "dev", "eth0"))
        assert (link["ifindex"], link["address"], link["mtu"]) == (function_index, "0a:00:00:01:00:05", 1400)
        host, _ = nic_names(sandbox.container_id, "eth0")
        assert (host_link(host)["ifindex"], host_link(host)["mtu"]) == (representor_index, 1400)
        assert rig.local.interface(host)["external_ids"]["iface-id"] == "p.ns"
        run("ip", "netns", "exec", sandbox.name, "ping", "-c1", "-w20", "10.16.0.1")

        check = rig.request(sandbox, "p", "CHECK", device_id=DEVICE)
        await rig.service.check(check)
        sandbox.ip("route", "delete", "default")
        with pytest.raises(CniError) as error:
            await rig.service.check(check)
        assert "lacks the default route" in error.value.details
    async with Rig(switch) as rig:
        await rig.service.delete(rig.request(sandbox, "p", "DEL"))
        assert_host_has_both(rig)
        assert "eth0" not in sandbox.ip("link")


def as_udev_does(link, *former_names):
    for name in former_names:
        if name not in host_link(link).get("altnames", ()):
            run("ip", "link", "property", "add", "dev", link, "altname", name)


async def test_a_function_serves_pods_in_turn_when_udev_keeps_former_names(switch, sandboxes, nic):
    earlier = None
    async with Rig(switch) as rig:
        for number in (5, 6, 7):
            sandbox = sandboxes()
            host, _ = nic_names(sandbox.container_id, "eth0")
            await add_pod(rig, sandbox, f"p{number}", number)
            as_udev_does(host, "rep1")
            sandbox.ip("link", "property", "add", "dev", "eth0", "altname", "vf1")
            if earlier is not None:
                await rig.service.delete(earlier)  # a runtime may repeat a DEL
            run("ip", "netns", "exec", sandbox.name, "ping", "-c1", "-w20", "10.16.0.1")
            earlier = rig.request(sandbox, f"p{number}", "DEL")
            await rig.service.delete(earlier)
            assert [host_link(name)["ifname"] for name in ("vf1", "rep1")] == ["vf1", "rep1"]
            as_udev_does("rep1", host)
            as_udev_does("vf1", "eth0")
        assert_host_has_both(rig)


async def test_a_function_returns_when_its_names_are_taken_and_the_pod_has_renamed_it(switch, sandboxes, nic):
    first, second = sandboxes(), sandboxes()
    async with Rig(switch) as rig:
        await add_pod(rig, first)
        first.ip("link", "set", "eth0", "down")
        first.ip("link", "set", "eth0", "name", "mine")
        run("ip", "link", "add", "vf1", "type", "veth", "peer", "name", "rep1")
        try:
            await rig.service.delete(rig.request(first, "p", "DEL"))
            await add_pod(rig, second, "second", 6)
            run("ip", "netns", "exec", second.name, "ping", "-c1", "-w20", "10.16.0.1")
            await rig.service.delete(rig.request(second, "second", "DEL"))
        finally:
            run("ip", "link", "delete", "vf1")


async def test_a_rate_limit_is_reported_as_without_effect(switch, sandboxes, nic):
    sandbox = sandboxes()
    async with Rig(switch) as rig:
        rig.set_pod(pod_object("p", annotations={**address_annotations(5), "ovn.kubernetes.io/egress_rate": "10"}))
        await rig.service.add(rig.request(sandbox, "p", device_id=DEVICE))
        await eventually(lambda: "PodQoSUpdateFailed" in rig.api.reasons())
        await rig.service.delete(rig.request(sandbox, "p", "DEL"))


async def test_a_function_in_use_goes_to_no_other_pod(switch, sandboxes, nic):
    first = sandboxes()
    async with Rig(switch) as rig:
        await add_pod(rig, first)
        with pytest.raises(CniError) as error:
            await add_pod(rig, sandboxes(), "second", 6)
        assert "another pod uses" in error.value.details
        run("ip", "netns", "exec", first.name, "ping", "-c1", "-w20", "10.16.0.1")
        await rig.service.delete(rig.request(first, "p", "DEL"))


async def test_a_failed_add_returns_the_function_and_leaves_the_sandbox_alone(switch, sandboxes, nic):
    sandbox = sandboxes()
    sandbox.ip("link", "add", "eth0", "type", "bridge")
    async with Rig(switch) as rig:
        with pytest.raises(CniError):
            await add_pod(rig, sandbox)
        assert_host_has_both(rig)
        assert "bridge" in sandbox.ip("-d", "link", "show", "eth0")


async def test_with_vfio_only_the_representor_is_plugged(switch, sandboxes, nic):
    nic.bind("vfio-pci")
    sandbox = sandboxes()
    async with Rig(switch) as rig:
        result = await add_pod(rig, sandbox)
        assert [address.ip for address in result.addresses] == ["10.16.0.5"]
        assert "eth0" not in sandbox.ip("link")
        assert rig.local.installed(nic_names(sandbox.container_id, "eth0")[0])
        await rig.service.delete(rig.request(sandbox, "p", "DEL"))
        assert_host_has_both(rig)


def set_legacy_mode(nic):
    (nic.physical / "net/uplink/phys_switch_id").unlink()


def use_on_the_node(_nic):
    run("ip", "address", "add", "198.51.100.2/24", "dev", "vf1")


@pytest.mark.parametrize(
    ("device", "prepare", "advice"),
    [
        (f"../devices/{DEVICE}", None, "is no PCI address"),
        (PHYSICAL, None, "has no virtual function"),
        (DEVICE, set_legacy_mode, f"devlink dev eswitch set pci/{PHYSICAL} mode switchdev"),
        (DEVICE, use_on_the_node, "remove it from the pool"),
    ],
)
async def test_an_unusable_device_is_explained_and_stays_unchanged(switch, sandboxes, nic, device, prepare, advice):
    if prepare:
        prepare(nic)
    async with Rig(switch) as rig:
        with pytest.raises(CniError) as error:
            await add_pod(rig, sandboxes(), device=device)
        assert advice in error.value.details
        assert_host_has_both(rig)


async def test_doctor_counts_the_datapath_flows_only_with_offload(switch):
    assert await _offload_summary(switch.remote) is None
    switch.vsctl("set", "Open_vSwitch", ".", "other_config:hw-offload=true")
    assert (await _offload_summary(switch.remote)).startswith("the NIC forwards 0 of ")


@pytest.mark.parametrize(
    ("flow", "summary"),
    [
        ("recirc_id(0),in_port(p1), used:0.1s, offloaded:yes, dp:tc, actions:p2", "forwards 1 of 1 datapath flows"),
        ("recirc_id(0),in_port(p1), used:2.006s, dp:tc, actions:b,p2", "1 are in TC but not in the NIC"),
        ("recirc_id(0),dp_hash(0/0), dp:ovs, actions:hash(l4(0)),recirc(0x5)", "choose a backend"),
        ("recirc_id(0), dp:ovs, actions:sample(sample=100.0%,actions(userspace(pid=1)))", "flow records"),
        ("recirc_id(0x5),in_port(p1), dp:ovs, actions:p2", "follow a recirculation"),
    ],
)
def test_why_a_flow_is_not_offloaded(flow, summary):
    assert summary in offload.summary(offload.count(f"{flow}\n"))
