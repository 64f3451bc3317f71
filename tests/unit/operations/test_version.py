"""`ovnbridge version` on a cluster of ovnbridge and on one of Kube-OVN."""

from __future__ import annotations

import pytest

from ovnbridge.operations import version
from ovnbridge.operations.sources.files import InputError
from tests.support.installations import KUBE_OVN, OVNBRIDGE, READY, cluster, server, thing, workload

__all__ = ["cluster", "server"]
CONTROLLER = "kube-ovn-controller"


async def shown(cluster):
    versions = version.Versions("9.9")
    await version._read(cluster, versions)
    return dict(line.split(maxsplit=1) for line in versions.lines())


async def test_kube_ovns_version_is_the_tag_of_its_image(cluster):
    await cluster.store(workload("Deployment", CONTROLLER))
    assert await shown(cluster) == {
        "command": "ovnbridge 9.9",
        "cluster": "Kube-OVN 1.14.5",
        "image": KUBE_OVN,
        "Kubernetes": await cluster.version(),
    }


async def test_ovnbridges_version_is_what_a_running_controller_prints(cluster):
    await cluster.store(workload("Deployment", CONTROLLER, OVNBRIDGE))
    with pytest.raises(InputError, match="no pod of the controller runs"):
        await shown(cluster)
    metadata = {"labels": {"pod-template-hash": "5d"}}
    spec = {"containers": [{"name": "controller", "image": OVNBRIDGE}]}
    await cluster.store(thing("v1", "Pod", f"{CONTROLLER}-5d-x", metadata=metadata, spec=spec, status=READY))
    cluster.reply = lambda *_: b"ovnbridge 0.5.0\n"
    assert (await shown(cluster))["cluster"] == "ovnbridge 0.5.0"
