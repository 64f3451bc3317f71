"""Builds all that a release publishes into build/release (`make release`). `tools/publish-release` uploads it.

The environment variables in `VARIABLES` name the version, the registry and the repository.
CONTRIBUTING.md lists the results.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final, NamedTuple

import cache
import northd
import sbom
import yaml
from debian_archive import PROCESSORS, Processor
from debian_lock import OVN_SOURCES, File
from downloads import download, location
from fetch import describe, locked_files, ovn_suite
from groups import IMAGES as IMAGE_GROUPS
from oci import DOCKER_MANIFEST
from python_packages import PIP

import build

SOURCE: Final = build.SOURCE
IMAGES: Final = SOURCE / "build" / "image"
OUTPUT: Final = SOURCE / "build" / "release"
HELM: Final = SOURCE / "tools" / "helm"
IMAGE_INDEX: Final = "application/vnd.oci.image.index.v1+json"
MANIFESTS: Final = {"ovnbridge.yaml": (), "ovnbridge-kubernetes-1.29.yaml": ("--kube-version=1.29.0",)}
VARIABLES: Final = {
    "RELEASE_TAG": "Set it to the version tag, such as v1.2.3.",
    "REGISTRY": "Set it to the host of your OCI registry. On GitHub, create a repository variable of that name.",
    "GITHUB_REPOSITORY": "Set it to OWNER/NAME.",
    "GITHUB_SERVER_URL": "Set it to the URL of the site that has the repository.",
}


class ReleaseError(Exception):
    """The release cannot be built. The message says what to change."""


class Release(NamedTuple):
    """A version, and where it is published."""

    version: str
    namespace: str
    """REGISTRY/OWNER, in lower case as registries require."""
    homepage: str


def read_release(environment: Mapping[str, str]) -> Release:
    """Return the release that the environment describes. Raises ReleaseError."""
    for name, advice in VARIABLES.items():
        if not environment.get(name):
            raise ReleaseError(f"{name} is not set. {advice}")
    registry = environment["REGISTRY"]
    if not re.fullmatch(r"[A-Za-z0-9.-]+(:\d+)?", registry):
        raise ReleaseError(f"REGISTRY is {registry}. Set it to a host, without a scheme or a path.")
    tag = environment["RELEASE_TAG"]
    chart = yaml.safe_load((SOURCE / "charts/ovnbridge/Chart.yaml").read_text())
    versions = {
        "ovnbridge.__version__": build.version(),
        "the chart's version": chart["version"],
        "the chart's appVersion": chart["appVersion"],
    }
    for place, version in versions.items():
        if tag != f"v{version}":
            raise ReleaseError(f"The tag is {tag}, but {place} is {version}. Tag a commit that has the tag's version.")
    repository = environment["GITHUB_REPOSITORY"]
    owner = repository.partition("/")[0]
    return Release(build.version(), f"{registry}/{owner}".lower(), f"{environment['GITHUB_SERVER_URL']}/{repository}")


def build_image(release: Release, variant: str, layout: Path, files: Path) -> dict[str, object]:
    """Build one variant for each architecture into an OCI layout. Returns the descriptor of its index."""
    suffix = f"-{variant}" if variant else ""
    options = ["--variant", variant] if variant else []
    tag = release.version + suffix
    archives = []
    for architecture in PROCESSORS:
        subprocess.run([sys.executable, SOURCE / "image/build.py", "--arch", architecture, *options], check=True)
        archives.append(IMAGES / f"ovnbridge-{architecture}{suffix}.tar")
        materials = sbom.describe_image(IMAGES / f"{architecture}{suffix}", f"{release.namespace}/ovnbridge", tag)
        (files / f"ovnbridge-{tag}-{architecture}.cdx.json").write_text(json.dumps(materials, indent=2) + "\n")
    return merge_archives(archives, layout, tag)


def merge_archives(archives: Sequence[Path], layout: Path, tag: str) -> dict[str, object]:
    """Copy the images of OCI archives into a layout, under one index. Returns the descriptor of that index."""
    manifests = []
    for archive in archives:
        subprocess.run(["tar", "-xf", archive, "-C", layout, f"--exclude={DOCKER_MANIFEST}"], check=True)
        (manifest,) = json.loads((layout / "index.json").read_text())["manifests"]
        del manifest["annotations"]  # they hold the image's local name
        manifests.append(manifest)
    index = json.dumps({"schemaVersion": 2, "mediaType": IMAGE_INDEX, "manifests": manifests}).encode()
    digest = hashlib.sha256(index).hexdigest()
    (layout / "blobs/sha256" / digest).write_bytes(index)
    return {
        "mediaType": IMAGE_INDEX,
        "digest": f"sha256:{digest}",
        "size": len(index),
        "annotations": {"org.opencontainers.image.ref.name": tag},
    }


def require_locked_files() -> list[File]:
    """Bring the images' locked files into the cache, where their builds prefer them. Raises ReleaseError."""
    if ovn_suite() == "stable" or not northd.is_patched():
        raise ReleaseError("A release has the locked OVN with its patch. Unset OVN_SUITE and PATCH_NORTHD.")
    locked: set[File] = set()
    versions = {}
    for processor in PROCESSORS.values():
        locked.update(locked_files("northd-libraries", processor))
        for group in IMAGE_GROUPS:
            files = locked_files(group, processor)
            locked.update(files)
            versions[processor.debian + group.removeprefix("image")] = build.package_version(files, "ovn-central")
    for image, version in versions.items():
        require_tested_ovn(image, version)
    require_one_ovn(versions)
    wanted = sorted({file.path: file for file in locked}.values())
    if missing := download(wanted, patient=True):
        raise ReleaseError(
            f"Cannot get the locked {describe(missing)}. Build on a host that reaches the snapshot archive, unpack an "
            f"earlier release's ovnbridge-VERSION-ovn.tar in {cache.directory()}, or run `make lock` and test again."
        )
    return wanted


