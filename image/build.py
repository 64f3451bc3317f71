"""Builds the container image without a container engine (`make image`). Dockerfile runs this too.

The Debian packages of `debian.lock` are unpacked without running their scripts. An image for either architecture can
therefore be built on any host, without root. Go builds the standard CNI plug-ins, the Python packages come from
`requirements.lock`, and ovnbridge is built as a wheel. `northd.py` replaces Debian's ovn-northd. The result is an OCI
archive for `ctr images import`, `skopeo copy` or `docker load`. Its digest depends on neither the time nor a path.

`--variant dpdk` builds the image of DPDK nodes, which also has Open vSwitch with DPDK and the drivers of NICs.

ovnbridge has its own layer above its dependencies, so a new version builds quickly and is a small download.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

import cache
import debian_lock
import northd
from bytecode import STANDARD_LIBRARY, compile_python
from cni_plugins import require_go, standard_plugins
from debian_archive import PROCESSORS, Processor, host_processor
from debian_lock import File
from debian_root import debian_root
from downloads import location
from dpkg_database import write_database
from fetch import fetch
from groups import CHOOSE_PACKAGES
from messages import progress
from oci import EPOCH, LAUNCHER, Layer, write_archive, write_layer
from python_packages import PIP, SITE, install, locked_wheels

SOURCE: Final = Path(__file__).resolve().parent.parent
SWITCH_REVISION: Final = "947450e1e29c"
"""Any other text makes the next upgrade restart Open vSwitch. Change it only if its running pods need new code."""


class Programs(NamedTuple):
    """What one image takes from Debian."""

    packages: list[File]
    root: Path
    patched: Path | None
    """A second root, with the patched ovn-northd."""


def main() -> None:
    """Build the image as the command line specifies."""
    host = host_processor()
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--arch", choices=sorted(PROCESSORS), default=host.debian)
    parser.add_argument("--variant", choices=("dpdk",), help="build the image of DPDK nodes")
    usual_name = f"localhost/ovnbridge/ovnbridge:{version()}"
    parser.add_argument("--name", help=f"{usual_name}, as the chart; a variant's name is appended to the tag")
    parser.add_argument("--directory", type=Path, default=SOURCE / "build" / "image", help="output directory")
    parser.add_argument(
        "--programs", action="store_true", help="only prepare the programs; print their roots, top first"
    )
    values = parser.parse_args()
    suffix = f"-{values.variant}" if values.variant else ""
    directory = values.directory.absolute()
    os.umask(0o022)  # the modes of new files become part of the image
    if values.programs:
        programs = prepare(host, suffix, directory)
        if programs.patched:
            print(programs.patched)
        print(programs.root)
        return
    processor = PROCESSORS[values.arch]
    require_compilers(processor)
    with cache.exclusive(directory / f"{processor.debian}{suffix}"):
        build_image(processor, suffix, directory, values.name or f"{usual_name}{suffix}")


def require_compilers(processor: Processor) -> None:
    """End the program unless the host can compile C and Go for a processor."""
    if shutil.which(processor.compiler) is None:
        cross = f"gcc-{processor.machine.replace('_', '-')}-linux-gnu libc6-dev-{processor.debian}-cross"
        packages = "gcc libc6-dev" if processor == host_processor() else cross
        sys.exit(f"{processor.compiler} is missing. Run `apt-get install {packages}`.")
    require_go()


def prepare(processor: Processor, suffix: str, directory: Path) -> Programs:
    """Fetch and unpack the packages of an image, and patch its ovn-northd. `suffix` is empty or -dpdk."""
    files = fetch(f"image{suffix}", processor, with_sources=northd.is_patched())
    return Programs(
        packages=[file for file in files if file.is_binary],
        root=debian_root(processor, files, directory / f"{processor.debian}{suffix}"),
        patched=northd.patched_root(processor, files),
    )


def build_image(processor: Processor, suffix: str, directory: Path, name: str) -> None:
    """Write the archive of one image, and the chart's values for it."""
    work = directory / f"{processor.debian}{suffix}"
    programs = prepare(processor, suffix, directory)
    debian_lock.write({"image": programs.packages}, work / "packages.lock")
    host = host_processor()
    interpreter = programs.root
    if processor != host:
        interpreter = debian_root(host, fetch(f"image{suffix}", host), directory / f"{host.debian}{suffix}")
    layers = [needed(processor, programs, work, interpreter), own(processor, programs, work, interpreter)]
    archive = directory / f"ovnbridge-{processor.debian}{suffix}.tar"
    digest = write_archive(archive, layers, [name], processor.debian)
    size = sum(layer.size for layer in layers)
    progress(f"{archive}: {archive.stat().st_size >> 20} MB, {size >> 20} MB unpacked, {name}")
    progress(f"its digest is {digest}")
    origin = "a patched" if programs.patched else "Debian's"
    progress(f"the image has OVN {package_version(programs.packages, 'ovn-central')}, with {origin} ovn-northd")
    if not suffix:
        (directory / "values.yaml").write_text(f"ovnbridge:\n  switchBuild: {switch_build(programs.packages)}\n")


