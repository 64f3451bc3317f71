"""Unpacks tar archives on every supported Python."""

from __future__ import annotations

import tarfile


def extract(archive, directory):
    """Unpack an open archive. Debian 12's Python 3.11.2 has no extraction filters, and 3.12 warns without one."""
    archive.extraction_filter = getattr(tarfile, "data_filter", None)
    archive.extractall(directory)
