"""Exports what OVN's databases can run out of: disk space, and the validity of their certificates."""

from __future__ import annotations

import asyncio
import contextlib
import shutil
from collections.abc import Mapping
from pathlib import Path

from ovnbridge.observe.metrics import Metrics
from ovnbridge.ovsdb.transport import TlsFiles
from ovnbridge.pki.openssl import CertificateError, validity


async def publish_disks(metrics: Metrics, node: str, files: Mapping[str, Path]) -> None:
    """Export the free space beside each database file of this host."""
    samples = []
    for database, file in files.items():
        with contextlib.suppress(OSError):  # the database is on another host
            samples.append(((node, database), float(shutil.disk_usage(file).free)))
    doc = "Free space in the file system of a database"
    await metrics.family("ovnbridge_ovn_disk_free_bytes", doc, ("hostname", "db_name"), samples)


async def publish_certificates(metrics: Metrics, node: str, tls: TlsFiles | None) -> None:
    """Export when the databases' certificate and its CA expire. The monitor mounts the same Secret as they do."""
    files = {"certificate": Path(tls.certificate), "ca": Path(tls.ca_certificate)} if tls else {}
    samples = []
    for name, file in files.items():
        if not file.exists():
            continue
        try:
            _, expiry = await asyncio.to_thread(validity, file)
        except CertificateError:
            expiry = 0  # an unreadable certificate is as useless as an expired one
        samples.append(((node, name), float(expiry)))
    doc = "When the databases' certificate or its CA expires, in seconds since the epoch"
    await metrics.family("ovnbridge_ovn_certificate_expiry_seconds", doc, ("hostname", "file"), samples)
