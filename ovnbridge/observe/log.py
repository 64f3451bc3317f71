"""Structured logging: a fixed message with fields, as in `log.info("row rejected", table=table, key=key)`.

`logger` emits standard `logging` records, so the usual levels, filters and handlers apply. `configure` makes structlog
render all records, including those of libraries, as console text or JSON.
"""

from __future__ import annotations

import logging
import os
import sys
import time
from collections.abc import Callable
from typing import Final

import structlog

from ovnbridge.model.text import printable

BURST: Final = 60
"""The rate limit's burst size for each kind of message."""
REFILL: Final = 3.0
"""Seconds until the rate limit allows one more line."""
ERRORS_FILE: Final = "OVNBRIDGE_INTERNAL_ERRORS_FILE"
"""Names a file that also gets each contained exception. The tests read it for all processes that they start."""
_KINDS: Final = 1000
_OF_RECORDS: Final = {*vars(logging.makeLogRecord({})), "message", "asctime"} - {"exc_info", "stack_info"}


def logger(name: str) -> structlog.stdlib.BoundLogger:
    """Return the logger of a module. Keep each message constant, and pass variable data as fields."""
    wrapped: structlog.stdlib.BoundLogger = structlog.wrap_logger(
        logging.getLogger(name),
        processors=[structlog.stdlib.filter_by_level, _as_fields, structlog.stdlib.render_to_log_kwargs],
        wrapper_class=structlog.stdlib.BoundLogger,
    )
    return wrapped


def _as_fields(_logger: object, _method: str, event: structlog.typing.EventDict) -> structlog.typing.EventDict:
    """Convert exceptions to their messages, and rename fields that would clash with `LogRecord` attributes."""
    fields = {}
    for key, value in event.items():
        name = f"{key}_" if key in _OF_RECORDS else key
        fields[name] = str(value) if isinstance(value, Exception) else value
    return fields


def _on_one_line(_logger: object, _method: str, event: structlog.typing.EventDict) -> structlog.typing.EventDict:
    """Escape control characters, so that no value can forge a log line or send commands to a terminal."""
    return {key: printable(value) if isinstance(value, str) else value for key, value in event.items()}


class Bounded(logging.Filter):
    """Rate-limits each kind of message (logger and text, ignoring fields) with a token bucket, as Open vSwitch does.

    A thousand rejected rows already produce a thousand Kubernetes events, and need not fill the log. The first line
    after a gap reports the number of dropped lines. Debug lines are not limited.
    """

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        super().__init__()
        self._clock = clock
        # → tokens, time of last update, dropped lines
        self._kinds: dict[tuple[str, str], tuple[float, float, int]] = {}

    def filter(self, record: logging.LogRecord) -> bool:
        """Return whether to log the record."""
        if record.levelno <= logging.DEBUG:
            return True
        kind = (record.name, str(record.msg))
        now = self._clock()
        tokens, since, left_out = self._kinds.get(kind, (float(BURST), now, 0))
        tokens = min(float(BURST), tokens + (now - since) / REFILL)
        if tokens < 1.0:
            self._kinds[kind] = (tokens, now, left_out + 1)
            return False
        if len(self._kinds) > _KINDS:
            self._kinds.clear()
        self._kinds[kind] = (tokens - 1.0, now, 0)
        if left_out:
            record.left_out = left_out
        return True


def configure(*, verbosity: int = 0, json: bool = False) -> None:
    """Send all logs to standard error.

    `verbosity` is klog's -v: 3 or more for debug, -1 for warnings, -2 for errors.
    """
    timestamper = structlog.processors.TimeStamper(fmt="iso", utc=True)
    shared: list[structlog.typing.Processor] = [
        structlog.contextvars.merge_contextvars,
        structlog.stdlib.add_log_level,
        structlog.stdlib.add_logger_name,
        timestamper,
        structlog.stdlib.ExtraAdder(),
    ]
    renderer: structlog.typing.Processor
    if json:
        renderer = structlog.processors.JSONRenderer()
    else:
        renderer = structlog.dev.ConsoleRenderer(colors=sys.stderr.isatty())
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(
        structlog.stdlib.ProcessorFormatter(
            foreign_pre_chain=shared,
            processors=[
                structlog.stdlib.ProcessorFormatter.remove_processors_meta,
                _on_one_line,
                structlog.processors.format_exc_info,
                renderer,
            ],
        )
    )
    handler.addFilter(Bounded())
    root = logging.getLogger()
    root.handlers[:] = [handler]
    if path := os.environ.get(ERRORS_FILE):
        copy_internal_errors(path)
    quiet = {-1: logging.WARNING, -2: logging.ERROR}
    root.setLevel(logging.DEBUG if verbosity >= 3 else quiet.get(verbosity, logging.INFO))
    for noisy in ("asyncio", "aiohttp.access", "pyroute2"):
        logging.getLogger(noisy).setLevel(logging.WARNING)


def copy_internal_errors(path: str) -> None:
    """Also append the lines of `engine/failures.py` to a file."""
    handler = logging.FileHandler(path, delay=True)
    handler.setFormatter(logging.Formatter("== %(error)s in %(step)s of %(kind)s %(key)s"))
    logging.getLogger("ovnbridge.engine.failures").handlers[:] = [handler]
