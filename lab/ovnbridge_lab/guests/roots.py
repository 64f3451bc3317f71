"""Installs the packages of a Debian machine into a directory of the user's cache. Needs root and debootstrap."""

from __future__ import annotations

import hashlib
import shutil
import subprocess
from pathlib import Path
from typing import Final, NamedTuple

from ovnbridge_lab.errors import LabError
from ovnbridge_lab.kubernetes import built

_PACKAGES: Final = """systemd systemd-sysv udev dbus kmod procps e2fsprogs openssh-server containerd runc iptables
    nftables conntrack iproute2 iputils-ping ethtool curl busybox-static"""
_OWN_KERNEL: Final = "linux-image-amd64 initramfs-tools zstd apparmor"
_INSTALL: Final = r"""
suite=$1 root=$2 mirror=$3
shift 3
eatmydata debootstrap --variant=minbase --include=eatmydata "$suite" "$root" "$mirror"
printf '#!/bin/sh\nexit 101\n' > "$root/usr/sbin/policy-rc.d"
chmod +x "$root/usr/sbin/policy-rc.d"
mkdir -p "$root/etc/initramfs-tools/conf.d" "$root/usr/share/initramfs-tools/modules.d"
printf 'MODULES=list\nRESUME=none\n' > "$root/etc/initramfs-tools/conf.d/guest"
printf '%s\n' virtio_pci virtio_blk ext4 crc32c_generic > "$root/usr/share/initramfs-tools/modules.d/guest"
mount -t proc proc "$root/proc"
export DEBIAN_FRONTEND=noninteractive
chroot "$root" apt-get -o Acquire::Check-Valid-Until=false update -qq
chroot "$root" eatmydata apt-get install -y -qq --no-install-recommends "$@"
chroot "$root" apt-get clean
rm -r "$root/usr/sbin/policy-rc.d" "$root"/var/lib/apt/lists/*
"""


class System(NamedTuple):
    """A release of Debian, and the packages that it has beside those of each node."""

    suite: str
    packages: tuple[str, ...] = ()


DEBIAN_13: Final = System("trixie")
"""It configures its network with systemd-networkd."""
DEBIAN_12: Final = System("bookworm", ("network-manager", "firewalld"))


def root(system: System, *, with_kernel: bool) -> Path:
    """Return the directory of an installed system. Blocking. Raises LabError."""
    packages = [*_PACKAGES.split(), *system.packages, *(_OWN_KERNEL.split() if with_kernel else ())]
    recipe = hashlib.sha256(" ".join([_INSTALL, *packages]).encode()).hexdigest()[:12]
    directory = built().parent / "guests" / f"{system.suite}-{recipe}"
    if not directory.exists():
        partial = directory.with_suffix(".partial")
        shutil.rmtree(partial, ignore_errors=True)
        partial.mkdir(parents=True)
        command = ["unshare", "--mount", "sh", "-ec", _INSTALL, "sh", system.suite, str(partial), _mirror(), *packages]
        done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        if done.returncode:
            raise LabError(f"cannot install Debian {system.suite}:\n{done.stdout[-2000:]}")
        partial.rename(directory)
    return directory


def _mirror() -> str:
    """Return the host's own source of Debian's packages."""
    command = ["apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian"]
    sources = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False).stdout.split()
    if not sources:
        raise LabError("apt has no source of Debian's packages: run `apt-get update` on a Debian host")
    return sources[0]
