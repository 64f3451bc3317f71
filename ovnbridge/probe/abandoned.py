"""Deletes the namespace of `ovnbridge verify` if that command was killed. It runs in the test's own pods.

The command changes the annotation `HEARTBEAT` every few seconds. No clocks are compared, so they need not agree.
"""

from __future__ import annotations

import sys
import time
from contextlib import suppress
from typing import Final

from ovnbridge.kube import blocking

HEARTBEAT: Final = "ovnbridge.io/verify-heartbeat"
BEAT_SECONDS: Final = 3.0
_SILENT_SECONDS: Final = 60.0


def watch(namespace: str) -> None:
    """Return when the namespace has been deleted."""
    path = f"/api/v1/namespaces/{namespace}"
    last_beat, changed = "", time.monotonic()
    while True:
        with suppress(blocking.RequestError):
            beat = blocking.request(path)["metadata"].get("annotations", {}).get(HEARTBEAT, "")
            if beat != last_beat:
                last_beat, changed = beat, time.monotonic()
            elif time.monotonic() - changed > _SILENT_SECONDS:
                blocking.delete(path)
                return
        time.sleep(2 * BEAT_SECONDS)


if __name__ == "__main__":
    watch(sys.argv[1])
