"""Finds log lines of OVN, Open vSwitch and ovnbridge that report a defect. The daemons often keep running after one.

It also finds the daemons that have ended by themselves. That is no defect, but it often explains why a test has failed.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from ovnbridge.engine.failures import CONTAINED
from ovnbridge_lab.processes import EXIT_SUFFIX

_DEFECT: Final = re.compile(
    r"\|EMER\||assertion .* failed|SIG(?:ABRT|SEGV) detected|killed \((?:Aborted|Segmentation)"
    r"|ended with status -11|error parsing (?:match|actions)|tunnel (?:ids|keys) exhausted"
    r"|RBAC rules .* prohibit|Failed to initialize LB VIP"
)
_KNOWN: Final = re.compile(r"lib/conntrack\.c:\d+: assertion .* failed")
"""The only ignored defect: the userspace connection tracker of Open vSwitch 3.1 fails this assertion under load."""
_DAEMONS: Final = re.compile(r"(?:(?:[ns]b|relay|northd)\d*|(?:ovsdb|vswitchd|ovn-controller)-.*)\.log")
_POD_LOGS: Final = "*/var/log/pods/kube-system_*/*/*.log"
_OVN_PODS: Final = "kube-system_ov[ns]-*/*/*.log"

_readers: Final[list[Complaints]] = []


def is_complaint(line: str) -> bool:
    """Return whether a line of a daemon's log reports a defect."""
    return bool(_DEFECT.search(line)) and not _KNOWN.search(line)


class Complaints:
    """Incrementally reads the logs of one lab: those of its daemons, and those of the system's pods on real nodes."""

    def __init__(self, logs: Path | None = None, disk: Path | None = None) -> None:
        self._logs, self._disk = logs, disk
        self._offsets: dict[Path, int] = {}
        self._found: list[str] = []
        self._reported = 0
        self._exits: list[str] = []
        if logs is not None:
            _readers.append(self)

    def read(self) -> list[str]:
        """Return all defect lines so far, each prefixed with the name of its log."""
        for file in self._files():
            try:
                with file.open("rb") as log:
                    log.seek(self._offsets.get(file, 0))
                    text, end, _ = log.read().rpartition(b"\n")
            except FileNotFoundError:  # the kubelet removed it
                continue
            self._offsets[file] = self._offsets.get(file, 0) + len(text) + len(end)
            lines = text.decode(errors="replace").splitlines()
            is_of_ovn = bool(_DAEMONS.fullmatch(file.name)) or file.match(_OVN_PODS)
            defects = (line for line in lines if CONTAINED in line or (is_of_ovn and is_complaint(line)))
            self._found += [f"{file.name}: {line}" for line in defects]
        return list(self._found)

    def unreported(self) -> list[str]:
        """Return the defect lines since the last call."""
        new, self._reported = self.read()[self._reported :], len(self._found)
        return new

    def exits(self) -> list[str]:
        """Return the status and the end of the log of each daemon that has ended by itself."""
        if self._logs is not None and not self.ended:
            with contextlib.suppress(FileNotFoundError):  # a daemon is starting again
                self._exits = [file.read_text() for file in sorted(self._logs.glob(f"*{EXIT_SUFFIX}"))]
        return self._exits

    @property
    def ended(self) -> bool:
        """Whether the lab has stopped."""
        return self._logs is None or not self._logs.exists()

    def _files(self) -> Iterator[Path]:
        if self._logs is not None and self._disk is not None:
            yield from self._logs.glob("*.log")
            yield from self._disk.glob(_POD_LOGS)


def exits() -> list[str]:
    """Return the exits of all labs that run, or have stopped since the last call of `unreported`."""
    return [report for reader in _readers for report in reader.exits()]


def unreported() -> list[str]:
    """Return the defect lines since the last call, from all labs that this process started or attached to."""
    lines = [line for reader in _readers for line in reader.unreported()]
    _readers[:] = [reader for reader in _readers if not reader.ended]
    return lines
