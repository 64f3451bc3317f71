"""Stand-ins for the scheduler and the workload controllers: small level-triggered reconcilers over one watch cache.

Nothing polls, and nothing is written when nothing changes.
"""

from __future__ import annotations

from ovnbridge_lab.informer import Informers
from ovnbridge_lab.tasks import Tasks
from ovnbridge_lab.workloads.accounts import ServiceAccounts
from ovnbridge_lab.workloads.daemons import DaemonSets
from ovnbridge_lab.workloads.deployments import Deployments
from ovnbridge_lab.workloads.endpoints import EndpointSlices
from ovnbridge_lab.workloads.jobs import Jobs
from ovnbridge_lab.workloads.reconciler import Reconciler
from ovnbridge_lab.workloads.replicas import ReplicaSets
from ovnbridge_lab.workloads.scheduler import Scheduler
from ovnbridge_lab.workloads.stateful import StatefulSets

_ALL: tuple[type[Reconciler], ...] = (
    Scheduler,
    Deployments,
    ReplicaSets,
    StatefulSets,
    DaemonSets,
    Jobs,
    EndpointSlices,
    ServiceAccounts,
)


def start_workloads(informers: Informers, tasks: Tasks) -> None:
    """Register all stand-ins with the informers, and start their tasks."""
    for reconciler in [kind(informers) for kind in _ALL]:
        tasks.start(reconciler.name, reconciler.run())
