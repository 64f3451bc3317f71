"""Builds the qemu guest's kernel and initramfs from Debian's cloud kernel and busybox, and caches them."""

from __future__ import annotations

import fcntl
import hashlib
import shutil
import tempfile
from pathlib import Path
from typing import Final

from ovnbridge_lab import kubernetes
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.kubevirt.guest import ECHO_SERVER, NETWORK_SCRIPT
from ovnbridge_lab.processes import run

BOOTED: Final = "the guest has booted"
_PACKAGES: Final = {"qemu-system-x86_64": "qemu-system-x86", "busybox": "busybox-static", "depmod": "kmod"}
_INIT: Final = f"""#!/bin/busybox sh
/bin/busybox --install -s /bin
mount -t proc proc /proc
mount -t devtmpfs dev /dev
modprobe -a virtio_pci virtio_net
{" ".join(ECHO_SERVER)} &
/network
until netstat -ltn | grep -q LISTEN; do sleep 0.1; done
echo {BOOTED}
wait
"""
_BUILD: Final = """
cd "$1"
apt-get download -qq "$(apt-cache depends linux-image-cloud-amd64 | sed -n 's/.*Depends: //p')"
dpkg-deb --extract ./*.deb package
version=$(ls package/lib/modules)
depmod --basedir package "$version"
mkdir root/bin root/proc root/dev
cp "$(command -v busybox)" root/bin
modprobe --dirname package --set-version "$version" --show-depends --all virtio_pci virtio_net |
  sed -n 's,^insmod .*/package/,,p' | sort -u | (cd package && xargs cp --parents -t ../root)
cp "package/lib/modules/$version/modules.dep" "root/lib/modules/$version"
mkdir image
mv "package/boot/vmlinuz-$version" image/kernel
(cd root && find . | busybox cpio -o -H newc) > image/initramfs
"""


async def guest_image() -> Path:
    """Return the directory with the files `kernel` and `initramfs`. The first call downloads the kernel."""
    if missing := [package for program, package in _PACKAGES.items() if shutil.which(program) is None]:
        raise LabError(f"a guest needs more programs: apt-get install {' '.join(missing)}")
    cache = kubernetes.built().parent / "guest"
    cache.mkdir(parents=True, exist_ok=True)
    image = cache / hashlib.sha256(f"{_INIT}{_BUILD}{NETWORK_SCRIPT}".encode()).hexdigest()[:12]
    with (cache / "lock").open("w") as lock, tempfile.TemporaryDirectory(dir=cache) as work:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not image.exists():
            Path(work, "root").mkdir()
            for name, text in (("init", _INIT), ("network", NETWORK_SCRIPT)):
                Path(work, "root", name).write_text(text)
                Path(work, "root", name).chmod(0o755)
            await run("sh", "-ec", _BUILD, "sh", work, timeout=600)
            Path(work, "image").rename(image)
    return image
