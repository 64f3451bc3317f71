"""Makes the disk of a node: an installed system, and what an administrator adds before installing a pod network.

No file of a package changes. So containerd keeps the cgroup driver `cgroupfs`, and its directory of plug-ins.
"""

from __future__ import annotations

import json
import subprocess
import tarfile
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from ovnbridge_lab.nodes.layout import Layout

DNS_ADDRESS: Final = "10.96.0.10"
SMALL_IMAGES: Final = "/root/images.tar"
_KUBELET: Final = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "authentication": {"x509": {"clientCAFile": "/etc/kubernetes/ca.crt"}},
    "clusterDomain": "cluster.local",
    "clusterDNS": [DNS_ADDRESS],
}
_SERVICES: Final = {
    "kubelet": "--config=/etc/kubernetes/kubelet.yaml --kubeconfig=/etc/kubernetes/kubelet.conf",
    "kube-proxy": "--kubeconfig=/etc/kubernetes/proxy.conf --cluster-cidr=10.16.0.0/16",
}
_UNIT: Final = """[Unit]
Wants=network-online.target
After=network-online.target containerd.service
[Service]
ExecStart=/usr/local/bin/{name} {flags}
Restart=always
RestartSec=2
[Install]
WantedBy=multi-user.target
"""
_MAKE: Final = """
root=$1 added=$2 disk=$3
shift 3
mkdir "$added.work" "$added.root"
mount -t overlay -o "lowerdir=$root,upperdir=$added,workdir=$added.work" overlay "$added.root"
systemctl --quiet --root="$added.root" enable "$@"
systemctl --quiet --root="$added.root" mask apt-daily.timer apt-daily-upgrade.timer e2scrub_all.timer getty@tty1.service
mke2fs -q -F -t ext4 -d "$added.root" "$disk" 12G > /dev/null
"""


def make(disk: Path, root: Path, binaries: Path, files: Mapping[str, str | Path], services: tuple[str, ...]) -> None:
    """Write a disk. `files` has a text, or a file or folder to copy, by its path on the node. Blocking."""
    added = disk.with_suffix(".added")
    contents: dict[str, str | Path] = {
        "/etc/hosts": "127.0.0.1 localhost\n",
        "/etc/sysctl.d/kubernetes.conf": "net.ipv4.ip_forward = 1\n",
        "/etc/kubernetes/kubelet.yaml": json.dumps(_KUBELET),
        **{f"/usr/local/bin/{name}": binaries / name for name in _SERVICES},
        **{f"/etc/systemd/system/{name}.service": _UNIT.format(name=name, flags=_SERVICES[name]) for name in _SERVICES},
        **files,
    }
    for name, content in contents.items():
        path = added / name.lstrip("/")
        path.parent.mkdir(parents=True, exist_ok=True)
        if isinstance(content, Path):
            subprocess.run(["cp", "--recursive", "--dereference", content, path], check=True)
        else:
            path.write_text(content)
            path.chmod(0o600 if name.endswith(".nmconnection") else 0o644)
    _archive_small_images(Layout(binaries / "images"), added / SMALL_IMAGES.lstrip("/"))
    command = ["unshare", "--mount", "sh", "-ec", _MAKE, "sh", str(root), str(added), str(disk), *_SERVICES, *services]
    subprocess.run(command, check=True)


def _archive_small_images(layout: Layout, archive: Path) -> None:
    """Write the images pause, busybox and CoreDNS as an OCI archive."""
    index = json.loads((layout.blobs.parents[1] / "index.json").read_text())
    wanted = ("/pause:", "/busybox:", "/coredns:")
    index["manifests"] = [entry for entry in index["manifests"] if any(name in str(entry) for name in wanted)]
    documents = {"index.json": index, "oci-layout": {"imageLayoutVersion": "1.0.0"}}
    with tarfile.open(archive, "w") as tar:
        for name, document in documents.items():
            file = archive.with_name(name)
            file.write_text(json.dumps(document))
            tar.add(file, name)
            file.unlink()
        for entry in index["manifests"]:
            manifest = json.loads((layout.blobs / entry["digest"].removeprefix("sha256:")).read_text())
            for part in (entry, manifest["config"], *manifest["layers"]):
                digest = part["digest"].removeprefix("sha256:")
                tar.add(layout.blobs / digest, f"blobs/sha256/{digest}")
