"""Small installations on an API server, for the tests of the steps of `uninstall` and `migrate`."""

from __future__ import annotations

import pytest
from ovnbridge_lab.api import ApiServer

from ovnbridge.kube.connection import Connection
from ovnbridge.kube.execute import CommandFailed
from ovnbridge.operations.installation import cluster as cluster_module
from ovnbridge.operations.installation.cluster import Cluster, name_of
from tests.support import kube_ovn

SYSTEM = "kube-system"
KUBE_OVN = "registry.example/kube-ovn:v1.14.5"
OVNBRIDGE = "registry.example/ovnbridge:1"
OTHER = "registry.example/other:1"
RBAC = "rbac.authorization.k8s.io/v1"
READY = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}


class ObservedCluster(Cluster):
    """Keeps its reports, and the commands that would run in pods. `reply` gives their output."""

    def __init__(self, connection, namespace):
        super().__init__(connection, namespace, patience=10)
        self.lines = []
        self.report = self.lines.append
        self.commands = []
        self.reply = lambda pod, command, stdin: b""
        self.broken = set()
        """The pods in which each command fails."""

    async def execute(self, _connection, _namespace, pod, _container, command, *, stdin=b""):
        if pod in self.broken:
            raise CommandFailed(f"{pod} is broken")
        self.commands.append((pod, command))
        return self.reply(pod, command, stdin)

    async def store(self, *manifests):
        for manifest in manifests:
            await kube_ovn.store(self, manifest)

    async def reference_to(self, manifest):
        """Create an owner. The garbage collector would delete the dependents of an absent one."""
        uid = (await self.put(manifest))["metadata"]["uid"]
        return {"apiVersion": manifest["apiVersion"], "kind": manifest["kind"], "name": name_of(manifest), "uid": uid}

    async def names(self, resource, namespace=""):
        return sorted(map(name_of, await self.items(resource, namespace)))


@pytest.fixture
async def server():
    server = ApiServer()
    await server.start()
    yield server
    await server.stop()


@pytest.fixture
async def cluster(server, monkeypatch):
    connection = await Connection.open(kubeconfig=server.kubeconfig())
    cluster = ObservedCluster(connection, SYSTEM)
    monkeypatch.setattr(cluster_module, "execute", cluster.execute)
    monkeypatch.setattr(cluster_module, "_POLL_SECONDS", 0.001)
    yield cluster
    await connection.close()


def thing(api_version, kind, name, namespace=SYSTEM, *, metadata=None, **fields):
    place = {"namespace": namespace} if namespace else {}
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name, **place, **(metadata or {})}, **fields}


def workload(kind, name, image=KUBE_OVN, *, metadata=None, **pod_fields):
    manifest = kube_ovn.workload(kind, name, image, {"app": name}, SYSTEM, **pod_fields)
    manifest["metadata"] |= metadata or {}
    return manifest


def pod(daemon_set, node="n1", image=KUBE_OVN, *, status=READY, metadata=None, **spec):
    """A pod of a DaemonSet. Its name is DAEMON_SET-NODE."""
    spec = {"nodeName": node, "containers": [{"name": "main", "image": image}], **spec}
    spec["terminationGracePeriodSeconds"] = 0  # No kubelet would end it.
    return thing("v1", "Pod", f"{daemon_set}-{node}", metadata=metadata, spec=spec, status=status)


def node(name, *taints):
    return thing("v1", "Node", name, "", spec={"taints": list(taints)})


def in_release(name, namespace=SYSTEM):
    """The metadata that Helm gives its objects."""
    return {"annotations": {"meta.helm.sh/release-name": name, "meta.helm.sh/release-namespace": namespace}}
