"""Recognises the lines that an export has twice: in copies of different days, or after a repeated request.

A week's export has more lines than memory has room for hashes. So a temporary SQLite table stores them, in the order of
their times. Files are nearly in that order too, so few of its pages are in use at once.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Hashable
from datetime import datetime

from ovnbridge.operations.sources.files import InputError


class SeenLines:
    """A set that takes about 20 bytes of a temporary file for each line, and 2 MiB of memory."""

    def __init__(self) -> None:
        self._database = sqlite3.connect("")
        self._cursor = self._database.cursor()
        self._cursor.execute("PRAGMA journal_mode = OFF")
        self._cursor.execute("CREATE TABLE seen (second, hash, PRIMARY KEY (second, hash)) WITHOUT ROWID")

    def add(self, time: datetime, line: Hashable) -> bool:
        """Add a line, and return whether it is new. Raises InputError."""
        try:
            self._cursor.execute("INSERT OR IGNORE INTO seen VALUES (?, ?)", (int(time.timestamp()), hash(line)))
        except sqlite3.OperationalError as error:
            raise InputError(f"cannot write a temporary file: {error}; set TMPDIR to a directory with room") from error
        return self._cursor.rowcount > 0

    def close(self) -> None:
        """Delete the file."""
        self._database.close()
