"""`ovnbridge sysdump`: writes an archive for diagnosing a cluster without access to it.

Each part is collected independently. A part that is missing or forbidden is listed in the archive and does not stop the
others. `sources/archive.py` defines what may be included. `plan`, `explain`, `doctor`, `policy` and `flows` read the
archive with `--from-dir`.
"""

from __future__ import annotations

import argparse
import asyncio
import itertools
import shlex
import shutil
import sys
import tarfile
import tempfile
import time
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from ovnbridge import __version__
from ovnbridge.compile.options import Options
from ovnbridge.engine.feature import Kind
from ovnbridge.features import FEATURES
from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.flows.wire import MAX_RECORDS
from ovnbridge.model.names import abridged
from ovnbridge.model.resource import EVENT, POD
from ovnbridge.operations import loading
from ovnbridge.operations.flows.reader import Scope, cluster_flows
from ovnbridge.operations.sources import api_server
from ovnbridge.operations.sources.archive import FLAGS, FLOWS, MISSING, NB, OBJECTS, SB, scrubbed
from ovnbridge.operations.sources.files import InputError
from ovnbridge.operations.sources.servers import ThroughPods
from ovnbridge.operations.status import PARTS
from ovnbridge.output import Result, Runner, add_option, remark
from ovnbridge.ovn.remotes import tls_files
from ovnbridge.ovsdb.transport import TlsFiles
from ovnbridge.roles.controller_flags import compile_options
from ovnbridge.summaries import SUMMARIES

_PAGE: Final = 500
_SECONDS: Final = 120.0
"""Timeout for one program or request."""
_LOG_BYTES: Final = 20_000_000
_FLOWS_OF_NODE: Final = 10_000
_FLOWS_OF_RING: Final = 20_000
"""The limit of allowed connections, of drops, and of other traffic."""


class Packed(msgspec.Struct, frozen=True):
    """The result of `sysdump`: the archive's path, and the parts that could not be collected."""

    file: str
    missing: list[str]


class Sources(msgspec.Struct, frozen=True):
    """The database remotes, TLS files and controller flags of the cluster."""

    nb: tuple[str, ...]
    sb: tuple[str, ...]
    tls: TlsFiles
    flags: tuple[str, ...]
    options: Options = msgspec.field(default_factory=Options)


def add_command(
    subparsers: argparse._SubParsersAction[argparse.ArgumentParser],
    runner: Runner,
    sources: Callable[[argparse.Namespace], Sources] | None = None,
) -> None:
    """Add `sysdump`. `sources` replaces what the command would find."""
    parser = subparsers.add_parser(
        "sysdump",
        help=SUMMARIES["sysdump"],
    )
    parser.add_argument(
        "-o", dest="file", default="", metavar="FILE", help="the archive (.tar.gz); - for standard output"
    )
    parser.add_argument("--nb", default="", help="remotes of the NB database")
    parser.add_argument("--sb", default="", help="remotes of the SB database")
    api_server.add_options(parser)
    parser.add_argument("--lines", type=int, default=5000, help="number of lines to keep of each log")
    add_option(parser, with_short_name=False)

    async def run(values: argparse.Namespace) -> Result[Packed]:
        if values.file == "-" and values.output != "text":
            raise InputError("-o - writes the archive to standard output: with --output json, give -o FILE")
        if values.file in ("json", "yaml"):
            remark(f"-o names the archive, which will be the file {values.file}; for that format, give --output")
        found = sources(values) if sources else await _find_sources(values)
        name = time.strftime("ovnbridge-sysdump-%Y%m%d-%H%M%S")
        with tempfile.TemporaryDirectory(prefix="ovnbridge-") as place:
            missing = await _Collector(Path(place), values, found).everything()
            target = values.file or f"{name}.tar.gz"
            try:
                _pack(Path(place), name, target)
            except OSError as error:
                raise InputError(f"{target}: {error.strerror}") from error
        for line in missing:
            remark(f"not in the archive: {line}")
        return Result(Packed(target, missing), lambda packed: [packed.file] if packed.file != "-" else [])

    parser.set_defaults(run=runner(run))


async def _find_sources(values: argparse.Namespace) -> Sources:
    """The archive is needed most when something is down, so an API server that does not answer is no error here."""
    try:
        servers, settings = await loading.find_servers(values)
    except InputError:
        settings = loading.controller_settings(values)
        servers = loading.named_servers(values, settings)
    flags = tuple(loading.given_flags(values))
    return Sources(servers.nb, servers.sb, tls_files(settings), flags, compile_options(settings))


