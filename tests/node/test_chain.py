"""The CNI configuration with Cilium's plug-in: it is never left out, and the one in force is found."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from ovnbridge.node.cni import chain, install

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
