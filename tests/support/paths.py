"""Follows packets through the desired rows of an in-process cluster, as `ovnbridge policy check` does."""

from __future__ import annotations

import functools

from ovnbridge.operations.policy.check import Checker


def checker_of(cluster):
    """Return a Checker. It compiles the rules of the nodes, so it is kept while the cluster does not change."""
    return _checker(cluster.state, cluster.world.version, cluster.engine.evaluations, cluster.database.operations)


@functools.lru_cache(maxsize=1)
def _checker(state, *_versions):
    return Checker(state)


def paths(cluster, source, target, port="80"):
    checker = checker_of(cluster)
    start = checker.ends.end(source)
    return [path for end in checker.ends.targets(target, port, start) for path in checker.paths(start, end)]
