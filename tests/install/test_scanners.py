"""Trivy finds the distribution and each package, in the image and in its bill of materials. It needs no database."""

from __future__ import annotations

import importlib
import json
import re
import subprocess

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from ovnbridge import __version__
from tests.support.chart import ROOT

pytestmark = pytest.mark.slow
WORK = ROOT / "build/image/amd64"
ARCHIVE = ROOT / "build/image/ovnbridge-amd64.tar"
OFFLINE = ("--quiet", "--offline-scan", "--skip-version-check", "--disable-telemetry", "--cache-backend=memory")


def image(*_):
    assert ARCHIVE.exists(), "run `make image`"
    return "image", f"--input={ARCHIVE}"


def bill_of_materials(tmp_path, monkeypatch):
    for folder in ("image", "tools"):
        monkeypatch.syspath_prepend(ROOT / folder)
    materials = importlib.import_module("sbom").describe_image(WORK, "ovnbridge", __version__)
    (tmp_path / "image.cdx.json").write_text(json.dumps(materials))
    return "sbom", tmp_path / "image.cdx.json"


def downloaded_packages(monkeypatch):
    """Return the name and the version of each binary package, and of its source."""
    fields = "--showformat=${Package} ${Version} ${source:Package} ${source:Version}"
    monkeypatch.syspath_prepend(ROOT / "image")
    archives = importlib.import_module("build").built_packages(WORK)
    return {tuple(subprocess.check_output(["dpkg-deb", "-W", fields, path], text=True).split()) for path in archives}


def locked_packages():
    lines = re.findall(r"^\w[^\\\n]+", (ROOT / "requirements.lock").read_text(), re.MULTILINE)
    requirements = [entry for entry in map(Requirement, lines) if not entry.marker or entry.marker.evaluate()]
    return {(canonicalize_name(entry.name), str(entry.specifier).removeprefix("==")) for entry in requirements}


def debian_version(package, prefix=""):
    epoch, version, revision = (package.get(prefix + part) for part in ("Epoch", "Version", "Release"))
    return (f"{epoch}:" if epoch else "") + version + (f"-{revision}" if revision else "")


@pytest.mark.parametrize("target", [image, bill_of_materials])
def test_trivy_finds_everything(target, tmp_path, monkeypatch):
    # Of the scanners, only that for licences lists the packages without the database of advisories.
    options = ("--scanners=license", "--list-all-pkgs", "--format=json", *OFFLINE)
    report = json.loads(subprocess.check_output([ROOT / "tools/trivy", *target(tmp_path, monkeypatch), *options]))

    def packages(kind):
        return [entry for result in report["Results"] if result.get("Type") == kind for entry in result["Packages"]]

    release = (WORK / "debian/etc/debian_version").read_text().strip()
    assert (report["Metadata"]["OS"]["Family"], report["Metadata"]["OS"]["Name"]) == ("debian", release)
    of_debian = {
        (it["Name"], debian_version(it), it["SrcName"], debian_version(it, "Src")) for it in packages("debian")
    }
    assert of_debian == downloaded_packages(monkeypatch)
    assert {"openssl", "glibc", "frr", "ovn"} <= {source for _, _, source, _ in of_debian}
    of_python = {(canonicalize_name(entry["Name"]), entry["Version"]) for entry in packages("python-pkg")}
    assert of_python >= locked_packages() | {("ovnbridge", __version__)}
