"""A small Debian archive with its snapshots on a loopback server, and a copy of the build that knows only these."""

from __future__ import annotations

import functools
import hashlib
import os
import shutil
import subprocess
import sys
import tarfile
import tempfile
import threading
from contextlib import contextmanager
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).parents[2]
ARCHITECTURES = ("amd64", "arm64")
DATES = {"trixie": "Sat, 10 Jan 2026", "trixie-security": "Tue, 10 Feb 2026", "sid": "Tue, 10 Mar 2026"}
SUITES = {"trixie": "stable", "trixie-security": "stable-security", "sid": "unstable"}
UNSIGNED = 'Acquire::AllowInsecureRepositories "true";\nAPT::Get::AllowUnauthenticated "true";\n'


class Package(NamedTuple):
    name: str
    version: str = "1-1"
    source: str = ""
    depends: str = ""


def suites(ovn="26.03.1-1", openssl="3.5.1-1~deb13u1"):
    plain = "kubectl debian-archive-keyring libc6-dev libcap-ng-dev libssl-dev libunbound-dev"
    dpdk = "dpdk dpdk-dev openvswitch-switch-dpdk librte-meta-bus librte-meta-net librte-meta-mempool"
    return {
        "trixie": [
            *map(Package, plain.split()),
            Package("python3", "1:3.13.5-1"),
            Package("ovn-central", "25.03.0-1", "ovn", "libssl3"),
            Package("openvswitch-switch", "3.5.0-1", "openvswitch"),
        ],
        "trixie-security": [
            Package("libssl3", openssl, "openssl"),
            Package("openssl", openssl, "openssl", f"libssl3 (= {openssl})"),
        ],
        "sid": [
            *map(Package, dpdk.split()),
            Package("ovn-central", ovn, "ovn", "libssl3"),
            Package("openvswitch-switch", "4.0.0-2+b1", "openvswitch"),
            Package("linux-source", "7.2.1-1", "linux", "linux-source-7.2"),
            Package("linux-source-7.2", "7.2.1-1", "linux"),
        ],
    }


def sha256(path):
    return hashlib.sha256(path.read_bytes()).hexdigest()


def _checksum(path, name=None):
    return f" {sha256(path)} {path.stat().st_size} {name or path.name}\n"


@functools.cache
def _deb(control):
    with tempfile.TemporaryDirectory() as work:
        directory = Path(work, "package/DEBIAN")
        directory.mkdir(parents=True)
        directory.chmod(0o755)
        (directory / "control").write_text(control)
        subprocess.run(["dpkg-deb", "-Znone", "--build", directory.parent], check=True, capture_output=True)
        return Path(work, "package.deb").read_bytes()


def _write_binary(archive, folder, package):
    control = f"Package: {package.name}\nVersion: {package.version}\nArchitecture: all\nMaintainer: A\nDescription: a\n"
    if package.depends:
        control += f"Depends: {package.depends}\n"
    file = archive / folder / f"{package.name}_{package.version.rpartition(':')[2]}_all.deb"
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(_deb(control))
    return f"{control}Filename: {folder}/{file.name}\nSize: {file.stat().st_size}\nSHA256: {sha256(file)}\n\n"


def _write_source(archive, folder, package):
    """Write a source whose only file is the one that northd.patch changes, without the lines that it expects."""
    version = package.version.removesuffix("+b1")
    tarball = archive / folder / f"{package.source}_{version}.tar.gz"
    with tarfile.open(tarball.with_suffix(""), "w") as content:
        content.addfile(tarfile.TarInfo("source/lib/ovn-util.h"))
    subprocess.run(["gzip", "--no-name", tarball.with_suffix("")], check=True)
    fields = f"Format: 1.0\nBinary: {package.name}\nVersion: {version}\nChecksums-Sha256:\n{_checksum(tarball)}"
    files = f"Files:\n {hashlib.md5(tarball.read_bytes()).hexdigest()} {tarball.stat().st_size} {tarball.name}\n"
    description = tarball.with_name(f"{package.source}_{version}.dsc")
    description.write_text(f"Source: {package.source}\n{fields}{files}")
    return f"Package: {package.source}\nDirectory: {folder}\n{fields}{_checksum(description)}\n"


