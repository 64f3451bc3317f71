"""What pyproject.toml cannot say: the package also holds the CNI plug-in, compiled here, the CRDs and the chart.

`node/cni/install.py` and the lab look for them in the package when there is no source tree around it.
The lab and its examples are included if the folder lab/ exists. The container image is built from a copy without it.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

from setuptools import Distribution, find_packages, setup
from setuptools.command.bdist_wheel import bdist_wheel
from setuptools.command.build_py import build_py

ROOT = Path(__file__).parent
LINUX = sys.platform == "linux"  # elsewhere a controller can run, but no node


class BuildPackage(build_py):
    """Adds these to what goes into the wheel; an editable installation finds them in the source tree."""

    def run(self) -> None:
        super().run()
        if self.editable_mode:
            return
        package = Path(self.build_lib, "ovnbridge").resolve()
        shutil.copytree(ROOT / "manifests" / "crds", package / "manifests" / "crds", dirs_exist_ok=True)
        if "ovnbridge_lab" in PRESENT:  # the lab takes the webhook's rules and the containers from the chart
            for name in ("webhook.yaml", "ovnbridge.yaml"):
                shutil.copy(ROOT / "manifests" / name, package / "manifests")
            shutil.copytree(ROOT / "examples", package / "examples", dirs_exist_ok=True)
        if (ROOT / "charts").is_dir():  # for `ovnbridge migrate`; the image's build has no chart
            shutil.copytree(ROOT / "charts" / "ovnbridge", package / "chart", dirs_exist_ok=True)
        if LINUX:
            built = Path(self.build_lib).resolve().parent / "cni-shim-for-wheel"
            environment = {name: value for name, value in os.environ.items() if name not in {"MAKEFLAGS", "MAKELEVEL"}}
            source = (ROOT / "cni-shim").resolve()
            output = os.path.relpath(built, source)  # make would split the checkout's path at a space
            command = ["make", "--silent", "-C", os.fspath(source), f"OUT={output}"]
            if compiler := os.environ.get("CC"):
                command.append(f"CC={compiler}")
            subprocess.run(command, check=True, env=environment)
            (package / "bin").mkdir(exist_ok=True)
            shutil.copy(built / "kube-ovn", package / "bin")


class Wheel(bdist_wheel):
    """One wheel for each processor: the plug-in is static, so any Python and any libc will do."""

    def get_tag(self) -> tuple[str, str, str]:
        if not LINUX:
            python, abi, platform = super().get_tag()
            return python, abi, platform
        machine = sysconfig.get_platform().removeprefix("linux-").replace("-", "_")
        return "py3", "none", f"manylinux_2_17_{machine}.musllinux_1_1_{machine}"


class Package(Distribution):
    """Not a pure Python one where it holds the plug-in."""

    def has_ext_modules(self) -> bool:
        return LINUX


DIRECTORIES = {"ovnbridge": "ovnbridge", "ovnbridge_lab": "lab/ovnbridge_lab"}
PRESENT = {name: directory for name, directory in DIRECTORIES.items() if (ROOT / directory).is_dir()}

setup(
    distclass=Package,
    cmdclass={"build_py": BuildPackage, "bdist_wheel": Wheel},
    package_dir=PRESENT,
    packages=[
        package
        for name, directory in PRESENT.items()
        for package in find_packages((ROOT / directory).parent, include=[name, f"{name}.*"])
    ],
)
