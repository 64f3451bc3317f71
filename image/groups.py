"""The groups of the lock file, and how each is chosen from the mirror's package lists."""

from __future__ import annotations

import functools
import subprocess
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from debian_lock import File
from package_lists import Apt

PACKAGES: Final = Path(__file__).resolve().with_name("packages")
CHOOSE_PACKAGES: Final = PACKAGES.with_name("choose-packages")
CHOOSE_DPDK_PACKAGES: Final = PACKAGES.with_name("choose-dpdk-packages")
IMAGES: Final = ("image", "image-dpdk")
NORTHD_LIBRARIES: Final = ("libc6-dev", "libcap-ng-dev", "libssl-dev", "libunbound-dev")


def ovn_sources(apt: Apt, binaries: Sequence[File]) -> list[File]:
    """Return the sources of OVN and Open vSwitch, if the binary packages include these."""
    sources = []
    for binary in binaries:
        if binary.package in ("ovn-central", "openvswitch-switch"):
            sources += apt.source(binary)
    return sources


@functools.cache
def _image(apt: Apt, chooser: Path) -> list[File]:
    chosen = subprocess.run([chooser, PACKAGES, *apt.options], stdout=subprocess.PIPE, text=True)
    if chosen.returncode:
        sys.exit("No OVN of the mirror can be installed. Try again when Debian has corrected the errors above.")
    return apt.installation(chosen.stdout.split())


def _testpmd(apt: Apt) -> list[File]:
    """The package of dpdk-testpmd depends on all headers of DPDK. Take only the libraries that the image lacks."""
    in_image = {file.package: file.version for file in _image(apt, CHOOSE_DPDK_PACKAGES)}
    program = f"dpdk-dev={in_image['dpdk']}"
    libraries = {name for name in apt.dependencies(program) if name.startswith("lib")}
    return apt.packages(program, *(libraries - {"libdpdk-dev", *in_image}))


def _linux_source(apt: Apt) -> list[File]:
    (package,) = (name for name in apt.dependencies("linux-source/unstable") if name.startswith("linux-source-"))
    return apt.packages(f"{package}/unstable")


GROUPS: Final[dict[str, Callable[[Apt], list[File]]]] = {
    "image": lambda apt: _image(apt, CHOOSE_PACKAGES),
    "image-dpdk": lambda apt: _image(apt, CHOOSE_DPDK_PACKAGES),
    "northd-libraries": lambda apt: apt.installation(NORTHD_LIBRARIES),
    "testpmd": _testpmd,
    "kubectl": lambda apt: apt.packages("kubectl"),
    "keyring": lambda apt: apt.packages("debian-archive-keyring"),
    "linux-source": _linux_source,
}