def _write_suite(mirror, suite, packages):
    is_security = suite.endswith("-security")
    archive = mirror / ("debian-security" if is_security else "debian")
    pool = "pool/updates/main" if is_security else "pool/main"
    binaries = sources = ""
    for package in packages:
        source = package.source or package.name
        folder = f"{pool}/{source[0]}/{source}"
        binaries += _write_binary(archive, folder, package)
        if source in ("ovn", "openvswitch"):
            sources += _write_source(archive, folder, package)
    indexes = {f"main/binary-{name}/Packages": binaries for name in ARCHITECTURES} | {"main/source/Sources": sources}
    release = f"Suite: {SUITES[suite]}\nCodename: {suite}\nDate: {DATES[suite]} 08:00:00 UTC\nSHA256:\n"
    for name, text in indexes.items():
        index = archive / "dists" / suite / name
        index.parent.mkdir(parents=True)
        index.write_text(text)
        release += _checksum(index, name)
    (archive / "dists" / suite / "Release").write_text(release)


class LocalDebian:
    def __init__(self, directory, address, requests):
        self.mirror = directory / "served/mirror"
        self.snapshots = directory / "served/snapshots"
        self.cache = directory / "cache"
        self.image = directory / "image"
        self.lock = self.image / "debian.lock"
        self.apt_settings = directory / "apt/apt.conf"
        self.requests = requests
        shutil.copytree(ROOT / "image", self.image, ignore=shutil.ignore_patterns("files", "debian.lock"))
        (self.image / "packages").write_text("python3 openssl openvswitch-switch ovn-central\n")
        (directory / "apt/apt.conf.d").mkdir(parents=True)
        self.apt_settings.write_text(f'Dir::Etc "{directory}/apt";\n{UNSIGNED}')
        self._environment = {
            "APT_CONFIG": str(self.apt_settings),
            "DEBIAN_MIRROR": f"{address}/mirror",
            "DEBIAN_SNAPSHOT": f"{address}/snapshots",
            "OVNBRIDGE_CACHE": str(self.cache),
            "PATH": os.environ["PATH"],
            "PYTHONPATH": f"{self.image}:{ROOT / 'tools'}",
        }
        self.publish()
        (keys,) = self.mirror.rglob("debian-archive-keyring_*")
        line = f"debian-archive-keyring 1-1 20260101T000000Z {keys.relative_to(self.mirror)} {sha256(keys)}"
        self.lock.write_text("".join(f"[keyring {name}]\n{line}\n" for name in ARCHITECTURES))

    def publish(self, **versions):
        """Replace the mirror's content, as Debian does."""
        shutil.rmtree(self.mirror, ignore_errors=True)
        for suite, packages in suites(**versions).items():
            _write_suite(self.mirror, suite, packages)

    def take_snapshot(self, archive, time):
        shutil.copytree(self.mirror / archive, self.snapshots / archive / time)

    def python(self, *arguments, status=0, **settings):
        """Run Python in the copy of the build, and check its exit status."""
        command = [sys.executable, *arguments]
        done = subprocess.run(command, cwd=self.image, env=self._environment | settings, capture_output=True, text=True)
        assert done.returncode == status, done.stderr
        assert "Traceback" not in done.stderr
        return done

    def fetch(self, *arguments, **settings):
        """Return the names of the files that fetch.py provides, and its messages."""
        done = self.python("fetch.py", *arguments, **settings)
        paths = [Path(line) for line in done.stdout.splitlines()]
        assert all(path.is_file() and path.is_relative_to(self.cache) for path in paths)
        return {path.name for path in paths}, done.stderr


@contextmanager
def local_debian(directory):
    requests = []

    class Handler(SimpleHTTPRequestHandler):
        def log_request(self, *_):
            requests.append(self.path)

        def log_message(self, *_):
            """Keep the tests' output short."""

    with ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(Handler, directory=directory / "served")) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield LocalDebian(directory, f"http://127.0.0.1:{server.server_port}", requests)
        finally:
            server.shutdown()
