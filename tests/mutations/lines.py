"""Records which lines of the product's functions run, also in the Python processes that a test starts.

`sys.monitoring` reports a line once, and then costs nothing until the next test. A subprocess appends its lines to a
file. It loads this module through `startup/sitecustomize.py`, so the module imports little.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from types import CodeType
from typing import Any

Line = tuple[str, int]

_FOLDER_VARIABLE = "MUTATIONS_FOLDER"
_SUBPROCESS_LINES = "/dev/shm/lines"
_IS_FUNCTION = 1
"""`inspect.CO_OPTIMIZED`, which the code of modules and classes lacks."""
_TOOL = 4
_monitoring: Any = getattr(sys, "monitoring", None)
IS_SUPPORTED = _monitoring is not None


def _watch(folder: str, note: Callable[[Line], object]) -> None:
    prefix = folder + "/"
    checkout_length = len(os.path.dirname(folder)) + 1

    def on_start(code: CodeType, _offset: int) -> object:
        if code.co_flags & _IS_FUNCTION and code.co_filename.startswith(prefix):
            _monitoring.set_local_events(_TOOL, code, _monitoring.events.LINE)
        return _monitoring.DISABLE

    def on_line(code: CodeType, number: int) -> object:
        note((code.co_filename[checkout_length:], number))
        return _monitoring.DISABLE

    _monitoring.use_tool_id(_TOOL, "mutations")
    _monitoring.register_callback(_TOOL, _monitoring.events.PY_START, on_start)
    _monitoring.register_callback(_TOOL, _monitoring.events.LINE, on_line)
    _monitoring.set_events(_TOOL, _monitoring.events.PY_START)


def report_to_test() -> None:
    def append(line: Line) -> None:
        try:
            with open(_SUBPROCESS_LINES, "a") as file:
                file.write(f"{line[1]} {line[0]}\n")
        except OSError:
            pass  # The test has taken this process's rights away.

    _watch(os.environ[_FOLDER_VARIABLE], append)


class Recorder:
    """Collects the lines of a package from now on. A process can have only one."""

    def __init__(self, package: str) -> None:
        self._lines: set[Line] = set()
        folder = os.path.abspath(package)
        startup = os.path.join(os.path.dirname(__file__), "startup")
        os.environ[_FOLDER_VARIABLE] = folder
        os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, [startup, os.environ.get("PYTHONPATH")]))
        _watch(folder, self._lines.add)

    def take(self) -> set[Line]:
        """Return the lines that have run since the last call."""
        lines = self._lines.copy()
        self._lines.clear()
        with open(_SUBPROCESS_LINES, "a+") as file:
            file.seek(0)
            for entry in file.read().splitlines():
                number, _, path = entry.partition(" ")
                lines.add((path, int(number)))
            file.truncate(0)
        _monitoring.restart_events()
        return lines
