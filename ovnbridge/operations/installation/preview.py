"""Runs this release's controller in memory, on a copy of a cluster's objects and databases."""

from __future__ import annotations

import argparse
import logging
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

import msgspec

from ovnbridge.controller import NB_COLUMNS, ControllerState
from ovnbridge.features import FEATURES
from ovnbridge.model.names import abridged
from ovnbridge.operations.dry_run import DryRun, dry_run
from ovnbridge.operations.installation import databases
from ovnbridge.operations.installation.cluster import Cluster, Json, name_of
from ovnbridge.operations.sources.files import Notes, feed_objects, from_files
from ovnbridge.ovn.databases import NORTHBOUND, SOUTHBOUND
from ovnbridge.ovsdb.file import FileDatabase
from ovnbridge.reactor import allocator
from ovnbridge.roles.controller_flags import FLAGS, compile_options
from ovnbridge.settings import KLOG_FLAGS, parse


class Preview(NamedTuple):
    """The reconciled state."""

    settings: argparse.Namespace
    state: ControllerState
    notes: Notes
    run: DryRun


async def read_objects(cluster: Cluster) -> dict[str, list[Json]]:
    """Return the objects that the controller reads, by kind. An older Kube-OVN lacks some kinds."""
    cluster.report("reading the objects")
    objects: dict[str, list[Json]] = {}
    for kind in FEATURES.kinds:
        selector = {"fieldSelector": kind.fields} if kind.fields else {}
        items = await cluster.items(kind.resource, "", **selector)
        for item in items:
            item["metadata"].pop("managedFields", None)
        objects.setdefault(kind.resource.kind, []).extend(items)
    return objects


async def read_databases(cluster: Cluster) -> dict[str, bytes]:
    """Return backups of NB and SB, by kind."""
    cluster.report("copying the databases")
    return {database.kind: await databases.backup(cluster, database) for database in (NORTHBOUND, SOUTHBOUND)}


async def reconciled(
    cluster: Cluster, objects: Mapping[str, list[Json]], backups: Mapping[str, bytes], flags: Sequence[str]
) -> Preview:
    """Reconcile the copies with these flags of the controller."""
    cluster.report(f"planning for {len(objects['Node']):,} nodes and {len(objects['Pod']):,} pods")
    settings, _ = parse((*FLAGS, *KLOG_FLAGS), [*flags, f"--pod-namespace={cluster.namespace}"], prog="the controller")
    with tempfile.TemporaryDirectory() as name:
        dump = Path(name, "objects.json")
        dump.write_bytes(
            msgspec.json.encode([{"kind": f"{kind}List", "items": items} for kind, items in objects.items()])
        )
        for kind, content in backups.items():
            Path(name, kind).write_bytes(content)
        state, notes = await from_files(dump, Path(name, "nb"), Path(name, "sb"))
    log = logging.getLogger(allocator.__name__)
    log.disabled = True  # `shared_addresses` says the same in a sentence.
    try:
        return Preview(settings, state, notes, await dry_run(state, compile_options(settings)))
    finally:
        log.disabled = False


async def without_databases(objects: Mapping[str, list[Json]], flags: Sequence[str]) -> ControllerState:
    """Reconcile a copy of the objects alone."""
    settings, _ = parse((*FLAGS, *KLOG_FLAGS), flags, prog="the controller")
    database = FileDatabase.empty(NB_COLUMNS)
    state = ControllerState(database, None)
    database.publish()
    known_kinds = ({"kind": f"{kind.resource.kind}List"} for kind in FEATURES.kinds)
    feed_objects(state, (*known_kinds, *(manifest for items in objects.values() for manifest in items)))
    await dry_run(state, compile_options(settings))
    return state


def shared_addresses(leases: list[Json]) -> list[str]:
    """Describe the IP objects that have the same address."""
    holders: dict[tuple[str, str], list[str]] = {}
    for lease in leases:
        holders.setdefault((lease["spec"].get("subnet"), lease["spec"].get("ipAddress")), []).append(name_of(lease))
    return [
        f"IP {abridged(names)} have the address {host}. The controller will delete one whose pod is gone."
        for (_, host), names in holders.items()
        if host and len(names) > 1
    ]
