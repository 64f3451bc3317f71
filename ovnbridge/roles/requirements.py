"""Checks at start that Kubernetes and the kernel meet the minimum requirements.

An old version is logged as an error, but the role continues. Vendors backport kernel features, and exiting would break
the network of a working cluster.
"""

from __future__ import annotations

import asyncio
import os
import re
from typing import Final

import msgspec

from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.observe.log import logger
from ovnbridge.retry import Backoff

log = logger(__name__)

MINIMUM_KUBERNETES: Final = (1, 29)
MINIMUM_KERNEL: Final = (5, 4)


def too_old(what: str, version: str, minimum: tuple[int, int]) -> str:
    """Return a message if `version` is below `minimum`. Return "" otherwise, or if it cannot be parsed."""
    found = re.match(r"v?(\d+)\.(\d+)", version)
    if found is None or (int(found[1]), int(found[2])) >= minimum:
        return ""
    return f"{what} {version} is not supported: upgrade to {minimum[0]}.{minimum[1]} or later"


async def check_kubernetes(connection: Connection) -> None:
    """Log an error if the API server is too old. Retries until the server answers, so run it as a task."""
    backoff = Backoff(first=1.0, longest=60.0)
    while True:
        try:
            version = str(msgspec.json.decode(await connection.request("GET", "/version"))["gitVersion"])
        except (ApiError, ValueError, KeyError, TypeError) as error:
            if isinstance(error, ApiError) and not 400 <= error.status < 429:
                await asyncio.sleep(backoff.next())
                continue
            log.warning("cannot read the Kubernetes version", error=error)
            return
        if problem := too_old("Kubernetes", version, MINIMUM_KUBERNETES):
            log.error(problem)
        return


def check_kernel() -> None:
    """Log an error if the kernel is too old."""
    if problem := too_old("Linux", os.uname().release, MINIMUM_KERNEL):
        log.error(problem)
