"""`migrate check` names what Kubernetes 1.29 would freeze. `test_crds_upgrade.py` shows that on a real API server."""

from __future__ import annotations

from ovnbridge.operations.migration.stricter_crds import blockers
from tests.support import kube_ovn
from tests.support.manifests import custom_resource


def test_only_an_invalid_object_blocks_and_only_without_ratcheting():
    objects = [
        *kube_ovn.recorded_objects(*kube_ovn.CUSTOM_KINDS),
        custom_resource("Vip", "old", subnet="s", type="vrrp"),
    ]
    (blocker,) = blockers(objects, 29)
    assert "Vip old. Correct spec.type: 'vrrp' is not one of" in blocker
    assert list(blockers(objects, 30)) == []
