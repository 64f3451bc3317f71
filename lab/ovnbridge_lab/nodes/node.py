"""One real node: the files that containerd, the kubelet and kube-proxy read, and the three as components of the lab.

Everything is where it is on any node: /run/containerd, /var/lib/kubelet, /etc/cni/net.d (see `machine`). Images come
from the registry that the lab serves on each node (see `registry`).
"""

from __future__ import annotations

import ipaddress
import os
import shlex
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from ovnbridge_lab.errors import LabError
from ovnbridge_lab.kubernetes import ALL, VERSION, find_binaries, is_before, selected_version
from ovnbridge_lab.machine import Holder
from ovnbridge_lab.nodes import stand_in
from ovnbridge_lab.nodes.groups import NodeGroups, joining
from ovnbridge_lab.options import LabOptions
from ovnbridge_lab.paths import LabPaths
from ovnbridge_lab.processes import Component, wait_for_socket

CONTAINERD_SOCKET = "/run/containerd/containerd.sock"
REGISTRY_PORT = 5000
PAUSE_IMAGE = "registry.k8s.io/pause:3.10.2"
_START_TIMEOUT = 60.0
PLUGINS = ("loopback", "portmap", "bridge", "macvlan", "ipvlan", "host-local")
_RUNTIME = ("containerd", "containerd-shim-runc-v2", "ctr", "runc")
BINARIES = (*ALL, *_RUNTIME, *PLUGINS, "kubelet", "kube-proxy")

_CONTAINERD = """
version = 3
root = "/var/lib/containerd"
state = "/run/containerd"
[grpc]
  address = "{socket}"
[plugins."io.containerd.cri.v1.images"]
  pinned_images = {{ sandbox = "{pause}" }}
  registry = {{ config_path = "{directory}/registries" }}
# Without CAP_SYS_RESOURCE, as in many a container or VM, runc cannot lower the score of a pod's first process.
[plugins."io.containerd.cri.v1.runtime"]
  restrict_oom_score_adj = true
  cni = {{ bin_dirs = ["/opt/cni/bin"], conf_dir = "/etc/cni/net.d" }}
[plugins."io.containerd.cri.v1.runtime".containerd.runtimes.runc]
  runtime_type = "io.containerd.runc.v2"
[plugins."io.containerd.cri.v1.runtime".containerd.runtimes.runc.options]
  BinaryName = "{runtime}"
  SystemdCgroup = false
"""
# The older versions of Kubernetes run with Debian's containerd 1.x, which has other sections.
_CONTAINERD_1 = """
version = 2
root = "/var/lib/containerd"
state = "/run/containerd"
[grpc]
  address = "{socket}"
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "{pause}"
  registry = {{ config_path = "{directory}/registries" }}
  restrict_oom_score_adj = true
  cni = {{ bin_dir = "/opt/cni/bin", conf_dir = "/etc/cni/net.d" }}
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
  runtime_type = "io.containerd.runc.v2"
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc.options]
  BinaryName = "{runtime}"
  SystemdCgroup = false
"""
_REGISTRIES = """
server = "http://127.0.0.1:{port}"
[host."http://127.0.0.1:{port}"]
  capabilities = ["pull", "resolve"]
"""


def find_node_binaries() -> Path:
    """Return the folder with the programs and images of real nodes. Raises LabError if they are not built."""
    found = find_binaries(names=BINARIES)
    if found is None or not (found / "images" / "index.json").exists():
        raise LabError("the programs of real nodes are not built: run `make nodes`")
    return found


