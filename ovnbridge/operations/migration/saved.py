"""The directory of a migration: the backup, the values, and the journal of the steps that are done.

The command can be killed at any moment. So each file is replaced atomically, a step enters the journal only when it is
done, and every step can be repeated. The backup has Secrets, so only the owner can read the directory.
"""

from __future__ import annotations

import asyncio
import hashlib
import os
from collections.abc import Awaitable, Callable, Iterable, Sequence
from pathlib import Path
from typing import Final, Literal

import msgspec
import yaml

from ovnbridge.operations.installation.cluster import Json
from ovnbridge.operations.installation.owners import GitOps, Owners
from ovnbridge.operations.migration.chart import Source
from ovnbridge.operations.migration.traffic import Baseline
from ovnbridge.operations.migration.traffic_report import Announcement
from ovnbridge.operations.sources.files import InputError

VALUES: Final = "values.yaml"
PLAN: Final = "plan.txt"
MANIFESTS: Final = "ovnbridge.json"
"""The objects of ovnbridge, as rendered."""
INSTALLATION: Final = "kube-ovn.json"
"""The objects of Kube-OVN, its namespace, and the Secrets of its Helm release."""
OBJECTS: Final = "objects.json"
"""The objects that the controller reads, in the form of `ovnbridge plan --from-dir`. No rollback restores them."""
NODE_STEP: Final = "node "
"""The name of a node's step begins with this."""
_JOURNAL: Final = "journal.json"
_HEADER: Final = (
    "# Written by `ovnbridge migrate` from the running Kube-OVN (%s). It keeps this file once you edit it.\n"
)

Step = tuple[str, Callable[[], Awaitable[None]]]


class Journal(msgspec.Struct):
    """The state of a migration. It exists from the moment at which the backup is complete."""

    cluster: str
    """The UID of the namespace."""
    namespace: str
    version: str
    owners: Owners
    switch_settings: dict[str, dict[str, str]]
    """The external_ids of Open vSwitch under Kube-OVN, by node."""
    kept_permissions: list[Json]
    traffic: Baseline
    source: Source
    direction: Literal["start", "rollback"] = "start"
    done: list[str] = []
    finished: bool = False
    kube_ovn_stopped: bool = False
    """Whether `start` has come so far that pods of ovnbridge may have run."""
    to_resume: list[GitOps] = []
    announcements: list[Announcement] = []
    failed_before: list[str] = []
    """The tests with new pods that failed under Kube-OVN."""
    subnets_before: dict[str, list[str]] = {}
    """The subnets of each namespace when the present direction began."""
    failures: list[str] = []
    """The tests with new pods that failed in the last run. The journal is finished only without any."""

    @property
    def has_release(self) -> bool:
        """Whether ovnbridge becomes a Helm release."""
        return self.source.gets_release(self.owners)


class Directory:
    """The files of one migration."""

    def __init__(self, path: Path) -> None:
        self.path = path.resolve()

    def write(self, name: str, content: bytes) -> None:
        """Replace a file. Raises OSError."""
        self.path.mkdir(mode=0o700, parents=True, exist_ok=True)
        draft = self.path / f".{name}.new"
        with open(draft, "wb", opener=lambda path, flags: os.open(path, flags, 0o600)) as file:
            file.write(content)
            file.flush()
            os.fsync(file.fileno())
        draft.replace(self.path / name)

    def write_objects(self, name: str, objects: Iterable[Json]) -> None:
        """Write a List that kubectl can read."""
        document = {"apiVersion": "v1", "kind": "List", "items": list(objects)}
        self.write(name, msgspec.json.format(msgspec.json.encode(document), indent=1))

    def objects(self, name: str) -> list[Json]:
        """Read what `write_objects` has written."""
        return list(msgspec.json.decode((self.path / name).read_bytes())["items"])

    def northbound(self) -> bytes:
        """Read the backup of NB."""
        return (self.path / "nb.backup").read_bytes()

    def write_values(self, values: Json) -> bool:
        """Write the chart's values. Returns False if the user has edited the file, which then stays."""
        if (self.path / VALUES).exists():
            header, _, body = (self.path / VALUES).read_text().partition("\n")
            if f"{header}\n" != _header(body):
                return False
        body = yaml.safe_dump(values)
        self.write(VALUES, (_header(body) + body).encode())
        return True

    def journal(self) -> Journal | None:
        """Read the journal, if a migration has begun. Raises InputError."""
        try:
            return msgspec.json.decode((self.path / _JOURNAL).read_bytes(), type=Journal)
        except FileNotFoundError:
            return None
        except msgspec.DecodeError as error:
            raise InputError(f"{self.path / _JOURNAL}: {error}") from error

    def record(self, journal: Journal) -> None:
        """Write the journal."""
        self.write(_JOURNAL, msgspec.json.encode(journal))

    def archive(self) -> Path:
        """Move the files of a migration that was rolled back into a subdirectory. The values stay."""
        target = self.path / f"attempt-{len(list(self.path.glob('attempt-*'))) + 1}"
        target.mkdir(mode=0o700)
        files = [path for path in self.path.iterdir() if path.is_file() and path.name != VALUES]
        for path in sorted(files, key=lambda path: path.name == _JOURNAL):
            path.rename(target / path.name)
        return target

    async def perform(
        self, journal: Journal, steps: Sequence[Step], report: Callable[[str], None], at_once: int = 1
    ) -> None:
        """Run the steps that the journal lacks, in their order. After the first node, `at_once` nodes run together."""

        async def take(step: Step) -> None:
            name, action = step
            report(f"[{steps.index(step) + 1}/{len(steps)}] {name}")
            await action()
            journal.done.append(name)
            self.record(journal)

        later_nodes = [step for step in steps if step[0].startswith(NODE_STEP)][1:]
        remaining = [step for step in steps if step[0] not in journal.done]
        while remaining:
            is_shared = remaining[0] in later_nodes
            group = [step for step in remaining[:at_once] if step in later_nodes] if is_shared else remaining[:1]
            del remaining[: len(group)]
            # A failure lets the group's other nodes finish.
            for error in filter(None, await asyncio.gather(*map(take, group), return_exceptions=True)):
                raise error


def _header(body: str) -> str:
    return _HEADER % hashlib.sha256(body.encode()).hexdigest()[:12]
