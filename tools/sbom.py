"""Lists the software in an image as a CycloneDX bill of materials.

The list comes from the inputs of the build. A scanner matches a Debian package to advisories only if it knows the
distribution and the source package. Trivy reads them from a component and from properties, and Grype from the URL.
"""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterable, Iterator
from importlib.metadata import distributions
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlencode

from python_packages import SITE

from build import SOURCE, built_packages

Component = dict[str, Any]


def describe_image(work: Path, name: str, version: str) -> dict[str, object]:
    """Return the bill of materials of the image that `image/build.py` built in the directory `work`."""
    release = (work / "needed/etc/debian_version").read_text().strip()
    system = {"bom-ref": "debian", "type": "operating-system", "name": "debian", "version": release}
    components = [
        *debian_packages(built_packages(work), release),
        *python_packages(work / "needed" / SITE),
        *python_packages(work / "own" / SITE),
        *go_modules((work / "needed/usr/lib/cni").iterdir()),
        *console_packages(SOURCE / "web/package-lock.json"),
    ]
    by_url = {component["purl"]: component for component in components}
    urls = sorted(by_url)
    of_debian = [url for url in urls if url.startswith("pkg:deb/")]
    return {
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "metadata": {"component": {"bom-ref": "image", "type": "container", "name": name, "version": version}},
        "components": [system, *(by_url[url] for url in urls)],
        "dependencies": [
            {"ref": "image", "dependsOn": ["debian", *(url for url in urls if url not in of_debian)]},
            {"ref": "debian", "dependsOn": of_debian},
        ],
    }


def debian_packages(archives: Iterable[Path], release: str) -> Iterator[Component]:
    """Yield a component for each .deb file of a release of Debian, such as 13.1."""
    fields = "${Package} ${Version} ${Architecture} ${source:Package} ${source:Version}"
    for archive in archives:
        output = _output("dpkg-deb", "--show", f"--showformat={fields}", archive)
        name, version, architecture, source, source_version = output.split()
        upstream = source if source_version == version else f"{source}@{source_version}"
        component = _component(
            "deb/debian", name, version, arch=architecture, distro=f"debian-{release}", upstream=upstream
        )
        properties = [
            {"name": "aquasecurity:trivy:SrcName", "value": source},
            {"name": "aquasecurity:trivy:SrcVersion", "value": source_version},
        ]
        yield component | {"properties": properties}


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
    return {"bom-ref": url, "type": "library", "name": name, "version": version, "purl": url}


def _output(*command: str | Path) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout
