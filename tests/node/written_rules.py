"""Writes a node's nftables rules into a network namespace."""

from __future__ import annotations

import asyncio

from rig import inside

from ovnbridge.node.dataplane.nftables import Nftables
from ovnbridge.node.dataplane.reconciler import Reconciler


def load(namespace, engine):
    """Write a node's rules, and return what a second comparison would change."""

    async def write():
        reconciler = Reconciler(Nftables(), engine.desired, lambda table, row: True)
        task = asyncio.create_task(reconciler.run())
        await asyncio.wait_for(reconciler.settled.wait(), 60)
        task.cancel()
        assert reconciler.problems == {}
        return await reconciler.compare()

    with inside(namespace.name):
        return asyncio.run(write())
