"""Lists the software in an image as a CycloneDX bill of materials.

`image/build.py` unpacks Debian's packages without dpkg, so a scanner finds no package database in the image. This list
comes from the inputs of the build instead.
"""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterable, Iterator
from importlib.metadata import distributions
from pathlib import Path
from urllib.parse import quote, urlencode

from build import SITE, SOURCE

Component = dict[str, str]


def describe_image(work: Path, name: str, version: str) -> dict[str, object]:
    """Return the bill of materials of the image that `image/build.py` built in the directory `work`."""
    components = [
        *debian_packages((work / "apt/cache/archives").glob("*.deb")),
        *python_packages(work / "needed" / SITE),
        *python_packages(work / "own" / SITE),
        *go_modules((work / "needed/usr/lib/cni").iterdir()),
        *console_packages(SOURCE / "web/package-lock.json"),
    ]
    by_url = {component["purl"]: component for component in components}
    return {
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "metadata": {"component": {"type": "container", "name": name, "version": version}},
        "components": [by_url[url] for url in sorted(by_url)],
    }


def debian_packages(archives: Iterable[Path]) -> Iterator[Component]:
    """Yield a component for each .deb file. Scanners look up advisories by the source package, `upstream`."""
    fields = "${Package} ${Version} ${Architecture} ${source:Package}"
    for archive in archives:
        output = _output("dpkg-deb", "--show", f"--showformat={fields}", archive)
        name, version, architecture, source = output.split()
        yield _component("deb/debian", name, version, arch=architecture, upstream=source)


def python_packages(site: Path) -> Iterator[Component]:
    """Yield a component for each distribution that pip installed in a directory."""
    for distribution in distributions(path=[str(site)]):
        installer = distribution.read_text("INSTALLER") or ""
        if installer.strip() == "pip":  # the others belong to Debian's packages
            name = distribution.name.lower().replace("_", "-")
            yield _component("pypi", name, distribution.version)


def go_modules(programs: Iterable[Path]) -> Iterator[Component]:
    """Yield a component for Go's standard library, and for each module that is linked into the programs."""
    for program in programs:
        heading, *lines = _output("go", "version", "-m", program).splitlines()
        go_version = heading.partition(": go")[2].split()[0]
        yield _component("golang", "stdlib", go_version)
        for line in lines:
            kind, *fields = line.split()
            if kind in ("mod", "dep"):
                yield _component("golang", fields[0], fields[1])


def console_packages(lock: Path) -> Iterator[Component]:
    """Yield a component for each npm package that the console's page depends on when it runs."""
    for path, package in json.loads(lock.read_text())["packages"].items():
        name = path.rpartition("node_modules/")[2]
        if name and not package.get("dev"):
            yield _component("npm", name, package["version"])


def _component(kind: str, name: str, version: str, **qualifiers: str) -> Component:
    url = f"pkg:{kind}/{quote(name)}@{quote(version, safe=':')}"
    if qualifiers:
        url += f"?{urlencode(qualifiers)}"
    return {"type": "library", "name": name, "version": version, "purl": url}


def _output(*command: str | Path) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout
