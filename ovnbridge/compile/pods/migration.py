"""Binds the ports of a KubeVirt virtual machine to the node where it runs, and to a second node while it migrates.

The result depends only on the VirtualMachineInstance and its launcher pods. The controller does not read
VirtualMachineInstanceMigration objects, so a restart in any phase of a migration gives the same ports.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

import msgspec

from ovnbridge.compile.lease import STICKY, lease_of
from ovnbridge.compile.nodes.chassis import chassis_of
from ovnbridge.compile.options import options
from ovnbridge.compile.workloads.holder import VIRTUAL_MACHINE, launchers, provider_of
from ovnbridge.compile.workloads.networks import pod_nets
from ovnbridge.engine.feature import Fact, Feature, Kind
from ovnbridge.engine.items import Item, Labels, Spec
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.model.kube import Pod
from ovnbridge.model.kubevirt import MigrationState, VirtualMachineInstance
from ovnbridge.model.names import LABEL_NODE_NAME, MIGRATED_TO, MIGRATES_FROM, MIGRATES_TO, label_value
from ovnbridge.model.ovn import Key
from ovnbridge.model.resource import VIRTUAL_MACHINE_INSTANCE

PEER_ANNOTATIONS: Final = (MIGRATES_FROM, MIGRATES_TO, MIGRATED_TO)
_JOB_UID: Final = "kubevirt.io/migrationJobUID"
_JOB_NAME: Final = "kubevirt.io/migrationJobName"
_REQUESTED: Final = "requested-chassis"
_TWO_CHASSIS: Final = "MigratingPort"
"""World table: `requested-chassis` of the existing switch ports that name two chassis. Key: port name."""


class Launcher(msgspec.Struct, frozen=True):
    """A live pod of a virtual machine. `incoming` means that a migration to this pod is in progress."""

    key: str
    node: str
    providers: frozenset[str]
    incoming: bool


def created_as_target(pod: Pod) -> bool:
    """Return whether KubeVirt created a pod as the target of a migration. This stays true after the migration."""
    return bool(pod.metadata.label(_JOB_UID) or pod.metadata.annotation(_JOB_NAME))


def has_resumed(state: MigrationState) -> bool:
    """Return whether the guest runs in a migration's target."""
    return bool(state.target_node_domain_ready_timestamp) and not state.failed


def guest_node(instance: VirtualMachineInstance) -> str:
    """Return the node where a guest runs, or "" before it has one.

    KubeVirt can change `status.nodeName` later. The guest would be unreachable until then if its RARP is lost.
    """
    state = instance.status.migration_state
    return state.target_node if state and has_resumed(state) else instance.status.node_name


@memoised
def placement(reader: Reader, machine: str) -> tuple[Launcher, ...]:
    """Return a virtual machine's launchers. The guest runs in the first."""
    instance = reader.get(VirtualMachineInstance, machine)
    state = MigrationState()
    node = ""
    if instance is not None:
        state = instance.status.migration_state or state
        node = guest_node(instance)

    def rank(pod: Pod) -> tuple[bool, bool, str, str]:
        meta = pod.metadata
        is_elsewhere = bool(node) and pod.spec.node_name != node
        return is_elsewhere, meta.deleting, meta.creation_timestamp, meta.name

    pods = sorted(launchers(reader, machine), key=rank)
    placed = []
    for pod in pods:
        nets, _ = pod_nets(reader, pod)
        providers = frozenset(net.provider for net in nets)
        placed.append(Launcher(pod.metadata.key, pod.spec.node_name, providers, _is_incoming(pod, pods[0], state)))
    return tuple(placed)


def _is_incoming(pod: Pod, current: Pod, state: MigrationState) -> bool:
    """Return whether the guest may still move from `current` to `pod`."""
    meta = pod.metadata
    if not created_as_target(pod) or meta.deleting or pod.spec.node_name in ("", current.spec.node_name):
        return False
    if state.failed and meta.label(_JOB_UID) == state.migration_uid:
        return False
    # The source of a finished migration can be the target of an earlier one.
    return meta.creation_timestamp >= current.metadata.creation_timestamp