def package_ovn(release: Release, locked: Sequence[File], files: Path) -> None:
    """Write the packages and sources of OVN and Open vSwitch as an archive that unpacks into the cache."""
    with tarfile.open(files / f"ovnbridge-{release.version}-ovn.tar", "w") as archive:
        for path in (location(file) for file in locked if file.source in OVN_SOURCES):
            entry = tarfile.TarInfo(path.relative_to(cache.directory()).as_posix())
            entry.size = path.stat().st_size
            with path.open("rb") as content:
                archive.addfile(entry, content)


def require_tested_ovn(image: str, version: str) -> None:
    """Raise ReleaseError unless an image's OVN is of the series with which the tests run."""
    series = build.tested_series()
    if not version.startswith(f"{series}."):
        raise ReleaseError(
            f"The image {image} has OVN {version}, but the tests use {series}. Restore image/debian.lock, or "
            "run `make test-full` with the new series and then set tested_series in image/choose-packages."
        )


def require_one_ovn(versions: Mapping[str, str]) -> None:
    """Raise ReleaseError unless all images have one release of OVN, because one cluster can run them all."""
    upstream_versions = {version.partition("-")[0] for version in versions.values()}
    if len(upstream_versions) > 1:
        listed = ", ".join(f"{image} has {version}" for image, version in versions.items())
        raise ReleaseError(f"The images differ in their OVN: {listed}. Run `make lock` when Debian has built them all.")


def common_switch_build() -> str:
    """Return the chart's `switchBuild` if all architectures agree. Without it, an upgrade restarts Open vSwitch."""
    switch_builds = {build.switch_build(locked_files("image", processor)) for processor in PROCESSORS.values()}
    if len(switch_builds) > 1:
        return ""
    return switch_builds.pop()


