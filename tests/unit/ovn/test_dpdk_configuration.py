"""The files of a DPDK node, and the checks before DPDK takes the node over."""

from __future__ import annotations

import subprocess

import pytest

from ovnbridge.ovn.dpdk import configuration, requirements
from ovnbridge.ovn.tools import ToolError

VALID = "ENCAP_IP=192.0.2.5/24\nDPDK_DEV=0000:00:0b.0\n"


@pytest.fixture
def files(tmp_path, monkeypatch):
    monkeypatch.setenv("DPDK_CONFIG_DIR", str(tmp_path))
    return tmp_path


@pytest.mark.parametrize(
    "text",
    [
        "DPDK_DEV=0000:00:0b.0",
        "# the NICs\n\nexport DPDK_DEV=(\"0000:00:0b.0\" '0000:00:0c.0')  # a bond\n",
        "DPDK_DEV=(\n  0000:00:0b.0  # left\n  0000:00:0c.0\n)\n",
        'DPDK_DEV="net_af_packet0,iface=eth1"\n',
        "DPDK_DEV=first\nDPDK_DEV=second\n",
        "DPDK_DEV=\n",
    ],
)
def test_assignments_have_the_values_that_bash_gives_them(text):
    script = f'{text}\nprintf "%s\\n" "${{DPDK_DEV[@]}}"'
    printed = subprocess.run(["bash", "-c", script], capture_output=True, text=True, check=True).stdout
    assert configuration.assignments(text) == {"DPDK_DEV": printed.split()}


@pytest.mark.parametrize("line", ["touch ran", "A=$(touch ran)", "A=`touch ran`", "A=1; touch ran", 'A="$B"', "A=(1"])
def test_a_line_that_needs_a_shell_is_rejected_and_not_run(files, monkeypatch, line):
    monkeypatch.chdir(files)
    (files / "ovs-dpdk-config").write_text(f"{VALID}{line}\n")
    with pytest.raises(ToolError, match="line 3 is not NAME=VALUE"):
        configuration.read()
    assert not (files / "ran").exists()


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("DPDK_DEV=", "DPDK_DEV is missing"),
        ("ENCAP_IP=192.0.2.5", "prefix length"),
        ("DPDK_DEV=(a b)", "a bond needs both"),
        ("BOND_TYPE=lacp", "a bond needs both"),
        ("BOND_TYPE=fast", "Use active-backup, balance-slb or lacp"),
        ("VLAN_TAG=4095", "from 0 to 4094"),
        ("DPDK_DEVS=a", "DPDK_DEVS has no effect"),
    ],
)
def test_a_wrong_value_is_reported_with_the_remedy(files, line, message):
    (files / "ovs-dpdk-config").write_text(f"{VALID}{line}\n")
    with pytest.raises(ToolError, match=message):
        configuration.read()


def test_the_nodes_files_override_the_chart(files, monkeypatch):
    monkeypatch.setenv("DPDK_SETTINGS", '{"pmd-cpu-mask": "0x2", "pmd-auto-lb": true}')
    monkeypatch.setenv("DPDK_QUEUES", "2")
    (files / "ovs-dpdk-config").write_text("ENCAP_IP=fd00::5/64\nDPDK_DEV=(a b)\nBOND_TYPE=4\nDPDK_QUEUES=4\n")
    (files / "config.cfg").write_text('# this node\npmd-cpu-mask=0xc\ndpdk-socket-mem="1024,1024"\n')
    read = configuration.read()
    assert (read.address, read.bond_mode, read.queues) == ("fd00::5/64", "balance-tcp", 4)
    expected = {"pmd-cpu-mask": "0xc", "pmd-auto-lb": "true", "dpdk-socket-mem": "1024,1024", "dpdk-init": "true"}
    assert read.settings == expected


def test_free_hugepages_of_all_sizes_count(tmp_path):
    for size, count in (("2048kB", 256), ("1048576kB", 1)):
        pool = tmp_path / f"kernel/mm/hugepages/hugepages-{size}"
        pool.mkdir(parents=True)
        (pool / "free_hugepages").write_text(f"{count}\n")
    assert not list(requirements.hugepage_problems({"dpdk-socket-mem": "1024,512"}, tmp_path))
    (problem,) = requirements.hugepage_problems({"dpdk-socket-mem": "1024,1024"}, tmp_path)
    assert "needs 2048 MiB of hugepages, and 1536 MiB are free" in problem


def test_a_device_must_exist_and_have_a_driver_for_dpdk(tmp_path):
    for address, driver in (("0000:3b:00.0", "vfio-pci"), ("0000:3b:00.1", "ice")):
        device = tmp_path / "bus/pci/devices" / address
        device.mkdir(parents=True)
        (device / "driver").symlink_to(f"../../../bus/pci/drivers/{driver}")
    assert requirements.device_problem("3B:00.0,rx_vec_en=1", tmp_path) is None
    assert "driverctl set-override 0000:3b:00.1 vfio-pci" in requirements.device_problem("0000:3b:00.1", tmp_path)
    assert "no PCI device 0000:3b:00.2" in requirements.device_problem("0000:3b:00.2", tmp_path)
    assert "no interface eth9" in requirements.device_problem("net_af_xdp0,iface=eth9", tmp_path)


def test_a_node_without_the_module_tun_is_rejected(tmp_path):
    (problem,) = requirements.tun_problems(tmp_path / "tun")
    assert "No such file or directory. Load the module tun" in problem
    (tmp_path / "tun").touch()
    assert list(requirements.tun_problems(tmp_path / "tun")) == []
