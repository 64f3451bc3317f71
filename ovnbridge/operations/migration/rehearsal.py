"""Converts copies of the databases in a pod, so that a conversion cannot fail after the controller has stopped."""

from __future__ import annotations

import contextlib
import json
from collections.abc import AsyncIterator, Iterator
from typing import Final

from ovnbridge.operations.installation import databases, older_schema, rows
from ovnbridge.operations.installation.cluster import Cluster, Json
from ovnbridge.ovsdb.log import WireTables, first_schema, read_log

IN_PROBE: Final = "/tmp/copy.db"
IN_MEMBER: Final = "/var/run/ovn/copy.db"


def rollback_changes(tables: WireTables, backup: bytes) -> Iterator[list[Json]]:
    """Yield what a rollback changes in NB before it converts it to the schema of the backup."""
    schema, before = read_log(backup)
    yield from rows.for_kube_ovn(tables, before)
    yield from older_schema.fitted(tables, schema)


class Copies:
    """Works on one file in a pod that has ovsdb-tool. The methods raise CommandFailed."""

    def __init__(self, cluster: Cluster, pod: Json, path: str) -> None:
        self._cluster = cluster
        self._pod = pod
        self._path = path
        self._schema = f"{path}.ovsschema"

    async def there_and_back(self, kind: str, backup: bytes) -> None:
        """Convert a backup to the schema of the pod's image, and then back."""
        async with self._copy_of(backup):
            await self._tool("convert", f"/usr/share/ovn/ovn-{kind}.ovsschema")
            if kind == "nb":
                await self._change_rows(backup, backup)
            await self._convert_back(backup)

    async def back(self, northbound: bytes, backup: bytes) -> None:
        """Convert the present NB as a rollback will."""
        async with self._copy_of(northbound):
            await self._change_rows(northbound, backup)
            await self._convert_back(backup)

    @contextlib.asynccontextmanager
    async def _copy_of(self, content: bytes) -> AsyncIterator[None]:
        try:
            await self._upload(self._path, content)
            yield
        finally:
            await self._cluster.run(self._pod, "rm", "-f", self._path, self._schema)

    async def _change_rows(self, northbound: bytes, backup: bytes) -> None:
        for batch in databases.batches(rollback_changes(read_log(northbound)[1], backup)):
            command, request = databases.with_request(("ovsdb-tool", "transact", self._path), batch)
            databases.results_of(await self._cluster.run(self._pod, *command, stdin=request))
        await self._tool("compact")  # A conversion also checks the earlier states in the file.

    async def _convert_back(self, backup: bytes) -> None:
        await self._upload(self._schema, json.dumps(first_schema(backup)).encode())
        await self._tool("convert", self._schema)

    async def _upload(self, path: str, content: bytes) -> None:
        await self._cluster.run(self._pod, "sh", "-c", 'head -c "$0" > "$1"', str(len(content)), path, stdin=content)

    async def _tool(self, action: str, *arguments: str) -> None:
        await self._cluster.run(self._pod, "ovsdb-tool", action, self._path, *arguments)
