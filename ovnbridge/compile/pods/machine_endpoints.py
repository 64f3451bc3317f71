"""Writes to a Service where its migrating machines run, and whether they serve. `engine/endpoints.py` explains why.

A machine that was ready stays ready although no entry is, in two periods. The source can become unready before
KubeVirt reports the switch-over; the instance's own condition then decides. After the switch-over, the target has
`SETTLE_SECONDS` to become ready once. The previous record is the memory of both, so a new controller goes on from it.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from ovnbridge.compile.pods.migration import guest_node, has_resumed
from ovnbridge.compile.workloads.holder import launchers, virtual_machine
from ovnbridge.engine import endpoints
from ovnbridge.engine.endpoints import MACHINE_ENDPOINTS, MachineEndpoint
from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Annotations, Item
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import filtered_index
from ovnbridge.model.kube import Endpoint, Pod, Service
from ovnbridge.model.kubevirt import MigrationState, VirtualMachineInstance
from ovnbridge.model.service import serves

SETTLE_SECONDS: Final = 60
"""Three times the longest gap of real KubeVirt on overloaded nodes."""
RECENTLY_MOVED: Final = "RecentlyMovedMachine"
"""World table: the instances whose switch-over is less than `SETTLE_SECONDS` ago. Key: `namespace/name`."""
_MAX_RECORDS: Final = 200
"""The API server limits the size of annotations. The machines that migrate now come first."""
_ANNOTATED: Final = filtered_index(
    "services-with-machine-endpoints",
    "Service",
    lambda service: service.metadata.annotation(MACHINE_ENDPOINTS),
)


def _service(reader: Reader, key: str) -> Iterator[Item]:
    service = reader.get(Service, key)
    if service is None:
        return
    previous = endpoints.machine_endpoints(service)
    records = {}
    is_settled = {}
    for host, entries in sorted(reader.query(endpoints.repeated_entries, key).items()):
        instance = _instance(reader, service.metadata.namespace, entries)
        if instance is None:
            continue
        record = _record(reader, instance, entries, previous.get(host, MachineEndpoint("")))
        if record.settling or endpoints.are_apart(entries):
            records[host] = record
            is_settled[host] = not record.settling and len(launchers(reader, instance.metadata.key)) < 2
    kept = {host: records[host] for host in sorted(records, key=is_settled.__getitem__)[:_MAX_RECORDS]}
    if kept or service.metadata.annotation(MACHINE_ENDPOINTS):
        text = msgspec.json.encode(kept, order="sorted").decode() if kept else None
        yield Annotations("Service", key, {MACHINE_ENDPOINTS: text})


def _instance(reader: Reader, namespace: str, entries: Sequence[Endpoint]) -> VirtualMachineInstance | None:
    """Return the instance whose launchers the entries are."""
    pods = (reader.get(Pod, f"{namespace}/{entry.target_ref.name}") for entry in entries if entry.target_ref)
    names = {virtual_machine(pod) for pod in pods if pod is not None}
    return reader.get(VirtualMachineInstance, f"{namespace}/{names.pop()}") if len(names) == 1 else None


def _record(
    reader: Reader, instance: VirtualMachineInstance, entries: Sequence[Endpoint], previous: MachineEndpoint
) -> MachineEndpoint:
    meta = instance.metadata
    node = guest_node(instance)
    state = instance.status.migration_state or MigrationState()
    left = state.source_node if has_resumed(state) else ""
    if any(serves(entry) for entry in entries if entry.node_name == node):
        return MachineEndpoint(node, ready=True, left=left)
    is_running = instance.status.phase == "Running" and not meta.deleting and bool(launchers(reader, meta.key))
    may_stay = previous.ready and is_running
    is_new_target = previous.settling or previous.node != node
    if may_stay and is_new_target and reader.get(RECENTLY_MOVED, meta.key):
        return MachineEndpoint(node, ready=True, left=left, settling=True)
    is_ready = any(map(serves, entries)) or (may_stay and _seems_ready(instance, state))
    return MachineEndpoint(node, ready=is_ready, left=left)


def _seems_ready(instance: VirtualMachineInstance, state: MigrationState) -> bool:
    """Without a probe, only the guest's departure makes the source of a migration unready."""
    is_migrating = bool(state.migration_uid) and not state.failed and not has_resumed(state)
    if is_migrating and instance.spec.readiness_probe is None:
        return True
    return any(
        condition.status == "True" for condition in instance.status.conditions or () if condition.type == "Ready"
    )


@memoised
def _is_needed(reader: Reader) -> bool:
    return endpoints.any_may_repeat(reader) or reader.any(_ANNOTATED.name, "")


FEATURE: Final = Feature(
    name="machine-endpoints",
    units=(Unit("machine-endpoints", "Service", _service, _is_needed),),
    tables=(RECENTLY_MOVED,),
    indexes=(endpoints.INDEX, _ANNOTATED),
)
