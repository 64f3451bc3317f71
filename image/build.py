"""Builds the container image without a container engine (`make image`). Dockerfile builds the same with one.

apt downloads the Debian packages (`image/packages`) into a private state directory, and they are unpacked without
running their scripts. An image for any architecture can therefore be built on any host, without root. Go builds the
standard CNI plug-ins, the Python packages come from `requirements.lock`, and ovnbridge is built as a wheel. The result
is an OCI archive for `ctr images import`, `skopeo copy` or `docker load`. `northd.py` replaces Debian's ovn-northd.

`--variant dpdk` builds the image of DPDK nodes, which also has Open vSwitch with DPDK and the drivers of NICs.

ovnbridge has its own layer above its dependencies, so a new version builds quickly and is a small download.
"""

from __future__ import annotations

import argparse
import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
from datetime import date
from pathlib import Path
from typing import Final

import northd
from debian_archive import PREFERENCES, SUITE, Apt, Processor, unpack
from dpkg_database import write_database
from oci import LAUNCHER, Layer, write_archive, write_layer

SOURCE: Final = Path(__file__).resolve().parent.parent
PYTHON: Final = "3.13"
SITE: Final = "usr/lib/python3/dist-packages"
NOT_COMPILED: Final = r"/(idlelib|lib2to3|test|tests)/"
"""The modules that nothing in the image imports."""
PIP: Final = (sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check")
PLUGINS: Final = ("main/loopback", "meta/portmap", "main/macvlan", "main/ipvlan")
"""CNI plug-ins that the agent copies to the host; see `ovnbridge/node/cni/install.py`."""
PLUGINS_MODULE: Final = SOURCE / "kubernetes" / "cni-plugins"
PACKAGES: Final = SOURCE / "image" / "packages"
CHOOSE_PACKAGES: Final = SOURCE / "image" / "choose-packages"
CHOOSE_DPDK_PACKAGES: Final = SOURCE / "image" / "choose-dpdk-packages"
DPKG_DATABASE: Final = SOURCE / "image" / "dpkg_database.py"
SWITCH_MODULES: Final = ("node.py", "local_ovs.py", "flows.py", "reboot.py", "supervise.py")
"""The modules that configure and supervise the daemons of the DaemonSet ovs-ovn."""
PROCESSORS: Final = {"amd64": Processor("amd64", "x86_64"), "arm64": Processor("arm64", "aarch64")}


def main() -> None:
    """Build the image as the command line specifies."""
    here = next((name for name, one in PROCESSORS.items() if one.machine == os.uname().machine), "amd64")
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--arch", choices=sorted(PROCESSORS), default=here)
    parser.add_argument("--variant", choices=("dpdk",), help="build the image of DPDK nodes")
    usual_name = f"localhost/ovnbridge/ovnbridge:{version()}"
    parser.add_argument("--name", help=f"{usual_name}, as the chart; a variant's name is appended to the tag")
    parser.add_argument("--directory", type=Path, default=SOURCE / "build" / "image", help="output directory")
    parser.add_argument(
        "--programs", action="store_true", help="only prepare the programs; print their roots, top first"
    )
    values = parser.parse_args()
    suffix = f"-{values.variant}" if values.variant else ""
    name = values.name or f"{usual_name}{suffix}"
    chooser = CHOOSE_DPDK_PACKAGES if values.variant else CHOOSE_PACKAGES
    processor, work = PROCESSORS[values.arch], values.directory.absolute() / f"{values.arch}{suffix}"
    work.mkdir(parents=True, exist_ok=True)
    native_work = work.with_name(f"{here}{suffix}")
    interpreter = debian(PROCESSORS[here], native_work, chooser)
    if values.programs:
        if not any((interpreter / f"usr/lib/python{PYTHON}").glob("__pycache__/tarfile.*")):
            compile_python(interpreter, interpreter, f"usr/lib/python{PYTHON}")
        if patched := patched_northd(PROCESSORS[here], native_work):
            print(patched)
        print(interpreter)
        return
    layers = [needed(processor, work, interpreter, chooser), own(processor, work, interpreter)]
    archive = values.directory / f"ovnbridge-{values.arch}{suffix}.tar"
    write_archive(archive, layers, [name], values.arch)
    size = sum(layer.size for layer in layers)
    progress(f"{archive}: {archive.stat().st_size >> 20} MB, {size >> 20} MB unpacked, {name}")
    origin = "a patched" if patched_northd(processor, work) else "Debian's"
    progress(f"the image has OVN {ovn_version(work)}, with {origin} ovn-northd")
    if not values.variant:
        (values.directory / "values.yaml").write_text(f"ovnbridge:\n  switchBuild: {switch_build(work)}\n")


def version() -> str:
    """Return ovnbridge's version, which is also the image's tag."""
    text = (SOURCE / "ovnbridge" / "__init__.py").read_text()
    return str(re.findall(r'^__version__ = "(.+)"$', text, re.MULTILINE)[0])


def needed(processor: Processor, work: Path, interpreter: Path, chooser: Path) -> Layer:
    """Return the layer of dependencies. It is rebuilt when a package list or ovn-northd changes."""
    base, stamp, file = debian(processor, work, chooser), work / "needed.json", work / "needed.layer"
    inputs = (work / "debian.stamp", SOURCE / "requirements.lock", PLUGINS_MODULE / "go.mod", DPKG_DATABASE)
    state = [path.read_text() for path in inputs]
    patched = patched_northd(processor, work)
    if patched:
        state.append(hashlib.sha256((patched / northd.PROGRAM).read_bytes()).hexdigest())
    if stamp.exists():
        before, *layer = json.loads(stamp.read_text())
        if before == state:
            return Layer(file, *layer)
    root = work / "needed"
    shutil.rmtree(root, ignore_errors=True)
    subprocess.run(["cp", "-a", "--reflink=auto", base, root], check=True)
    if patched:
        shutil.copytree(patched, root, dirs_exist_ok=True)
    write_database(root, (work / "apt/cache/archives").glob("*.deb"))
    standard_plugins(processor, root / "usr/lib/cni")
    python_packages(processor, work, root / SITE)
    compile_python(interpreter, root, SITE, f"usr/lib/python{PYTHON}")
    made = write_layer(file, root)
    stamp.write_text(json.dumps([state, *made[1:]]))
    return made


def own(processor: Processor, work: Path, interpreter: Path) -> Layer:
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
    subprocess.run(build, check=True, env={**os.environ, **platform}, stderr=subprocess.DEVNULL)
    subprocess.run([*install(processor, root / SITE), *wheels.glob("*.whl")], check=True)
    shutil.rmtree(root / SITE / "bin", ignore_errors=True)
    own_files(root)
    shutil.copy(work / "debian/usr/bin/setpriv", root / LAUNCHER)
    compile_python(interpreter, root, SITE)
    return write_layer(work / "own.layer", root)


def install(processor: Processor, site: Path) -> list[str | Path]:
    """Return the command that installs wheels for the image's Python."""
    command: list[str | Path] = [*PIP, "install", "--no-deps", "--no-compile", "--upgrade", "--target", site]
    command += ["--only-binary=:all:"]
    command += ["--python-version", PYTHON, "--implementation", "cp"]
    for glibc in ("2_17", "2_28", "2_34"):
        command += ["--platform", f"manylinux_{glibc}_{processor.machine}"]
    return [*command, "--platform", f"manylinux2014_{processor.machine}"]


def debian(processor: Processor, work: Path, chooser: Path) -> Path:
    """Return a root directory with the unpacked packages. It is rebuilt weekly and when the list changes."""
    root, stamp = work / "debian", work / "debian.stamp"
    recipe = "".join(path.read_text() for path in dict.fromkeys((PACKAGES, PREFERENCES, CHOOSE_PACKAGES, chooser)))
    state = f"{recipe}{os.environ.get('OVN_SUITE', '')}{date.today():%G-W%V}\n"
    if stamp.exists() and stamp.read_text() == state:
        return root
    progress(f"downloading the packages of Debian {SUITE} for {processor.debian}")
    unpack(download(Apt(processor, work / "apt"), chooser), root)
    as_scripts_would(root)
    slim(root)
    stamp.write_text(state)
    return root


def download(apt: Apt, chooser: Path) -> list[Path]:
    """Download the packages that the script `chooser` selects."""
    apt.update()
    chosen = subprocess.run([chooser, PACKAGES, *apt.options], stdout=subprocess.PIPE, text=True)
    if chosen.returncode:
        sys.exit("image/build.py: no OVN can be installed")
    return apt.download(chosen.stdout.split())


def patched_northd(processor: Processor, work: Path) -> Path | None:
    """Return a root directory with the patched ovn-northd, if the image has one. The variants share it."""
    return northd.patched_root(processor, work.with_name(f"{processor.debian}-northd"), work / "apt/cache/archives")


def ovn_version(work: Path) -> str:
    """Return the Debian version of the OVN that `download` took."""
    return package_version(work, "ovn-central")


def tested_series() -> str:
    """Return the series of OVN with which the tests run, such as 26.03."""
    return str(re.findall(r"^tested_series=(.+)$", CHOOSE_PACKAGES.read_text(), re.MULTILINE)[0])


def package_version(work: Path, package: str) -> str:
    """Return the Debian version of a package that `download` took."""
    (archive,) = (work / "apt" / "cache" / "archives").glob(f"{package}_*.deb")
    return archive.name.split("_")[1]


def switch_build(work: Path) -> str:
    """Return the chart's `switchBuild`: this release, Open vSwitch's version, and a digest of the code that runs it."""
    code = b"".join((SOURCE / "ovnbridge" / "ovn" / name).read_bytes() for name in SWITCH_MODULES)
    return f"{version()}/{package_version(work, 'openvswitch-switch')}/{hashlib.sha256(code).hexdigest()[:12]}"


def as_scripts_would(root: Path) -> None:
    """Create the files that the packages' maintainer scripts would have created."""
    users = "root:x:0:0:root:/root:/bin/bash\nnobody:x:65534:65534:nobody:/nonexistent:/usr/sbin/nologin\n"
    (root / "etc/passwd").write_text(users + "frr:x:100:100:FRR:/nonexistent:/usr/sbin/nologin\n")
    (root / "etc/group").write_text("root:x:0:\nnogroup:x:65534:\nfrr:x:100:\nfrrvty:x:101:frr\n")
    (root / "etc/nsswitch.conf").write_text("passwd: files\ngroup: files\nhosts: files dns\n")
    for name, target in {"run": "/run", "lock": "/run/lock"}.items():
        shutil.rmtree(root / "var" / name)
        link(root / "var" / name, target)
    (root / "tmp").mkdir(exist_ok=True)
    (root / "tmp").chmod(0o1777)
    for tool in ("iptables", "ip6tables"):
        for end in ("", "-save", "-restore"):
            link(root / "usr/sbin" / f"{tool}{end}", "xtables-nft-multi")
    link(root / "usr/bin/awk", "mawk")
    link(root / "usr/sbin/ovs-vswitchd", "../lib/openvswitch-switch/ovs-vswitchd")
    certificates = sorted((root / "usr/share/ca-certificates/mozilla").glob("*.crt"))
    bundle = root / "etc/ssl/certs/ca-certificates.crt"
    bundle.parent.mkdir(parents=True, exist_ok=True)
    bundle.write_bytes(b"".join(path.read_bytes() for path in certificates))


def link(path: Path, target: str) -> None:
    """Create a symbolic link, replacing any existing file."""
    path.unlink(missing_ok=True)
    path.symlink_to(target)


def slim(root: Path) -> None:
    """Remove documentation, locales and other files that a container does not need. The licences stay."""
    for path in list((root / "usr/share/doc").glob("*/*")):
        if path.name == "copyright":
            continue
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        else:
            path.unlink(missing_ok=True)  # Several packages share one folder through links.
    for folder in ("man", "locale", "info", "i18n", "lintian", "bug", "perl", "perl5", "bash-completion"):
        shutil.rmtree(root / "usr/share" / folder, ignore_errors=True)
    for path in (*(root / "usr/lib").glob("*-linux-gnu/gconv"), *(root / "usr/lib").glob("*-linux-gnu/perl*")):
        shutil.rmtree(path)


def standard_plugins(processor: Processor, target: Path) -> None:
    """Build the CNI plug-ins as static programs: they run on the host, whose C library may be old or absent."""
    if shutil.which("go") is None:
        sys.exit("image/build.py: the CNI plug-ins need Go 1.21 or newer; install it, or use Dockerfile")
    progress("building the standard CNI plug-ins")
    target.mkdir(parents=True)
    packages = [f"github.com/containernetworking/plugins/plugins/{name}" for name in PLUGINS]
    command = ["go", "build", "-mod=readonly", "-trimpath", "-buildvcs=false", "-ldflags=-s -w", f"-o={target}/"]
    platform = {"CGO_ENABLED": "0", "GOOS": "linux", "GOARCH": processor.debian, "GOWORK": "off"}
    subprocess.run([*command, *packages], check=True, cwd=PLUGINS_MODULE, env={**os.environ, **platform})


def python_packages(processor: Processor, work: Path, site: Path) -> None:
    """Install the locked Python packages for the image's interpreter."""
    progress("installing Python packages")
    # Build wheels of the pure Python source packages first, as pip installs only wheels for another interpreter.
    wheels = work / "wheels"
    shutil.rmtree(wheels, ignore_errors=True)
    lock = (SOURCE / "requirements.lock").read_text()
    sources = re.compile(r"^(?:ovs|quantile-python)==(?:.*\\\n)*.*\n", re.MULTILINE)
    (work / "sources.lock").write_text("".join(sources.findall(lock)))
    (work / "wheels.lock").write_text(sources.sub("", lock))
    subprocess.run(
        [*PIP, "wheel", "--no-deps", "--require-hashes", "-w", wheels, "-r", work / "sources.lock"],
        check=True,
        env={**os.environ, "CC": "false"},  # python-ovs then skips its optional C extension
    )
    command = install(processor, site)
    subprocess.run([*command, "--require-hashes", "-r", work / "wheels.lock"], check=True)
    subprocess.run([*command, *wheels.glob("*.whl")], check=True)
    shutil.rmtree(site / "bin", ignore_errors=True)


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


def compile_python(interpreter: Path, root: Path, *folders: str) -> None:
    """Compile modules to bytecode with the image's Python version, run from a root for the host's architecture."""
    progress("compiling Python modules")
    (loader,) = (interpreter / "usr/lib64").glob("ld-linux-*") or (interpreter / "usr/lib").glob("ld-linux-*")
    (libraries,) = (interpreter / "usr/lib").glob("*-linux-gnu")
    python: list[str | Path] = [loader, "--library-path", libraries, interpreter / "usr/bin" / f"python{PYTHON}", "-I"]
    options: list[str | Path] = [
        "-q",
        "-s",
        root,
        "-p",
        "/",
        "--invalidation-mode",
        "unchecked-hash",
        "-x",
        NOT_COMPILED,
    ]
    places = [root / folder for folder in folders]
    done = subprocess.run([*python, "-m", "compileall", *options, *places], stdout=subprocess.DEVNULL)
    if done.returncode > 1:  # 1: some test files of packages are not valid Python
        sys.exit(f"image/build.py: compileall failed with status {done.returncode}")


def progress(text: str) -> None:
    """Print a progress message."""
    print(f"== {text}", file=sys.stderr, flush=True)


if __name__ == "__main__":
    main()
