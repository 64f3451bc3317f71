"""The CNI configuration with Cilium's plug-in: it is never left out, and the one in force is found."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path

import pytest
from rig import Rig, Sandbox, Switch, address_annotations, pod_object

from ovnbridge.node.cni import chain, install
from ovnbridge.node.cni.request import CniError
from ovnbridge.node.ovs import LocalSwitch

CILIUM = {"type": "cilium-cni", "chaining-mode": "generic-veth"}


def installed(directory: Path, **more: bool) -> bool:
    source, target = directory / "source", directory / "01-kube-ovn.conflist"
    return install.install_configuration(source, target, socket="/run/x.sock", binaries=directory, **more)


def test_a_missing_plugin_of_a_custom_list_stays_in_it(tmp_path: Path) -> None:
    (tmp_path / "source").write_text(json.dumps({"plugins": [{"type": "kube-ovn"}, {"type": "portmap"}, CILIUM]}))
    (tmp_path / "kube-ovn").touch()
    installed(tmp_path)
    found = chain.in_force(tmp_path, tmp_path)
    assert found == chain.InForce("01-kube-ovn.conflist", ("kube-ovn", "cilium-cni"), ("cilium-cni",))


@pytest.mark.parametrize("existing", [False, True])
def test_chaining_appends_the_plugin_once_and_nothing_removes_it(tmp_path: Path, existing: bool) -> None:
    (tmp_path / "portmap").touch()
    if existing:
        installed(tmp_path)
    assert [installed(tmp_path, cilium=True), installed(tmp_path, cilium=True), installed(tmp_path)] == [1, 0, 0]
    first, second, last = json.loads((tmp_path / "01-kube-ovn.conflist").read_text())["plugins"]
    assert (first["type"], second["type"], last) == ("kube-ovn", "portmap", CILIUM)


@pytest.mark.parametrize("text", ["", "[]", '{"type": "kube-ovn"}', '{"plugins": [1]}'])
def test_a_file_that_cannot_be_chained_is_an_error(tmp_path: Path, text: str) -> None:
    (tmp_path / "01-kube-ovn.conflist").write_text(text)
    with pytest.raises(install.InstallError, match="correct or delete the file"):
        installed(tmp_path, cilium=True)


def test_the_first_configuration_by_name_is_in_force(tmp_path: Path) -> None:
    assert chain.in_force(tmp_path, None) == chain.InForce()
    installed(tmp_path)
    (tmp_path / "00-a.conflist.cilium_bak").write_text("{}")
    (tmp_path / "00-multus.conf").write_text('{"type": "multus"}')
    assert chain.in_force(tmp_path, None) == chain.InForce("00-multus.conf", ("multus",))


async def test_the_agent_starts_no_pod_that_cilium_would_not_protect(
    switch: Switch, sandboxes: Callable[[], Sandbox], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with Rig(switch, cilium=True, plugin_directory=tmp_path) as rig:
        rig.set_pod(pod_object("p", annotations=address_annotations(5)))
        request = rig.request(sandboxes(), "p")

        async def rejected(reason: str) -> None:
            with pytest.raises(CniError, match=reason):
                await rig.service.add(request)
            with pytest.raises(CniError, match=reason):
                rig.service.status()
            assert reason in str(rig.agent.not_ready())

        await rejected("bypasses egress policies: use the kernel datapath")
        monkeypatch.setattr(LocalSwitch, "userspace", False)
        await rejected("cilium-cni is not installed")
        (tmp_path / "cilium-cni").touch()
        assert (await rig.service.add(request)).interface == "eth0"
