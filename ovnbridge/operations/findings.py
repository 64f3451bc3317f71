"""The inputs and results of the doctor's checks. They are plain values, so that each check is a pure function."""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Set
from typing import Any, Literal

import msgspec

from ovnbridge.compile.options import Options
from ovnbridge.engine.conflicts import Conflict
from ovnbridge.engine.failures import Failure
from ovnbridge.ipam import SubnetUsage
from ovnbridge.model.ovn import Key
from ovnbridge.observe.http import Observation
from ovnbridge.operations.gateways import Gateway
from ovnbridge.operations.obstacles import Obstacle

Severity = Literal["error", "warning", "note"]
Check = Literal[
    "address-differs",
    "address-in-subnet",
    "agent-not-ready",
    "bgp-session-down",
    "chassis-behind",
    "chassis-differs",
    "chassis-without-node",
    "cilium-bypassed",
    "cilium-overlap",
    "cni-configuration",
    "cluster-size",
    "conflict",
    "conntrack-nearly-full",
    "internal-error",
    "database-disconnected",
    "database-leader",
    "database-unreachable",
    "double-lease",
    "double-pod-address",
    "double-port-address",
    "drift",
    "duplicate-chassis",
    "failing-condition",
    "foreign-entries",
    "foreign-rows",
    "gateway-not-ready",
    "gro-off",
    "small-buffers",
    "hardware-offload",
    "held-rows",
    "kernel-differs",
    "known-limit",
    "lease-without-owner",
    "limits-not-in-force",
    "link-down",
    "match-not-resolved",
    "mtu-mismatch",
    "neutron-setting",
    "no-integration-bridge",
    "node-interface",
    "node-without-chassis",
    "node-without-join",
    "northd-behind",
    "not-observed",
    "not-supported",
    "old-gateway",
    "old-prefix",
    "ovn-controller-disconnected",
    "ovn-version-mismatch",
    "ovn-workaround",
    "ovs-down",
    "ovs-port-error",
    "ovs-port-without-pod",
    "plugin-not-found",
    "pod-not-started",
    "pod-without-lease",
    "pod-without-ovs-port",
    "pod-without-port",
    "pool-nearly-full",
    "port-down",
    "port-on-wrong-chassis",
    "port-without-link",
    "port-without-pod",
    "probe-failed",
    "refused",
    "rules-rejected",
    "stale-netns",
    "stale-veth",
    "stuck-deletion",
    "subnet-nearly-full",
    "tenant-privileged",
    "tenant-unlimited",
    "tunnel-keys-low",
    "tunnel-slow",
    "unbound-port",
    "unreadable-object",
    "uplink-down",
    "vpc-exposed",
    "write-denied",
]
"""The stable names of all findings. `docs/operations/doctor.md` describes each."""


class Finding(msgspec.Struct, frozen=True):
    """One inconsistency. `check` is its stable name, and `objects` lists what is involved as `Kind key` or `Table key`.

    `action` describes what the controller or the operator must do. `about` is the entry of `objects` that the
    controller will write, or "". A finding of severity `note` needs no action and does not affect the exit status.
    """

    check: Check
    severity: Severity
    objects: tuple[str, ...]
    message: str
    action: str
    about: str = ""

    def text(self) -> str:
        """Format the finding as one line."""
        return f"{self.severity}: {self.check}: {', '.join(self.objects)}: {self.message} ({self.action})"


class Planned(msgspec.Struct, frozen=True):
    """One pending write. `where` is a table or a kind, and `detail` describes the difference.

    `verb` is insert, update, mutate or delete for a row, and create, patch or delete for an object.
    """

    verb: str
    where: str
    key: str
    detail: str = ""


class Binding(msgspec.Struct, frozen=True):
    """A Port_Binding of OVN SB: `chassis` is the name of a Chassis, "" when unbound."""

    chassis: str = ""
    up: bool = False


class Southbound(msgspec.Struct, frozen=True):
    """The part of OVN SB that the doctor reads: host names by chassis name, and bindings by logical port."""

    chassis: Mapping[str, str] = {}
    bindings: Mapping[str, Binding] = {}
    sequence: int | None = None
    """`nb_cfg` of SB_Global, None when it was not read."""
    progress: Mapping[str, int] = {}
    """By chassis name, the `nb_cfg` that its ovn-controller has processed."""


