"""The verdict of `migrate check` on both sides of each of its conditions."""

from unittest.mock import AsyncMock

import pytest
import yaml

from ovnbridge.operations.installation import parts
from ovnbridge.operations.installation.cluster import Cluster
from ovnbridge.operations.migration.check import Verdict
from ovnbridge.operations.migration.differences import Difference
from tests.support import kube_ovn
from tests.support.chart import needs_helm

CENTRAL = ("Deployment", "ovn-central")


def test_only_a_verdict_with_a_plan_leaves_differences_out():
    differences = [Difference(f"flag --{number}", (), "is unknown", "Remove it") for number in range(12)]
    with_plan = list(Verdict("kube-system", installed_by="Helm", differences=differences).lines())
    assert with_plan[0].startswith("Kube-OVN runs in kube-system")
    assert with_plan[-1].endswith("- 2 more, at the top of the plan")
    assert "flag --11" in list(Verdict("kube-system", differences=differences).lines())[-1]


@pytest.mark.features
@needs_helm
class TestWithACluster:
    @pytest.mark.parametrize(("minor", "status", "is_guarded"), [(28, 2, False), (29, 0, False), (30, 0, True)])
    async def test_the_oldest_kubernetes(self, running, monkeypatch, minor, status, is_guarded):
        monkeypatch.setattr(Cluster, "minor_version", AsyncMock(return_value=minor))
        result, output = await running.migrate("check")
        assert result == status
        assert ("no admission policies" in output) != is_guarded
        assert "knows Kube-OVN only up to" not in output
        assert "datapath: netdev" in (running.files / "values.yaml").read_text()

    async def test_databases_on_a_volume_block(self, simulation):
        objects = kube_ovn.described_objects()
        (central,) = (found for found in objects if (found["kind"], found["metadata"]["name"]) == CENTRAL)
        volume = {"name": "data", "persistentVolumeClaim": {"claimName": "ovn"}}
        parts.pod_spec(central).setdefault("volumes", []).append(volume)
        await simulation.install(objects)
        status, output = await simulation.migrate("check")
        assert (status, "on a PersistentVolume" in output) == (2, True)

    async def test_one_unready_workload_blocks(self, running, monkeypatch):
        monkeypatch.setattr(parts, "unready", AsyncMock(return_value=["DaemonSet ovs-ovn"]))
        status, output = await running.migrate("check")
        assert (status, "not healthy: DaemonSet ovs-ovn" in output) == (2, True)

    async def test_the_datapath_and_a_neighbour_are_kept(self, running):
        """The recorded nodes have the userspace datapath."""
        for node in kube_ovn.MEMBERS:
            running.vsctl(node, "set", "Open_vSwitch", ".", "external_ids:ovn-bridge-datapath-type=system")
        await running.create(*kube_ovn.cozystack_webhook("kube-system"))
        assert "kube-ovn-webhook is not part of Kube-OVN" in await running.succeeds("check")
        values = yaml.safe_load((running.files / "values.yaml").read_text())["ovnbridge"]
        assert (values.get("datapath", "system"), values["centralLayout"]) == ("system", "kube-ovn")
