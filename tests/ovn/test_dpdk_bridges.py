"""The conversion of a node's Open vSwitch database to DPDK and back, on a real ovsdb-server."""

from __future__ import annotations

import pytest

from ovnbridge.kube import blocking
from ovnbridge.ovn.dpdk import bridges, record, standby
from ovnbridge.ovn.dpdk.configuration import Configuration
from ovnbridge.ovn.dpdk.record import Record
from ovnbridge.ovn.local_ovs import vsctl
from ovnbridge.ovn.tools import ToolError
from tests.support import ovsdb
from tests.support.dpdk import dpdk_database

SETTINGS = {"dpdk-init": "true", "pmd-cpu-mask": "0x6"}
ONE_NIC = Configuration("br-phy", ("0000:3b:00.0",), "192.0.2.5/24", "", vlan=0, queues=1, mtu=0, settings=SETTINGS)
CONFIGURED = Record("br-phy", "192.0.2.5/24", list(SETTINGS), has_worked=True)


@pytest.fixture
def link_commands(tmp_path_factory, monkeypatch):
    """A node with the kernel datapath, and one setting of its administrator."""
    directory = tmp_path_factory.mktemp("ovs")
    ovsdb.create(directory / "conf.db", ovsdb.VSWITCH_SCHEMA)
    with dpdk_database(directory, monkeypatch) as commands:
        vsctl("--no-wait", "init", "--", "add-br", "br-int", "--", "set", "Bridge", "br-int", "datapath_type=system")
        vsctl("--no-wait", "set", "Open_vSwitch", ".", "other_config:vlan-limit=0")
        yield commands


def get(table, row, *columns):
    return [value.strip('"') for value in vsctl("get", table, row, *columns).splitlines()]


def settings():
    return vsctl("--bare", "--columns=other_config", "list", "Open_vSwitch").split()


def test_one_nic_becomes_the_port_of_a_userspace_bridge(link_commands):
    bridges.configure(ONE_NIC._replace(vlan=7, queues=4, mtu=9000), None)
    assert settings() == ["dpdk-init=true", "pmd-cpu-mask=0x6", "vlan-limit=0"]
    assert get("Bridge", "br-int", "datapath_type") == ["netdev"]
    assert get("Bridge", "br-phy", "datapath_type", "fail_mode") == ["netdev", "standalone"]
    assert get("Port", "br-phy", "tag") + get("Interface", "br-phy", "mtu_request") == ["7", "9000"]
    columns = ("type", "options:dpdk-devargs", "options:n_rxq", "mtu_request")
    assert get("Interface", "dpdk0", *columns) == ["dpdk", "0000:3b:00.0", "4", "9000"]
    assert link_commands == ["ovs-dpctl del-dp system@ovs-system"]


@pytest.mark.parametrize(("mode", "lacp"), [("active-backup", "[]"), ("balance-slb", "[]"), ("balance-tcp", "active")])
def test_a_bond_has_lacp_only_in_the_mode_that_needs_it(link_commands, mode, lacp):
    bridges.configure(ONE_NIC._replace(devices=("left", "right"), bond_mode=mode), None)
    assert get("Port", "dpdk0", "bond_mode", "lacp") == [mode, lacp]
    assert [get("Interface", name, "options:dpdk-devargs") for name in ("p0", "p1")] == [["left"], ["right"]]


def test_a_later_start_leaves_nothing_of_the_former_configuration(link_commands):
    bridges.configure(ONE_NIC._replace(devices=("left", "right"), bond_mode="balance-tcp", vlan=7, mtu=9000), None)
    for _ in range(2):
        bridges.configure(ONE_NIC._replace(address="192.0.2.6/24", settings={"dpdk-init": "true"}), CONFIGURED)
        assert settings() == ["dpdk-init=true", "vlan-limit=0"]
        assert vsctl("list-ifaces", "br-phy").split() == ["dpdk0"]
        assert get("Port", "br-phy", "tag") + get("Interface", "br-phy", "mtu_request") == ["[]", "[]"]
    assert "ip address del 192.0.2.5/24 dev br-phy" in link_commands
    bridges.configure(ONE_NIC._replace(bridge="br-fast"), CONFIGURED)
    assert vsctl("list-br").split() == ["br-fast", "br-int"]
    assert "ip link del dev br-phy" in link_commands


def test_a_kernel_interface_leaves_the_bridge_and_a_patch_port_stays(link_commands):
    patch = ("add-port", "br-phy", "patch", "--", "set", "Interface", "patch", "type=patch")
    vsctl("--no-wait", "add-br", "br-phy", "--", "add-port", "br-phy", "eth0", "--", *patch)
    assert bridges.kernel_bridges() == ["br-phy"]
    bridges.configure(ONE_NIC, None)
    assert vsctl("list-ports", "br-phy").split() == ["dpdk0", "patch"]
    assert bridges.kernel_bridges() == []


@pytest.mark.parametrize(
    ("datapath", "links"), [("system", {"br-phy", "br-int", "ovs-netdev"}), ("netdev", {"br-phy"})]
)
def test_undo_gives_the_node_its_ordinary_datapath(link_commands, datapath, links):
    bridges.configure(ONE_NIC, None)
    link_commands.clear()
    bridges.undo(CONFIGURED, datapath)
    assert settings() == ["vlan-limit=0"]
    assert vsctl("--bare", "--columns=name,datapath_type", "list", "Bridge").split() == ["br-int", datapath]
    assert set(link_commands) == {f"ip link del dev {link}" for link in links}


@pytest.mark.parametrize(
    ("abandoned", "labelled", "returns"),
    [(False, False, True), (False, True, False), (False, None, False), (True, True, True), (True, None, True)],
)
def test_a_node_returns_only_without_its_label_or_after_a_failed_start(
    link_commands, monkeypatch, abandoned, labelled, returns
):
    def list_nodes(_path):
        if labelled is None:
            raise ToolError("the API server does not answer")
        return {"items": [{}] if labelled else []}

    monkeypatch.setattr(blocking, "request", list_nodes)
    bridges.configure(ONE_NIC, None)
    record.write(CONFIGURED._replace(abandoned=abandoned))
    if returns:
        standby.take_back()
    else:
        with pytest.raises(ToolError):
            standby.take_back()
    assert (record.read() is None, "br-phy" not in vsctl("list-br")) == (returns, returns)