def _launchers_with_network(reader: Reader, machine: str, provider: str) -> list[Launcher]:
    """Return the launchers that have a network. KubeVirt adds and removes networks by migrating the machine."""
    return [launcher for launcher in reader.query(placement, machine) if provider in launcher.providers]


def serves(reader: Reader, machine: str, provider: str, pod: str) -> bool:
    """Return whether this launcher's unit compiles the machine's port in a network."""
    attached = _launchers_with_network(reader, machine, provider)
    return bool(attached) and attached[0].key == pod


def has_one_launcher(reader: Reader, machine: str) -> bool:
    """Return whether no second pod can claim the machine's ports."""
    return len(reader.query(placement, machine)) == 1


def port_options(reader: Reader, machine: str, provider: str, port: str) -> dict[str, str]:
    """Return all options of a running machine's port.

    During a migration, OVN delivers packets to both nodes. It blocks the target until qemu sends RARP from there.
    """
    first, *others = _launchers_with_network(reader, machine, provider)
    current = reader.query(chassis_of, first.node) if first.node else ""
    if not current or not options(reader).enable_live_migration_optimize:
        return {}
    node = next((other.node for other in others if other.incoming), "")
    target = reader.query(chassis_of, node) if node else ""
    if target in ("", current):
        return {_REQUESTED: current}
    both = f"{current},{target}"
    existing = reader.get(_TWO_CHASSIS, port)
    if existing == f"{first.node},{node}":  # Kube-OVN began this migration. OVN also accepts host names.
        both = existing
    # OVN remembers an activated chassis until the port requests a single one. So that state precedes each new pair.
    if existing not in (None, both):
        return {_REQUESTED: current}
    return {_REQUESTED: both, "activation-strategy": "rarp"}


def peer_annotations(reader: Reader, machine: str, pod: Pod) -> dict[str, str | None]:
    """Return the annotations that name the other node of a launcher's migration. None removes an outdated one."""
    meta = pod.metadata
    values: dict[str, str | None] = dict.fromkeys(filter(meta.annotation, PEER_ANNOTATIONS))
    placed = reader.query(placement, machine) if machine else ()
    target = next((launcher for launcher in placed if launcher.incoming), None)
    if target is not None and meta.key == target.key:
        values[MIGRATES_FROM] = placed[0].node
    elif target is not None and meta.key == placed[0].key:
        values[MIGRATES_TO] = target.node
    elif placed and _has_moved(pod, placed[0]):
        values[MIGRATED_TO] = placed[0].node
    return values


def _has_moved(pod: Pod, current: Launcher) -> bool:
    """Return whether the guest has left this source, or has arrived in this target."""
    meta = pod.metadata
    before = MIGRATES_FROM if meta.key == current.key else MIGRATES_TO
    return bool(meta.annotation(before) or meta.annotation(MIGRATED_TO))


def _two_chassis(_uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, str | None]:
    requested = (row.get("options") or {}).get(_REQUESTED, "")
    return str(key), requested if "," in requested else None


def _node_of_address(reader: Reader, owner: str) -> Iterator[Item]:
    """Write the node where a machine runs to its IP object."""
    if reader.get(STICKY, owner) != VIRTUAL_MACHINE:
        return
    lease = lease_of(reader, owner)
    if lease is None or lease.metadata.deleting:
        return
    machine = f"{lease.spec.namespace}/{lease.spec.pod_name}"
    attached = _launchers_with_network(reader, machine, provider_of(owner, lease))
    if attached and attached[0].node not in ("", lease.spec.node_name):
        yield Spec("IP", owner, {"nodeName": attached[0].node})
        yield Labels("IP", owner, {LABEL_NODE_NAME: label_value(attached[0].node)})


FEATURE = Feature(
    name="migration",
    kinds=(Kind(VIRTUAL_MACHINE_INSTANCE, VirtualMachineInstance, optional=True),),
    units=(Unit("machine-node", STICKY, _node_of_address),),
    facts=(Fact("Logical_Switch_Port", _TWO_CHASSIS, _two_chassis),),
)
