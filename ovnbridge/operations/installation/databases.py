"""Reads and writes NB and SB with the tools in the pods of `ovn-central`, so that a kubeconfig is enough.

Any member of a Raft cluster will do, because a follower passes writes on to its leader.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final

from ovnbridge.kube.connection import ApiError
from ovnbridge.kube.execute import CommandFailed
from ovnbridge.operations.installation import parts
from ovnbridge.operations.installation.cluster import Cluster, Json, is_running
from ovnbridge.ovn.databases import DATABASES, NORTHBOUND, Database
from ovnbridge.ovsdb.commit.comments import comment

_CLIENT: Final = ("ovsdb-client", "--timeout=240", "--no-leader-only")
_MAX_TRANSACTION_BYTES: Final = 100_000
"""A transaction is an argument of the client, and Linux limits one to 128 KiB."""
_CONVERT_COPY: Final = """
    directory=$(mktemp -d)
    trap 'rm -r "$directory"' EXIT
    "$@" > "$directory/copy"
    ovsdb-tool convert "$directory/copy" "$0"
"""


def _remote(database: Database) -> str:
    return f"unix:/var/run/ovn/{database.stem}_db.sock"


async def members(cluster: Cluster) -> list[Json]:
    """Return the running pods of `ovn-central`."""
    return list(filter(is_running, await parts.pods_of(cluster, *parts.CENTRAL)))


async def _in_any_member(cluster: Cluster, *command: str, stdin: bytes = b"") -> bytes:
    failure: Exception = CommandFailed("no pod of ovn-central is running")
    for pod in await members(cluster):
        try:
            return await cluster.run(pod, *command, stdin=stdin)
        except (ApiError, CommandFailed) as error:
            failure = error
    raise failure


async def backup(cluster: Cluster, database: Database) -> bytes:
    """Return a copy of a database, as the content of a standalone file."""
    return await _in_any_member(cluster, *_CLIENT, "backup", _remote(database), database.name)


async def transact(cluster: Cluster, groups: Iterable[Sequence[Json]]) -> None:
    """Write to NB. The operations of one group are in one transaction."""
    for batch in batches(groups):
        await _commit(cluster, batch)


def batches(groups: Iterable[Sequence[Json]]) -> Iterator[list[Json]]:
    """Join groups of operations to as few transactions as possible."""
    batch: list[Json] = []
    size = 0
    for group in groups:
        group_size = len(json.dumps(group))
        if batch and size + group_size > _MAX_TRANSACTION_BYTES:
            yield [*batch, comment("migrate")]
            batch = []
            size = 0
        batch += group
        size += group_size
    if batch:
        yield [*batch, comment("migrate")]


async def _commit(cluster: Cluster, operations: Sequence[Json]) -> list[Any]:
    command, request = with_request((*_CLIENT, "transact", _remote(NORTHBOUND)), operations)
    return results_of(await _in_any_member(cluster, *command, stdin=request))


def with_request(client: Sequence[str], operations: Sequence[Json]) -> tuple[list[str], bytes]:
    """Return a command, and a transaction as its input. Arguments are a part of the URL, which a proxy limits."""
    request = json.dumps([NORTHBOUND.name, *operations]).encode()
    return ["sh", "-c", 'exec "$@" "$(head -c "$0")"', str(len(request)), *client], request


def results_of(reply: bytes) -> list[Any]:
    """Return the results of a transaction. Raises CommandFailed if it has failed."""
    results: list[Any] = json.loads(reply)
    for result in results:
        if result and "error" in result:
            raise CommandFailed(f"{NORTHBOUND.name} has rejected a change: {result['error']}: {result.get('details')}")
    return results


async def wait_for_northd(cluster: Cluster) -> None:
    """Wait until ovn-northd has translated all that NB has now, as `ovn-nbctl --wait=sb sync` does."""
    row = {"table": "NB_Global", "where": []}
    raise_number = {"op": "mutate", **row, "mutations": [["nb_cfg", "+=", 1]]}
    select = {"op": "select", **row, "columns": ["nb_cfg", "sb_cfg"]}
    wanted = (await _commit(cluster, [raise_number, select]))[1]["rows"][0]["nb_cfg"]

    async def remaining() -> list[str]:
        reached = (await _commit(cluster, [select]))[0]["rows"][0]["sb_cfg"]
        return [] if reached >= wanted else ["read the log of ovn-northd in the pods of ovn-central"]

    await cluster.wait("ovn-northd has written SB", remaining)


async def compact(cluster: Cluster) -> None:
    """Rewrite each member's files. An ovsdb-server before 3.2 cannot read a later one's record of a conversion."""
    for pod in await members(cluster):
        for database in DATABASES.values():
            control = f"/var/run/ovn/{database.stem}_db.ctl"
            await cluster.run(pod, "ovs-appctl", "-T", "120", "-t", control, "ovsdb-server/compact")


async def convert(cluster: Cluster, database: Database) -> None:
    """Convert a database to the schema in the members' image, also if that is the older one.

    A copy is converted first, because a row that the schema rejects can end every member. Such rows are normal for a
    moment: SB has the newer ovn-northd's flows, in tables that the older schema lacks, until the older one has run.
    """
    schema = f"/usr/share/ovn/ovn-{database.kind}.ovsschema"
    if (await _in_any_member(cluster, *_CLIENT, "needs-conversion", _remote(database), schema)).strip() == b"no":
        return
    copy = (*_CLIENT, "backup", _remote(database), database.name)
    try:
        await _in_any_member(cluster, "sh", "-ec", _CONVERT_COPY, schema, *copy)
    except CommandFailed as error:
        if database == NORTHBOUND or "valid range" not in str(error):
            raise
        raise CommandFailed("Kube-OVN's ovn-northd has not yet replaced the flows in SB, which is normal") from error
    await _in_any_member(cluster, *_CLIENT, "convert", _remote(database), schema)