class Observer(msgspec.Struct, frozen=True):
    """A node's agent, pinger or speaker, and its observations.

    If it did not answer, `refused` marks a refused connection and `unknown` has any other reason.
    """

    role: Literal["agent", "pinger", "speaker"]
    node: str
    address: str
    observations: tuple[Observation, ...] = ()
    refused: bool = False
    unknown: str = ""
    pod: str = ""


class DatabaseState(msgspec.Struct, frozen=True):
    """One database server as its `_Server` database describes it (ovsdb-server(5))."""

    name: str
    remote: str
    reached: bool
    clustered: bool = False
    connected: bool = True
    leader: bool = True
    reason: str = ""
    """Why the server is unreachable."""


class Entries(msgspec.Struct, frozen=True):
    """Entries in a map column of an owned row that no unit desires and that the controller preserves."""

    table: str
    key: Key
    column: str
    names: tuple[str, ...]


class Facts(msgspec.Struct, frozen=True, kw_only=True):
    """The snapshot that the cluster-wide checks examine.

    - `objects`: kind → World key → current value.
    - `rows`: NB table → natural key → columns.
    - `wanted`: the desired rows.
    - `held`: rows preserved for an object that cannot be compiled.
    - `planned`: the controller's pending writes.
    - `warnings`: (kind, World key) → the object's Warning events, as `Reason: message`.
    - `unread`: row counts of the NB tables that the controller does not monitor.
    """

    options: Options = Options()
    objects: Mapping[str, Mapping[str, Any]] = {}
    rows: Mapping[str, Mapping[Key, Mapping[str, Any]]] = {}
    wanted: frozenset[tuple[str, Key]] = frozenset()
    held: frozenset[tuple[str, Key]] = frozenset()
    planned: tuple[Planned, ...] = ()
    usage: Mapping[str, SubnetUsage] = {}
    southbound: Southbound | None = None
    databases: tuple[DatabaseState, ...] = ()
    warnings: Mapping[tuple[str, str], tuple[str, ...]] = {}
    unread: Mapping[str, int] = {}
    entries: tuple[Entries, ...] = ()
    obstacles: tuple[Obstacle, ...] = ()
    switches: Mapping[str, str] = {}
    """The switch of each port, by the port's UUID."""
    observers: tuple[Observer, ...] = ()
    pod_warnings: Mapping[str, str] = {}
    """For each pod, the latest event about its missing network."""
    conflicts: tuple[Conflict, ...] = ()
    gateways: tuple[Gateway, ...] = ()
    exposures: Mapping[str, tuple[str, ...]] = {}
    """By VPC, the subnets from which hosts can route into it although no setting asks for that."""
    failures: tuple[Failure, ...] = ()

    def all(self, kind: str) -> Mapping[str, Any]:
        """Return the objects of one kind, by key."""
        return self.objects.get(kind, {})

    def ports(self) -> Mapping[Key, Mapping[str, Any]]:
        """Return the logical switch ports, by name."""
        return self.rows.get("Logical_Switch_Port", {})

    def remedied(
        self, check: Check, severity: Severity, objects: tuple[str, ...], message: str, about: tuple[str, str]
    ) -> Finding:
        """Return a finding whose action is the controller's pending write to `about`, a (table or kind, key).

        If no write is pending, the action refers the user to `ovnbridge explain`.
        """
        verbs = {planned.verb for planned in self.planned if (planned.where, planned.key) == about}
        if verbs:
            return Finding(check, severity, objects, message, f"{WILL} {_verb(verbs)} it", " ".join(about))
        action = f"`ovnbridge explain {shlex.join(about)}` shows why it is unchanged"
        return Finding(check, severity, objects, message, action, "")


WILL = "the controller will"
CORRECT = "correct the object; the controller then reconciles it"


def _verb(verbs: Set[str]) -> str:
    if "delete" in verbs:
        return "recreate" if verbs & {"insert", "create"} else "delete"
    if "insert" in verbs:
        return "add"
    return "create" if "create" in verbs else "change"
