"""Today's `migrate` takes up a migration that a release began. `tools/record_migration.py` recorded them."""

from __future__ import annotations

import json

import pytest
from simulation import IMAGE, Simulation

from tests.support.chart import needs_helm
from tests.support.samples import since_format, unpack

pytestmark = [pytest.mark.features, pytest.mark.ovn, needs_helm, pytest.mark.parametrize("commit", since_format(5))]
OLD_IMAGE = "registry.example/kube-ovn:v1.17.0"


@pytest.mark.parametrize("name", ["first-node", "finished"])
async def test_a_rollback_restores_kube_ovn(commit, name, tmp_path, monkeypatch):
    recorded = unpack(commit, tmp_path / "sample") / "migrations" / name
    before = {tuple(key): value for key, value in json.loads((recorded / "before.json").read_text())}
    async with Simulation(tmp_path, monkeypatch) as simulation:
        simulation.resume(recorded)
        assert (await simulation.switch_images())["node1"] == IMAGE
        await simulation.succeeds("rollback")
        assert await simulation.installed() == before
        assert await simulation.switch_images() == {"node1": OLD_IMAGE, "node2": OLD_IMAGE}
        releases = (await simulation.helm("list", "--short")).split()
        assert releases == (["kube-ovn"] if name == "finished" else [])


async def test_the_other_nodes_follow_the_first(commit, tmp_path, monkeypatch):
    async with Simulation(tmp_path, monkeypatch) as simulation:
        simulation.resume(unpack(commit, tmp_path / "sample") / "migrations" / "first-node")
        assert await simulation.switch_images() == {"node1": IMAGE, "node2": OLD_IMAGE}
        await simulation.succeeds("start")
        assert await simulation.switch_images() == {"node1": IMAGE, "node2": IMAGE}
