"""Turns a node of a lab into a DPDK node, and gives its pods vhost-user interfaces.

The node's `eth0` becomes a port of DPDK's driver for packet sockets, and DPDK uses ordinary memory. So the host needs
neither a NIC nor hugepages. It needs the programs of `VARIANT=dpdk tools/with-image-programs`.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import signal
import sys
import time
from collections.abc import AsyncIterator, Mapping
from pathlib import Path
from typing import Any, Final

from ovnbridge.model.resource import POD
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.lab import Lab
from ovnbridge_lab.paths import LabPaths

WITHOUT_HUGEPAGES: Final = "--no-huge --legacy-mem -m 1536 --no-pci --no-shconf"
"""Without `--legacy-mem`, Open vSwitch adds `--in-memory`, which DPDK rejects together with `--no-huge`."""
VOLUME: Final = "sockets"
SOCKET: Final = "vhost.sock"
_ATTACHMENT: Final = "vhost"
_START_SECONDS: Final = 240


def agent_flags(name: str) -> list[str]:
    """Return the flags that the agents of a lab with this name need for `add_pod`."""
    return [f"--kubelet-dir={_kubelet_directory(name)}"]


def _kubelet_directory(name: str) -> Path:
    return LabPaths(name).directory / "kubelet"


class DpdkNode:
    """The supervisor of `ovs-ovn-dpdk` on one node."""

    def __init__(self, lab: Lab, name: str) -> None:
        self._lab = lab
        self.name = name
        self._directory = lab.remote.paths.node(name) / "dpdk"
        self.log = lab.remote.paths.log(f"dpdk-{name}")
        self._process: asyncio.subprocess.Process | None = None

    def configure(
        self, settings: Mapping[str, str], *, device: str = "net_af_packet0,iface=eth0", address: str = ""
    ) -> None:
        """Write the node's two files. The tunnel address is the node's own by default."""
        (own_address, *_) = self._lab.options.node_interfaces(self._lab.node_names.index(self.name) + 1)
        self._directory.mkdir(exist_ok=True)
        (self._directory / "ovs-dpdk-config").write_text(f"DPDK_DEV={device}\nENCAP_IP={address or own_address}\n")
        lines = [f"{key}={value}\n" for key, value in {"dpdk-extra": WITHOUT_HUGEPAGES, **settings}.items()]
        (self._directory / "config.cfg").write_text("".join(lines))

    async def start(self) -> None:
        """Start the supervisor, and wait until DPDK forwards."""
        ready = self._directory / "ovnbridge-dpdk-ready"
        ready.unlink(missing_ok=True)
        variables = (f"DPDK_CONFIG_DIR={self._directory}", f"TMPDIR={self._directory}", f"NODE_NAME={self.name}")
        command = ("env", *variables, sys.executable, "-m", "ovnbridge.ovn", "dpdk-switch")
        with self.log.open("ab") as log:
            prefix = await self._lab.remote.in_machine(self.name)
            self._process = await asyncio.create_subprocess_exec(*prefix, *command, stdout=log, stderr=log)
        deadline = time.monotonic() + _START_SECONDS
        while not ready.exists():
            if self._process.returncode is not None or time.monotonic() > deadline:
                raise LabError(f"DPDK did not start: {self.log.read_text()[-3000:]}")
            await asyncio.sleep(0.1)

    async def stop(self) -> None:
        """End the supervisor as a kubelet does."""
        if self._process is None or self._process.returncode is not None:
            return
        nsenter = self._process.pid  # it passes no signal on
        for child in Path(f"/proc/{nsenter}/task/{nsenter}/children").read_text().split():
            os.kill(int(child), signal.SIGTERM)
        await self._process.wait()


@contextlib.asynccontextmanager
async def dpdk_node(lab: Lab, name: str, settings: Mapping[str, str]) -> AsyncIterator[DpdkNode]:
    """Replace a node's ovs-vswitchd with that of DPDK. `settings` are entries of `other_config`."""
    node = DpdkNode(lab, name)
    node.configure(settings)
    await lab.kubectl("label", "node", name, "ovn.kubernetes.io/ovs_dp_type=userspace")
    await lab.component(f"vswitchd-{name}").stop()
    try:
        await node.start()
        yield node
    finally:
        await node.stop()


def provider(namespace: str) -> str:
    """Return the provider of a namespace's vhost-user network."""
    return f"{_ATTACHMENT}.{namespace}.ovn"


def network(namespace: str, **spec: Any) -> list[dict[str, Any]]:
    """Return a namespace, its attachment for vhost-user interfaces, and a Subnet of the same name with this spec."""
    socket = {"vhost_user_socket_volume_name": VOLUME, "vhost_user_socket_name": SOCKET}
    config = {"cniVersion": "0.3.1", "type": "kube-ovn", "provider": provider(namespace), **socket}
    config["server_socket"] = "/run/openvswitch/kube-ovn-daemon.sock"
    attachment = {
        "apiVersion": "k8s.cni.cncf.io/v1",
        "kind": "NetworkAttachmentDefinition",
        "metadata": {"name": _ATTACHMENT, "namespace": namespace},
        "spec": {"config": json.dumps(config)},
    }
    spec = {"provider": provider(namespace), **spec}
    subnet = {"apiVersion": "kubeovn.io/v1", "kind": "Subnet", "metadata": {"name": namespace}, "spec": spec}
    return [{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}}, attachment, subnet]


def pod(name: str, namespace: str, node: str) -> dict[str, Any]:
    """Return a pod whose only interface is in its namespace's `network`."""
    annotations = {"v1.multus-cni.io/default-network": f"{namespace}/{_ATTACHMENT}"}
    mounts = [{"name": VOLUME, "mountPath": "/sockets"}]
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "namespace": namespace, "labels": {"app": name}, "annotations": annotations},
        "spec": {
            "nodeName": node,
            "terminationGracePeriodSeconds": 1,
            "containers": [{"name": "main", "image": "x", "command": ["sleep", "infinity"], "volumeMounts": mounts}],
            "volumes": [{"name": VOLUME, "emptyDir": {}}],
        },
    }


async def add_pod(lab: Lab, manifest: dict[str, Any]) -> Path:
    """Create a pod, and the directory of its first volume, which the lab's kubelet leaves out. Return that."""
    created = await (await lab.client()).create(POD, manifest)
    volumes = _kubelet_directory(lab.name) / "pods" / str(created["metadata"]["uid"]) / "volumes"
    directory = volumes / "kubernetes.io~empty-dir" / str(manifest["spec"]["volumes"][0]["name"])
    directory.mkdir(parents=True)
    # The path of a socket may have only 107 bytes.
    short = lab.directory / f"{manifest['metadata']['namespace']}.{manifest['metadata']['name']}"
    short.unlink(missing_ok=True)
    short.symlink_to(directory)
    return short
