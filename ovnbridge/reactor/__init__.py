"""The reconcile loop between the pure layers and the I/O clients.

- `reactor` runs the engine in slices and passes changed keys to the writers.
- `allocator` turns claims into leases and IP objects.
- `prefixes` turns the claims of tenant networks into Subnets.
- `sources` copies watched objects into the World.
- `overdue` detects terminating pods on lost nodes.
- `check` runs the self-check.
"""

from ovnbridge.reactor.allocator import Allocator
from ovnbridge.reactor.check import Checked
from ovnbridge.reactor.overdue import Overdue
from ovnbridge.reactor.reactor import Reactor, RowSink
from ovnbridge.reactor.sources import KubeSource

__all__ = ["Allocator", "Checked", "KubeSource", "Overdue", "Reactor", "RowSink"]
