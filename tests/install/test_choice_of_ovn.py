"""Without its locked OVN, the image gets a working one whatever Debian has. Real apt reads a local archive."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest
from install_harness import IMAGE as ARCHIVE

ROOT = Path(__file__).parents[2]
IMAGE = ROOT / "image"
STABLE = {
    "libc6": ("2.41-12", ""),
    "python3": ("3.13.5-1", ""),
    "ovn-common": ("25.03.0-1", "libc6 (>= 2.38)"),
    "ovn-central": ("25.03.0-1", "ovn-common (= 25.03.0-1)"),
    "openvswitch-switch": ("3.5.0-1", "python3"),
}


def unstable(ovn, needs="libc6 (>= 2.38)"):
    return {
        "libc6": ("2.43-1", ""),
        "python3": ("3.14.1-1", ""),
        "ovn-common": (ovn, needs),
        "ovn-central": (ovn, f"ovn-common (= {ovn})"),
        "openvswitch-switch": ("4.0.0-2", "python3"),
    }


def write_suite(directory, suite, packages):
    directory.mkdir()
    stanzas = (
        f"Package: {name}\nVersion: {version}\nArchitecture: all\nFilename: {name}.deb\nSize: 1\n"
        + (f"Depends: {depends}\n" if depends else "")
        for name, (version, depends) in packages.items()
    )
    (directory / "Packages").write_text("\n".join(stanzas))
    checksum = subprocess.run(["sha256sum", directory / "Packages"], capture_output=True, text=True).stdout.split()[0]
    size = (directory / "Packages").stat().st_size
    (directory / "Release").write_text(f"Suite: {suite}\nSHA256:\n {checksum} {size} Packages\n")
    return f"deb [trusted=yes] file:{directory} ./\n"


def choose(directory, packages_of_unstable, **environment):
    """Return what the script reports, and the version of each package that apt installs for its arguments."""
    sources = write_suite(directory / "stable", "stable", STABLE)
    sources += write_suite(directory / "unstable", "unstable", packages_of_unstable)
    (directory / "sources").write_text(sources)
    (directory / "status").touch()
    (directory / "list").write_text("# a comment\npython3\nopenvswitch-switch ovn-central\n")
    for folder in ("lists/partial", "archives/partial", "parts"):
        (directory / folder).mkdir(parents=True)
    settings = {
        "APT::Sandbox::User": "root",
        "Dir::Cache": directory,
        "Dir::Etc::preferences": IMAGE / "apt-preferences",
        "Dir::Etc::preferencesparts": directory / "parts",
        "Dir::Etc::sourcelist": directory / "sources",
        "Dir::Etc::sourceparts": directory / "parts",
        "Dir::State": directory,
        "Dir::State::status": directory / "status",
    }
    options = [f"-o{name}={value}" for name, value in settings.items()]
    subprocess.run(["apt-get", *options, "update"], check=True, capture_output=True)
    environment = {**os.environ, "OVN_SUITE": "", **environment}
    command = [IMAGE / "choose-packages", directory / "list", *options]
    chosen = subprocess.run(command, capture_output=True, text=True, env=environment)
    if chosen.returncode:
        return chosen.stderr, None
    simulate = ["apt-get", *options, "--simulate", "install", *chosen.stdout.split()]
    lines = subprocess.run(simulate, check=True, capture_output=True, text=True).stdout.splitlines()
    installed = [line.split() for line in lines if line.startswith("Inst ")]
    return chosen.stderr, {words[1]: words[2].lstrip("(") for words in installed}


@pytest.mark.parametrize(
    ("packages", "ovn", "libc", "suite"),
    [
        pytest.param(unstable("26.03.1-1"), "26.03.1-1", "2.41-12", "unstable", id="the tested series"),
        pytest.param(unstable("26.09.0-1"), "26.09.0-1", "2.41-12", "unstable", id="the next series"),
        pytest.param(unstable("26.09.0-1", "libc6 (>= 2.43)"), "26.09.0-1", "2.43-1", "unstable", id="newer library"),
        pytest.param(unstable("26.09.0-1", "python3 (>= 3.14)"), "25.03.0-1", "2.41-12", "stable", id="newer Python"),
        pytest.param(unstable("26.09.0-1", "libabsent"), "25.03.0-1", "2.41-12", "stable", id="not installable"),
        pytest.param({"libc6": ("2.43-1", "")}, "25.03.0-1", "2.41-12", "stable", id="removed from unstable"),
    ],
)
def test_the_build_takes_an_installable_ovn_and_names_it(tmp_path, packages, ovn, libc, suite):
    report, installed = choose(tmp_path, packages)
    assert (installed["ovn-central"], installed["libc6"], installed["python3"]) == (ovn, libc, "3.13.5-1")
    assert f"OVN {ovn} and Open vSwitch {installed['openvswitch-switch']}, from Debian {suite}" in report
    assert ("warning" in report) == (not ovn.startswith("26.03."))


def test_a_requested_suite_has_no_fallback(tmp_path):
    report, installed = choose(tmp_path, unstable("26.09.0-1", "libabsent"), OVN_SUITE="unstable")
    assert installed is None
    assert "libabsent" in report


@pytest.mark.slow
@pytest.mark.timeout(1200)
def test_the_demo_works_with_the_ovn_of_debian_stable():
    build = [sys.executable, IMAGE / "build.py", "--programs", "--directory", ROOT / "build" / "image-stable"]
    environment = {**os.environ, "OVN_SUITE": "stable", "PATCH_NORTHD": "no"}  # the patch is not for that OVN
    built = subprocess.run(build, env=environment, check=True, stdout=subprocess.PIPE)
    programs = built.stdout.decode().strip()
    demo = [sys.executable, "-m", "ovnbridge", "lab", "run", "--nodes", "2", ROOT / "examples/first-light.yaml"]
    script = 'mount -t overlay -o ro,lowerdir=usr:/usr overlay /usr && ovn-northd --version && "$@"'
    command = ["unshare", "--mount", "sh", "-c", script, "sh", *demo]
    done = subprocess.run(command, cwd=programs, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    assert done.stdout.startswith("ovn-northd 25.03.")


@pytest.mark.slow
def test_the_image_has_the_ovn_northd_that_the_tests_run():
    with tarfile.open(ARCHIVE) as archive:
        (manifest,) = json.load(archive.extractfile("manifest.json"))
        with tarfile.open(fileobj=archive.extractfile(manifest["Layers"][0])) as dependencies:
            in_image = dependencies.extractfile("usr/bin/ovn-northd").read()
    is_same = in_image == Path("/usr/bin/ovn-northd").read_bytes()
    assert is_same, "`make image` and tools/with-image-programs give different programs"