def package_chart(release: Release, switch_build: str, files: Path) -> None:
    """Write the chart with the published image as its default, and the manifests that it renders."""
    with tempfile.TemporaryDirectory() as work:
        chart = shutil.copytree(SOURCE / "charts/ovnbridge", Path(work, "ovnbridge"))
        values = (chart / "values.yaml").read_text()
        values = _set_value(values, "address", release.namespace)
        values = _set_value(values, "switchBuild", switch_build)
        for name in ("values.yaml", "files/defaults.yaml"):  # the second is a link in the source tree
            (chart / name).write_text(values)
        subprocess.run([HELM, "package", chart, "--destination", files], check=True)
    render = ["template", "ovnbridge", str(files / f"ovnbridge-{release.version}.tgz"), "--namespace", "kube-system"]
    for name, options in MANIFESTS.items():
        with (files / name).open("w") as manifest:
            subprocess.run([HELM, *render, *options], check=True, stdout=manifest)


def _set_value(values: str, key: str, value: str) -> str:
    """Replace one line of values.yaml. The other lines keep their comments, which `helm show values` prints."""
    changed, count = re.subn(rf"^( +{key}):.*$", rf'\1: "{value}"', values, flags=re.MULTILINE)
    if count != 1:
        raise ReleaseError(f"The chart's values.yaml has the key {key} {count} times. Adapt {Path(__file__).name}.")
    return changed


def build_wheel(processor: Processor, files: Path) -> None:
    """Build the wheel for one architecture. Unlike that of the image, it has the lab, the examples and the chart."""
    with tempfile.TemporaryDirectory() as work:
        source = build.copy_of_source(Path(work, "source"))
        for name in ("lab/ovnbridge_lab", "examples", "charts"):
            shutil.copytree(SOURCE / name, source / name)
        platform = {"CC": processor.compiler, "_PYTHON_HOST_PLATFORM": f"linux-{processor.machine}"}
        command = [*PIP, "wheel", "--no-deps", "--no-build-isolation", "-w", str(files), str(source)]
        subprocess.run(command, check=True, env={**os.environ, **platform})


def package_plugin(release: Release, files: Path) -> None:
    """Write the archive of `kubectl ko`, and the krew manifest that points to its place in the release."""
    archive = files / "kubectl-ko.tar.gz"
    with tarfile.open(archive, "w:gz") as content:
        content.add(SOURCE / "kubectl-ko/kubectl-ko", "kubectl-ko")
        content.add(SOURCE / "LICENSE", "LICENSE")
    manifest = yaml.safe_load((SOURCE / "kubectl-ko/krew.yaml").read_text())
    manifest["spec"]["version"] = f"v{release.version}"
    manifest["spec"]["homepage"] = release.homepage
    (platform,) = manifest["spec"]["platforms"]
    platform["uri"] = f"{release.homepage}/releases/download/v{release.version}/{archive.name}"
    platform["sha256"] = _sha256(archive)
    (files / "ko.yaml").write_text(yaml.safe_dump(manifest, sort_keys=False))


def write_checksums(files: Path) -> None:
    """Write SHA256SUMS in the format of sha256sum."""
    lines = [f"{_sha256(file)}  {file.name}\n" for file in sorted(files.iterdir())]
    (files / "SHA256SUMS").write_text("".join(lines))


def _sha256(file: Path) -> str:
    return hashlib.sha256(file.read_bytes()).hexdigest()


def build_release(release: Release) -> None:
    """Replace build/release. Raises ReleaseError."""
    locked = require_locked_files()
    for processor in PROCESSORS.values():
        build.require_compilers(processor)
    shutil.rmtree(OUTPUT, ignore_errors=True)
    layout = OUTPUT / "images"
    files = OUTPUT / "files"
    layout.mkdir(parents=True)
    files.mkdir()
    indexes = [build_image(release, variant, layout, files) for variant in ("", "dpdk")]
    (layout / "index.json").write_text(json.dumps({"schemaVersion": 2, "manifests": indexes}))
    package_ovn(release, locked, files)
    package_chart(release, common_switch_build(), files)
    for processor in PROCESSORS.values():
        build_wheel(processor, files)
    package_plugin(release, files)
    write_checksums(files)
    (OUTPUT / "target").write_text(f"{release.namespace} {release.version}\n")


def main() -> None:
    """Build the release that the environment describes."""
    try:
        build_release(read_release(os.environ))
    except ReleaseError as error:
        sys.exit(f"make release: {error}")


if __name__ == "__main__":
    main()
