"""A small Kube-OVN, its successor, and the journal of a migration between them."""

from __future__ import annotations

from ovnbridge.operations.installation.owners import Owners
from ovnbridge.operations.migration.chart import Source
from ovnbridge.operations.migration.saved import Journal
from ovnbridge.operations.migration.traffic import Baseline
from tests.support.installations import KUBE_OVN, SYSTEM, workload

CORE = {
    "kube-ovn-controller": "Deployment",
    "ovn-central": "Deployment",
    "kube-ovn-cni": "DaemonSet",
    "ovs-ovn": "DaemonSet",
}


def core(image=KUBE_OVN, **containers):
    """The four workloads. A keyword such as `ovs_ovn` has further fields of that one's container, or of its `pod`."""
    workloads = []
    for name, kind in CORE.items():
        fields = dict(containers.get(name.replace("-", "_"), {}))
        pod = fields.pop("pod", {})
        workloads.append(workload(kind, name, containers=[{"name": "main", "image": image, **fields}], **pod))
    return workloads


def journal(**fields):
    defaults = {
        "cluster": "uid",
        "namespace": SYSTEM,
        "version": "1.14.5",
        "owners": Owners([], [], []),
        "switch_settings": {"n1": {}, "n2": {}},
        "kept_permissions": [],
        "traffic": Baseline(),
        "source": Source(),
    }
    return Journal(**defaults | fields)


def host_path(name, path):
    return {"pod": {"volumes": [{"name": "other", "emptyDir": {}}, {"name": name, "hostPath": {"path": path}}]}}
