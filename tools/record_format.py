"""Records what a release stores, by running that release in a lab of two nodes. Needs root.

    tools/record_format.py COMMIT   write tests/compatibility/data/stored-COMMIT.tar.xz

The sample holds the Kubernetes objects, the database files of OVN and of each node's Open vSwitch, and the series
of /metrics. If the release can make them, it also holds a sysdump and the Secrets with certificates.
"""

from __future__ import annotations

import asyncio
import importlib
import json
import os
import re
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path
from typing import Any

from public_api import DATA, checkout

KINDS = ("Namespace", "Node", "Pod", "Service", "EndpointSlice", "IP", "Subnet", "Vpc")
EXTRA = """
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: second}
spec: {cidrBlock: 10.77.0.0/24, natOutgoing: true}
---
apiVersion: v1
kind: Pod
metadata:
  name: fixed
  namespace: first-light
  annotations: {ovn.kubernetes.io/logical_switch: second, ovn.kubernetes.io/ip_address: 10.77.0.7}
spec: {containers: [{name: pause, image: pause}]}
"""


async def certificates(lab: Any, target: Path) -> None:
    """Let the release make its CAs and the databases' certificate, and save the Secrets."""
    from ovnbridge.ovsdb.transport import TlsFiles
    from ovnbridge.pki.databases import DatabaseCertificates
    from ovnbridge.webhook.server import SECRET

    os.environ["ENABLE_SSL"] = "true"
    connection = await lab.connection()
    files = TlsFiles(*(str(target.parent / "tls" / name) for name in ("key", "cert", "cacert")))
    await DatabaseCertificates(connection, "kube-system", files).ensure()
    await connection.close()
    (target / "secrets.json").write_text(json.dumps(await lab.items(SECRET, "kube-system")))


async def series(lab: Any, machine: str, port: int) -> set[str]:
    """Return `name label label…` for each series of a role's /metrics."""
    fetch = f"import urllib.request as u; print(u.urlopen('http://127.0.0.1:{port}/metrics').read().decode())"
    page = (await lab.node_exec(machine, sys.executable, "-c", fetch)).stdout
    lines = [line for line in page.splitlines() if line[:1].isalpha()]
    return {" ".join((re.split("[{ ]", line)[0], *sorted(re.findall(r'[{,](\w+)="', line)))) for line in lines}


async def run(root: Path, target: Path) -> None:
    """Fill `target`. The release's own packages are on the import path."""
    second_format = (root / "lab").is_dir()
    resources = importlib.import_module("ovnbridge.model.resource")
    package = importlib.import_module("ovnbridge_lab" if second_format else "ovnbridge.lab")
    assert Path(resources.__file__ or "").is_relative_to(root)
    async with package.Lab(f"format{os.getpid()}", nodes=2) as lab:
        await lab.apply(root / "examples" / "first-light.yaml")
        await lab.apply(EXTRA)
        await lab.wait_pods("first-light")
        await asyncio.sleep(5)  # statuses are written last
        (target / "objects").mkdir()
        by_kind = {one.kind: one for one in vars(resources).values() if isinstance(one, resources.Resource)}
        for kind in KINDS:
            resource = by_kind[kind]
            head = {"apiVersion": f"{resource.group}/{resource.version}".lstrip("/"), "kind": kind}
            listed = {"apiVersion": "v1", "kind": "List", "items": [head | one for one in await lab.items(resource)]}
            (target / "objects" / f"{resource.plural}.json").write_text(json.dumps(listed))
        for file in lab.directory.glob("*/etc/*.db"):
            copy = root / f"{file.parts[-3]}-{file.name}"
            shutil.copy(file, copy)
            # Compaction drops the comments of transactions, which name programs by their path on this host.
            subprocess.run(["ovsdb-tool", "compact", copy, target / copy.name], check=True)
        found = await series(lab, "central", 10660) | await series(lab, "node1", 10665)
        (target / "metrics.txt").write_text("".join(f"{line}\n" for line in sorted(found)))
        if second_format:
            databases = [
                f"--{kind}=unix:{next(lab.directory.glob(f'central/**/*{kind}*.sock'))}" for kind in ("nb", "sb")
            ]
            sysdump = [sys.executable, "-m", "ovnbridge", "sysdump", f"--kubeconfig={lab.kubeconfig}", *databases]
            await asyncio.to_thread(subprocess.run, [*sysdump, "-o", f"{target}/sysdump.tar.gz"], check=True)
            await certificates(lab, target)


def record(commit: str) -> None:
    """Run this file with the commit's source on the import path, and pack the result."""
    with checkout(commit) as (root, environment):
        subprocess.run(["make", "--silent", "-C", root / "cni-shim", f"OUT={root}/build/cni-shim"], check=True)
        target = root / "sample"
        target.mkdir()
        command: list[str | Path] = [sys.executable, Path(__file__).resolve(), root, target]
        subprocess.run(command, cwd=root, env=environment, check=True)
        for lock in target.glob(".*~lock~"):
            lock.unlink()
        with tarfile.open(DATA / f"stored-{commit}.tar.xz", "w:xz") as archive:
            archive.add(target, ".")


if __name__ == "__main__":
    match sys.argv[1:]:
        case [commit] if not commit.startswith("-"):
            record(commit)
        case [root, target]:
            asyncio.run(run(Path(root), Path(target)))
        case _:
            sys.exit(__doc__)
