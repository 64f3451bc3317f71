"""An embedded API server without nodes, and a record of the commands that run in its pods."""

from tests.support.installations import cluster, server

__all__ = ["cluster", "server"]