def _pack(place: Path, name: str, target: str) -> None:
    """Write the archive to a temporary file and rename it, so that the target is never incomplete."""
    if target == "-":
        with tarfile.open(fileobj=sys.stdout.buffer, mode="w|gz") as packed:
            packed.add(place, name)
        return
    part = Path(f"{target}.part")
    try:
        with tarfile.open(part, "w:gz") as packed:
            packed.add(place, name)
        part.replace(target)
    finally:
        part.unlink(missing_ok=True)


class _Collector:
    """Writes the parts of the archive to a directory, and records those that fail."""

    def __init__(self, place: Path, values: argparse.Namespace, sources: Sources) -> None:
        self._place = place
        self._values = values
        self._sources = sources
        self._missing: list[str] = []
        servers = getattr(values, "servers", None)
        self._pods = servers if isinstance(servers, ThroughPods) else None

    async def everything(self) -> list[str]:
        """Collect all parts. Returns the missing ones, each with its reason."""
        self._write(FLAGS, shlex.join(self._sources.flags).encode() + b"\n")
        (self._place / OBJECTS).mkdir()
        # Read objects and databases concurrently: changes between the reads would appear as drift in `plan`.
        await asyncio.gather(
            self._collect_part("OVN NB", self._dump_database("OVN_Northbound", self._sources.nb, NB)),
            self._collect_part("OVN SB", self._dump_database("OVN_Southbound", self._sources.sb, SB)),
            self._collect_part("Kubernetes objects", self._from_kubernetes()),
        )
        await self._collect_part("versions", self._dump_versions())
        for command in ("status", "doctor"):
            await self._collect_part(f"{command}.txt", self._output_of(command))
        if self._missing:
            self._write(MISSING, "".join(f"{line}\n" for line in self._missing).encode())
        return self._missing

    async def _collect_part(self, name: str, work: Awaitable[None]) -> None:
        try:
            await work
        except ApiError as error:
            self._missing.append(f"{name}: {error.message}")
        except (InputError, OSError, ValueError) as error:
            self._missing.append(f"{name}: {' '.join(str(error).split()) or type(error).__name__}")

    def _write(self, name: str, content: bytes) -> None:
        path = self._place / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)

    async def _dump_database(self, name: str, remotes: Sequence[str], file: str) -> None:
        if not remotes:
            raise InputError("its address is unknown: give --nb and --sb")

        def backup(remote: str, tls: Sequence[str]) -> tuple[str, ...]:
            return "ovsdb-client", f"--timeout={_SECONDS:g}", "--no-leader-only", *tls, "backup", remote, name

        if self._pods is not None:
            self._write(file, await self._pods.output(remotes, backup))
            return
        remote = ",".join(remotes)
        status, errors = await _run(backup(remote, self._sources.tls.arguments(remote)), self._place / file)
        if status:
            (self._place / file).unlink()
            raise InputError(errors or f"ovsdb-client: status {status}")

    async def _from_kubernetes(self) -> None:
        async with api_server.of(self._values).connected() as connection:
            for kind in FEATURES.kinds:
                await self._collect_part(kind.resource.plural, self._dump_kind(connection, kind))
            await self._collect_part("events", self._dump_events(connection))
            await self._collect_part("flow records", self._dump_flows(connection))
            await self._collect_part("logs", self._dump_logs(connection))
            self._write("kubernetes-version.json", await connection.request("GET", "/version", timeout=_SECONDS))

    async def _dump_kind(self, connection: Connection, kind: Kind) -> None:
        """Write the objects of a kind that any feature selects."""
        selections = {
            (asked.fields, asked.labels): asked for asked in FEATURES.asked if asked.resource == kind.resource
        }
        if ("", "") in selections:  # The selection without selectors includes all others.
            selections = {("", ""): selections["", ""]}
        numbers = itertools.count(1)
        for selection in selections.values():
            await self._dump_objects(connection, selection, numbers)

    async def _dump_objects(self, connection: Connection, kind: Kind, numbers: Iterator[int]) -> None:
        """Write the selected objects, one file per page, so that memory use does not grow with the cluster."""
        selectors = {"fieldSelector": kind.fields, "labelSelector": kind.labels}
        params = {"limit": str(_PAGE), **{name: text for name, text in selectors.items() if text}}
        resource = kind.resource
        while True:
            try:
                body = await connection.request("GET", resource.path(), params=params, timeout=_SECONDS)
                page = msgspec.json.decode(body)
            except ApiError as error:
                if error.status != 404 or not kind.optional:
                    raise
                page = {"items": [], "metadata": {}}  # a kind that is not installed has no objects
            named = {"apiVersion": resource.api_version, "kind": resource.kind}
            items = [{**named, **scrubbed(kind, entry)} for entry in page["items"]]
            document = {"apiVersion": resource.api_version, "kind": f"{resource.kind}List", "items": items}
            name = f"{resource.plural}.{resource.group or 'core'}-{next(numbers)}.json"
            indented = msgspec.json.format(msgspec.json.encode(document), indent=2)
            self._write(f"{OBJECTS}/{name}", indented)
            if not (more := page["metadata"].get("continue")):
                return
            params["continue"] = more

    async def _dump_events(self, connection: Connection) -> None:
        params = {"fieldSelector": "type=Warning", "limit": str(_PAGE)}
        self._write("warnings.json", await connection.request("GET", EVENT.path(), params=params, timeout=_SECONDS))

    async def _dump_flows(self, connection: Connection) -> None:
        """Write the recent flows with their names, which the objects in the archive may no longer have."""
        scope = Scope(backlog=_FLOWS_OF_NODE, keep=_FLOWS_OF_RING, per_ring=True)
        namespace = self._sources.options.namespace
        async with cluster_flows(connection, self._sources.options, namespace=namespace, scope=scope) as reader:
            page = await reader.read(limit=MAX_RECORDS)
        self._write(FLOWS, msgspec.json.encode(page))
        if failed := [node for node in page.nodes if node.state in ("unreachable", "forbidden")]:
            raise InputError(f"{abridged([node.node for node in failed])}: {failed[0].reason}")

    async def _dump_logs(self, connection: Connection) -> None:
        namespace = self._sources.options.namespace
        selector = {"labelSelector": f"app in ({','.join(PARTS)})"}
        body = await connection.request("GET", POD.path(namespace), params=selector, timeout=_SECONDS)
        pods = msgspec.json.decode(body)
        if not pods["items"]:
            raise InputError(f"no pods of ovnbridge in namespace {namespace} (select another with -n)")
        for pod in pods["items"]:
            for container in pod.get("status", {}).get("containerStatuses", ()):
                await self._dump_log(connection, pod, container["name"], previous=False)
                if container.get("restartCount"):
                    await self._dump_log(connection, pod, container["name"], previous=True)

    async def _dump_log(
        self, connection: Connection, pod: Mapping[str, Any], container: str, *, previous: bool
    ) -> None:
        name = pod["metadata"]["name"]
        node = pod["spec"].get("nodeName", "no-node")
        params = {"container": container, "tailLines": str(self._values.lines), "limitBytes": str(_LOG_BYTES)}
        file = f"logs/{node}/{name}.{container}{'.previous' if previous else ''}.log"

        async def read() -> None:
            path = POD.path(self._sources.options.namespace, name, "log")
            query = {**params, "previous": "true"} if previous else params
            self._write(file, await connection.request("GET", path, params=query, timeout=_SECONDS))

        await self._collect_part(file, read())

    async def _dump_versions(self) -> None:
        lines = [f"ovnbridge {__version__}", f"Python {sys.version.split()[0]}"]
        for program in ("ovn-nbctl", "ovs-vsctl"):
            if shutil.which(program):
                output = self._place / "output"
                await _run((program, "--version"), output)
                lines.append(output.read_text().partition("\n")[0])
                output.unlink()
        if self._pods is not None:
            printed = await self._pods.output(self._pods.nb, lambda *_: ("ovn-nbctl", "--version"))
            lines.append(f"in the cluster: {printed.decode(errors='replace').splitlines()[0]}")
        self._write("versions.txt", "".join(f"{line}\n" for line in lines).encode())

    async def _output_of(self, command: str) -> None:
        """Save the output of an ovnbridge command. It runs in a subprocess, so a crash or a hang affects only this
        part.
        """
        values = self._values
        sources = self._sources
        where = [] if self._pods else [f"--nb={','.join(sources.nb)}", f"--sb={','.join(sources.sb)}"]
        where.append(f"--kubeconfig={values.kubeconfig}")
        if context := getattr(values, "context", ""):
            where.append(f"--context={context}")
        program = (sys.executable, "-m", "ovnbridge", command, *where, *sources.flags)
        file = self._place / f"{command}.txt"
        _, errors = await _run(program, file)
        if not file.stat().st_size:
            file.unlink()
            raise InputError(errors)


async def _run(program: Iterable[str], file: Path) -> tuple[int, str]:
    """Run a program with its output in a file. Returns its exit status and standard error. Raises InputError."""
    name, *arguments = program
    with file.open("wb") as output:
        try:
            process = await asyncio.create_subprocess_exec(
                name, *arguments, stdout=output, stderr=asyncio.subprocess.PIPE
            )
        except FileNotFoundError as error:
            file.unlink()
            raise InputError(f"{name} is not installed here: use kubectl ko sysdump") from error
        try:
            async with asyncio.timeout(_SECONDS):
                _, errors = await process.communicate()
        except TimeoutError:
            process.kill()
            await process.wait()
            raise InputError(f"{name}: timed out after {_SECONDS:g} s") from None
    return process.returncode or 0, errors.decode(errors="replace").strip()