def version() -> str:
    """Return ovnbridge's version, which is also the image's tag."""
    text = (SOURCE / "ovnbridge" / "__init__.py").read_text()
    return str(re.findall(r'^__version__ = "(.+)"$', text, re.MULTILINE)[0])


def needed(processor: Processor, programs: Programs, work: Path, interpreter: Path) -> Layer:
    """Return the layer of dependencies. It is rebuilt when one of them changes, or the code of this folder."""
    plugins = standard_plugins(processor)
    wheels = locked_wheels(processor)
    recipe = (path.read_text() for path in sorted((SOURCE / "image").glob("*.py")))
    state = cache.key(*recipe, *map(str, (programs.root, programs.patched, plugins, wheels, interpreter, EPOCH)))
    stamp = work / "needed.json"
    file = work / "needed.layer"
    if stamp.exists():
        before, *layer = json.loads(stamp.read_text())
        if before == state:
            return Layer(file, *layer)
        stamp.unlink()
    progress("building the layer of dependencies")
    root = work / "needed"
    shutil.rmtree(root, ignore_errors=True)
    subprocess.run(["cp", "-a", "--reflink=auto", programs.root, root], check=True)
    if programs.patched:
        shutil.copytree(programs.patched, root, dirs_exist_ok=True)
    write_database(root, map(location, programs.packages))
    shutil.copytree(plugins, root / "usr/lib/cni")
    install(processor, wheels, root / SITE)
    compile_python(interpreter, root, SITE, STANDARD_LIBRARY)
    made = write_layer(file, root)
    stamp.write_text(json.dumps([state, *made[1:]]))
    return made


def own(processor: Processor, programs: Programs, work: Path, interpreter: Path) -> Layer:
    """Build the layer that contains ovnbridge."""
    progress("building ovnbridge")
    root, wheels = work / "own", work / "own-wheels"
    shutil.rmtree(root, ignore_errors=True)
    shutil.rmtree(wheels, ignore_errors=True)
    build: list[str | Path] = [
        *PIP,
        "wheel",
        "--no-deps",
        "--no-build-isolation",
        "-w",
        wheels,
        copy_of_source(work / "source"),
    ]
    platform = {"CC": processor.compiler, "_PYTHON_HOST_PLATFORM": f"linux-{processor.machine}"}
    subprocess.run(build, check=True, env={**os.environ, **platform})
    install(processor, wheels, root / SITE)
    own_files(root)
    shutil.copy(programs.root / "usr/bin/setpriv", root / LAUNCHER)
    compile_python(interpreter, root, SITE)
    return write_layer(work / "own.layer", root)


def tested_series() -> str:
    """Return the series of OVN with which the tests run, such as 26.03."""
    return str(re.findall(r"^tested_series=(.+)$", CHOOSE_PACKAGES.read_text(), re.MULTILINE)[0])


def built_packages(work: Path) -> list[Path]:
    """Return the .deb files of the image that was last built in a directory."""
    return [location(file) for file in debian_lock.read(work / "packages.lock")["image"]]


def package_version(files: Sequence[File], package: str) -> str:
    """Return the Debian version of one package of an image."""
    return next(file.version for file in files if file.package == package)


def switch_build(files: Sequence[File]) -> str:
    """Return the chart's `switchBuild`: this release, Open vSwitch's version, and `SWITCH_REVISION`."""
    return f"{version()}/{package_version(files, 'openvswitch-switch')}/{SWITCH_REVISION}"


def copy_of_source(target: Path) -> Path:
    """Copy the sources of the wheel, without the artifacts of earlier builds."""
    shutil.rmtree(target, ignore_errors=True)
    target.mkdir()
    for name in (
        "ovnbridge",
        "cni-shim",
        "manifests",
        "pyproject.toml",
        "setup.py",
        "MANIFEST.in",
        "README.md",
        "LICENSE",
    ):
        source = SOURCE / name
        (shutil.copytree if source.is_dir() else shutil.copy2)(source, target / name)
    return target


def own_files(root: Path) -> None:
    """Copy the files of `image/files` as executables."""
    files = SOURCE / "image" / "files"
    for path in filter(Path.is_file, files.rglob("*")):
        target = root / path.relative_to(files)
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(path, target)
        target.chmod(0o755)


if __name__ == "__main__":
    main()
