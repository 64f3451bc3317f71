"""Reports the problems of the host that an administrator must solve, as conditions of the Node."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable

from ovnbridge.model.names import abridged
from ovnbridge.node.cluster import ClusterView
from ovnbridge.node.dataplane.nftables import Rejection
from ovnbridge.node.reporter import Reporter
from ovnbridge.retry import Backoff


async def keep_condition(
    cluster: ClusterView, reporter: Reporter, name: str, problem: Callable[[], str], changed: asyncio.Event
) -> None:
    """Keep a condition true while `problem` returns a text, until cancelled. A node that never had it gets none."""
    await cluster.node_synced.wait()
    backoff = Backoff(first=1.0, longest=30.0)
    reported = None
    while True:
        changed.clear()
        text = problem()
        node = cluster.node
        if node is None or text == reported:
            await changed.wait()
            continue
        was_true = any(entry.type == name and entry.status == "True" for entry in node.status.conditions or ())
        is_needed = bool(text or reported) or was_true
        if is_needed and not await reporter.set_condition(node, name, text):
            await backoff.wait(changed)
        else:
            reported = text
            backoff.reset()


def missing_part(rejection: Rejection) -> str:
    """Say in few words what the kernel lacks."""
    return " and ".join(rejection.missing) or f"a feature of nftables that Linux {os.uname().release} does not have"


def rejection_text(rejection: Rejection | None) -> str:
    """Describe the nftables rows that the kernel rejects, or return ""."""
    if rejection is None:
        return ""
    what = f"the nftables rows {abridged(rejection.rows)}" if rejection.rows else "the nftables table"
    cause = f"it lacks {missing_part(rejection)}" if rejection.missing else rejection.error
    effect = f". The node drops the traffic of {', '.join(rejection.closed)}" if rejection.closed else ""
    return f"Linux {os.uname().release} rejects {what}: {cause}{effect}"