@dataclass(frozen=True, kw_only=True)
class RealNode:
    """The configuration and daemons of one real node."""

    name: str
    number: int
    options: LabOptions
    paths: LabPaths
    holder: Holder
    groups: NodeGroups
    binaries: Path
    kubeconfig: dict[str, Any]
    """The node's own credentials, as `system:node:NAME`."""
    client_authority: Path
    register: Callable[[Component], Component]

    async def start(self) -> None:
        """Start containerd, wait for it, and start the kubelet. The kubelet registers its Node later."""
        self._write_files()
        containerd = self._component("containerd", f"--config={self._directory}/containerd.toml")
        await containerd.start()
        socket = Path(f"/proc/{self.holder.pid}/root{CONTAINERD_SOCKET}")
        await wait_for_socket(socket, containerd, _START_TIMEOUT)
        await self._component(
            "kubelet",
            f"--config={self._directory}/kubelet.yaml",
            f"--kubeconfig={self._directory}/kubelet.kubeconfig",
            f"--hostname-override={self.name}",
            f"--node-ip={','.join(self.options.node_addresses(self.number))}",
            "--v=2",
        ).start()
        if self.options.kube_proxy != "none":
            await self._component("kube-proxy", f"--config={self._directory}/kube-proxy.yaml").start()

    @property
    def _directory(self) -> Path:
        return self.paths.node(self.name)

    def _component(self, program: str, *arguments: str) -> Component:
        name = f"{program}-{self.name}"
        command = (*joining(self.groups.daemons), *self.holder.enter(str(self.binaries / program), *arguments))
        path = f"{self.binaries}:{os.environ.get('PATH', os.defpath)}"
        # Clear the proxy variables, which would redirect image pulls.
        environment = {"PATH": path, "HTTP_PROXY": "", "HTTPS_PROXY": "", "http_proxy": "", "https_proxy": ""}
        return self.register(Component(name, command, log=self.paths.log(name), environment=environment))

    def _write_files(self) -> None:
        directory = self._directory
        for plugin in PLUGINS:
            (self.paths.cni_binaries(self.name) / plugin).write_bytes((self.binaries / plugin).read_bytes())
            (self.paths.cni_binaries(self.name) / plugin).chmod(0o755)
        settings = {
            "socket": CONTAINERD_SOCKET,
            "pause": PAUSE_IMAGE,
            "directory": directory,
            "runtime": directory / "runc",
        }
        template = _CONTAINERD if selected_version() == VERSION else _CONTAINERD_1
        (directory / "containerd.toml").write_text(template.format(**settings))
        (directory / "runc").write_text(
            stand_in.SCRIPT.format(
                mark=stand_in.MARK,
                python=shlex.quote(sys.executable),
                program=shlex.quote(stand_in.__file__),
                kubectl=shlex.quote(str(self.binaries / "kubectl")),
                kubeconfig=directory / "kubelet.kubeconfig",
                runc=shlex.quote(str(self.binaries / "runc")),
            )
        )
        (directory / "runc").chmod(0o755)
        (directory / "registries" / "_default").mkdir(parents=True)
        (directory / "registries" / "_default" / "hosts.toml").write_text(_REGISTRIES.format(port=REGISTRY_PORT))
        kubeconfig = directory / "kubelet.kubeconfig"
        kubeconfig.touch(mode=0o600)
        kubeconfig.write_text(yaml.safe_dump(self.kubeconfig))
        (directory / "kubelet.yaml").write_text(yaml.safe_dump(self._kubelet()))
        (directory / "kube-proxy.yaml").write_text(yaml.safe_dump(self._kube_proxy()))

    def _kubelet(self) -> dict[str, Any]:
        return {
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            "containerRuntimeEndpoint": f"unix://{CONTAINERD_SOCKET}",
            "cgroupDriver": "cgroupfs",
            **({} if is_before(31) else {"failCgroupV1": False}),
            "failSwapOn": False,
            "authentication": {
                "anonymous": {"enabled": False},
                "webhook": {"enabled": True},
                "x509": {"clientCAFile": str(self.client_authority)},
            },
            "authorization": {"mode": "Webhook"},
            "clusterDomain": "cluster.local",
            "clusterDNS": [dns_address(self.options)],
            "volumePluginDir": "/var/lib/kubelet/volume-plugins",
            # The disk is shared with the host, and may be nearly full.
            "imageGCHighThresholdPercent": 100,
            "evictionHard": {"memory.available": "100Mi"},
        }

    def _kube_proxy(self) -> dict[str, Any]:
        return {
            "apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
            "kind": "KubeProxyConfiguration",
            # Before 1.31, the nftables mode is an alpha feature that is switched off.
            "mode": "iptables" if is_before(31) else self.options.kube_proxy,
            "hostnameOverride": self.name,
            "clientConnection": {"kubeconfig": str(self.paths.nodes_kubeconfig)},
            "clusterCIDR": self.options.network.pods,
            # A node must not change the host's conntrack limits.
            "conntrack": {"maxPerCore": 0, "tcpEstablishedTimeout": "0s", "tcpCloseWaitTimeout": "0s"},
        }


def dns_address(options: LabOptions) -> str:
    """Return the address of the Service kube-dns, by convention the tenth of the Service CIDR."""
    return str(ipaddress.ip_network(options.network.services.split(",")[0])[10])
