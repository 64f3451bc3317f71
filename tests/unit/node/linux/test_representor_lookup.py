"""Finds representors in the sysfs layouts of several drivers. devlink's JSON has the form of iproute2's."""

from __future__ import annotations

import json
import os

import pytest

from ovnbridge.node.linux import sriov

FUNCTION = "0000:3b:02.0"
FIRST_PORT = "0000:3b:00.0"
OTHER_SLOT = "0000:af:00.0"
NO_DEVICE = "virtual"


@pytest.fixture
def host(tmp_path, monkeypatch):
    """Return a function that builds sysfs from the port names below each device, and returns them by ifindex."""
    monkeypatch.setattr(sriov, "SYSFS", tmp_path)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")

    def build(devices, devlink=None):
        names = {}
        for folder in ("class/net", "bus/pci/devices", "bus/auxiliary/devices"):
            (tmp_path / folder).mkdir(parents=True)
        for device, ports in devices.items():
            for port in ports:
                index = len(names) + 1
                names[index] = (device, port)
                interface = tmp_path / "devices" / device / f"net/eth{index}"
                interface.mkdir(parents=True)
                for file, value in (("phys_switch_id", "aa"), ("phys_port_name", port), ("ifindex", index)):
                    (interface / file).write_text(f"{value}\n")
                (tmp_path / "class/net" / interface.name).symlink_to(interface)
        physical = tmp_path / "devices" / next(iter(devices))
        function = tmp_path / "bus/pci/devices" / FUNCTION
        function.mkdir()
        (function / "physfn").symlink_to(physical)
        (physical / "virtfn1").symlink_to(function)
        (physical / "mlx5_core.sf.2").mkdir()
        (physical / "mlx5_core.sf.2/sfnum").write_text("1\n")
        (tmp_path / "bus/auxiliary/devices/mlx5_core.sf.2").symlink_to(physical / "mlx5_core.sf.2")
        (tmp_path / "devlink").write_text(f"#!/bin/sh\necho '{json.dumps(devlink)}'\nexit {0 if devlink else 1}\n")
        (tmp_path / "devlink").chmod(0o755)
        return names

    return build


LAYOUTS = {
    "two slots": ({FIRST_PORT: ["p0", "pf0vf1"], OTHER_SLOT: ["p0", "pf0vf1"]}, "p0", "pf0vf1"),
    "the second port in a VM": ({"0000:07:00.0": ["p1", "pf1vf1"]}, "p1", "pf1vf1"),
    "a third physical function": ({"0000:3b:00.2": ["p0", "pf2vf1"]}, "p0", "pf2vf1"),
    "other ports first": ({FIRST_PORT: ["pf0sf1", "pf0", "", "pf0vf11", "c1pf0vf1", "pf0vf1", "p0"]}, "p0", "pf0vf1"),
    "one device for two ports": ({FIRST_PORT: ["p0", "pf1vf1", "pf0vf1"]}, "p0", "pf0vf1"),
    "a split port": ({FIRST_PORT: ["p0s0", "c0pf0vf1"]}, "p0s0", "c0pf0vf1"),
    "no device": ({"0000:07:00.0": ["p1"], NO_DEVICE: ["pf0vf1", "pf1vf1"]}, "p1", "pf1vf1"),
    "no device and no port name": ({"0000:3b:00.1": [""], NO_DEVICE: ["pf0vf1", "pf1vf1"]}, "", "pf1vf1"),
}


@pytest.mark.parametrize(("devices", "uplink", "representor"), LAYOUTS.values(), ids=LAYOUTS)
def test_sysfs_leads_to_the_uplink_and_the_representor(host, devices, uplink, representor):
    names = host(devices)
    found = sriov.find(FUNCTION)
    assert names[found.uplink] == (next(iter(devices)), uplink)
    assert names[found.representor][1] == representor
    assert names[found.representor][0] != OTHER_SLOT


def test_devlink_finds_a_representor_that_sysfs_cannot_tell_from_others(host):
    def port(netdev, **fields):
        return {"type": "eth", "netdev": netdev, "flavour": "pcivf", "controller": 0, "pfnum": 0, "vfnum": 1} | fields

    ports = {
        f"pci/{OTHER_SLOT}/2": port("eth2"),
        f"pci/{FIRST_PORT}/1": port("eth3", controller=1, external=True),
        f"pci/{FIRST_PORT}/2": port("eth4", vfnum=0),
        f"pci/{FIRST_PORT}/3": port("eth5"),
    }
    host({FIRST_PORT: ["p0"], NO_DEVICE: ["pf0vf1", "c1pf0vf1", "pf0vf0", "pf0vf1"]}, {"port": ports})
    assert sriov.find(FUNCTION).representor == 5


def test_a_subfunction_gets_its_own_representor(host):
    names = host({FIRST_PORT: ["p0", "pf0vf1", "pf0sf2", "pf0sf1"]})
    assert names[sriov.find("mlx5_core.sf.2").representor] == (FIRST_PORT, "pf0sf1")
    with pytest.raises(sriov.DeviceError, match="has no subfunction"):
        sriov.find("mlx5_core.sf.3")


@pytest.mark.parametrize(
    "others",
    [{OTHER_SLOT: ["p0", "pf0vf1"]}, {NO_DEVICE: ["pf0vf1", "pf0vf1"]}, {NO_DEVICE: ["pf1vf1"]}],
    ids=["of another slot", "two alike", "of another port"],
)
def test_a_representor_that_may_be_another_functions_is_not_taken(host, others):
    host({FIRST_PORT: ["p0"], **others})
    with pytest.raises(sriov.DeviceError, match=r"has no representor.*mode switchdev"):
        sriov.find(FUNCTION)


@pytest.mark.parametrize(
    ("mode", "advice"), [("legacy", "is in legacy mode: run `devlink"), ("switchdev", "mode: check the NIC's driver")]
)
def test_the_remedy_follows_the_mode(host, mode, advice):
    host({FIRST_PORT: ["p0"]}, {"dev": {f"pci/{FIRST_PORT}": {"mode": mode}}})
    with pytest.raises(sriov.DeviceError, match=advice):
        sriov.find(FUNCTION)
