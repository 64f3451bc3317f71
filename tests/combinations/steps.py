"""A scenario as plain values: steps that edit the cluster, each with an optional fault."""

from __future__ import annotations

import enum
from dataclasses import dataclass, replace

from tests.combinations.model import Cluster, Item
from tests.combinations.trials import ONLY_LAYOUTS, Rule, Trial


@dataclass(frozen=True)
class Put:
    """Adds or replaces an item. It does nothing where the item is invalid, so any edit can be left out."""

    item: Item

    def apply(self, cluster):
        return cluster.put(self.item)


@dataclass(frozen=True)
class Remove:
    name: str

    def apply(self, cluster):
        return cluster.remove(self.name)


class FaultKind(enum.Enum):
    KILL = "kill {target}, and start it after the edits"
    DROP_WATCHES = "close all watches of the API server"
    CUT_NODE = "disconnect {target} from the other nodes for some seconds"
    PAUSE_BFD = "pause BFD on the physical gateway until its sessions are down"
    DELETE_GATEWAY_POD = "delete a pod of the gateway {target}"


@dataclass(frozen=True)
class Fault:
    """A fault that begins before the edits of its step, and ends after them."""

    kind: FaultKind
    target: str = ""

    def __str__(self):
        return self.kind.value.format(target=self.target)


@dataclass(frozen=True)
class TenantPod:
    """A pod that a tenant tries to create, with one annotation for which its namespace has no grant."""

    namespace: str
    annotation: str
    value: str
    needs: tuple[str, ...] = ()
    """The items that make the annotation a forbidden one."""

    def applies_to(self, cluster):
        return all(name in cluster for name in (self.namespace, *self.needs))


@dataclass(frozen=True)
class Step:
    edits: tuple[Put | Remove, ...] = ()
    fault: Fault | None = None
    tenant_pod: TenantPod | None = None
    trials: tuple[Trial, ...] = ()
    """They follow the other checks of the step."""

    def apply(self, cluster):
        for edit in self.edits:
            cluster = edit.apply(cluster)
        return cluster


def with_both_layouts(steps):
    """Return a scenario whose last step compares the layouts of NB, unless one of its steps does already."""
    if any(trial.rule is Rule.LAYOUTS_AGREE for step in steps for trial in step.trials):
        return steps
    return (*steps[:-1], replace(steps[-1], trials=(*steps[-1].trials, ONLY_LAYOUTS)))


def clusters_of(steps):
    """Yield the cluster after each step. A scenario begins with an empty one."""
    cluster = Cluster()
    for step in steps:
        cluster = step.apply(cluster)
        yield cluster
