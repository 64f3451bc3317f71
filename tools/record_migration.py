"""Records migrations from Kube-OVN for `record_format.py`, with the release's own `migrate` and its simulated cluster.

A folder of the sample has all that a later `migrate` meets:

    migration/        the command's directory
    cluster.json      each object of the API server, with its UID
    databases/        NB, SB and each node's Open vSwitch
    before.json       the objects of Kube-OVN before `start`, which a rollback must restore
"""

from __future__ import annotations

import importlib
import json
import shutil
import subprocess
import sys
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

MIGRATIONS = {"first-node": ("", ("--stop-after=node1",)), "finished": ("kube-ovn", ())}
"""By folder: Kube-OVN's Helm release, if it has one, and the options of `start`."""
HELM = '#!/bin/sh\nexec "$(dirname "$0")/conda-program" helm kubernetes-helm 3.16.4 "$@"\n'
"""A newer Helm stores its release as protobuf, which the embedded API server does not read."""


async def every_object(connection: Any) -> AsyncIterator[dict[str, Any]]:
    """Yield the objects of each kind that the API server lists."""

    async def get(path: str) -> Any:
        return json.loads(await connection.request("GET", path))

    groups = [group["preferredVersion"]["groupVersion"] for group in (await get("/apis"))["groups"]]
    for version in ("v1", *groups):
        prefix = "/api/v1" if version == "v1" else f"/apis/{version}"
        for resource in (await get(prefix))["resources"]:
            if "list" in resource["verbs"]:
                for one in (await get(f"{prefix}/{resource['name']}"))["items"]:
                    yield {"apiVersion": version, "kind": resource["kind"], **one}


async def save(simulation: Any, folder: Path) -> None:
    """Save the command's directory and the cluster."""
    shutil.copytree(simulation.files, folder / "migration")
    objects = json.dumps([one async for one in every_object(simulation.api)])
    # An annotation has the directory's path on this host.
    (folder / "cluster.json").write_text(objects.replace(str(simulation.files), "/migration"))
    (folder / "databases").mkdir()
    for name, server in simulation.servers.items():
        backup = subprocess.run(["ovsdb-client", "backup", server.remote], check=True, stdout=subprocess.PIPE).stdout
        (folder / "databases" / name).write_bytes(backup)


async def migrations(root: Path, target: Path) -> None:
    """Run each migration with the release in `root`, and save it below `target`."""
    (root / "tools" / "helm").write_text(HELM)
    sys.path.insert(0, str(root / "tests" / "migration"))
    simulated = importlib.import_module("simulation")
    for name, (release, options) in MIGRATIONS.items():
        (root / name).mkdir()
        with pytest.MonkeyPatch.context() as monkeypatch:
            async with simulated.Simulation(root / name, monkeypatch) as simulation:
                await simulation.install(simulated.kube_ovn.described_objects(), release=release)
                before = await simulation.installed()
                await simulation.succeeds("start", *options)
                await save(simulation, target / name)
        (target / name / "before.json").write_text(json.dumps(list(before.items())))
