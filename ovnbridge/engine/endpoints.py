"""Reads EndpointSlices so that an address is one endpoint, on one node. The controller and the agents share it.

All launchers of a virtual machine have the machine's address. So Kubernetes lists that address twice from the start of
a migration, and often until someone deletes the finished launcher. Both entries are unready at the switch-over:

    source ready, target unready    the guest runs in the source, or has just left it
    both unready                    the guest runs in the target, and answers
    source unready, target ready    the migration has settled

The controller knows more than the slice, and writes a `MachineEndpoint` for such an address to the Service
(`compile/pods/machine_endpoints.py`). That record only chooses among the Service's own entries, so a user who forges it
reaches no other address or node. Without a record, or with an outdated one, the ready entry counts.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Index
from ovnbridge.model.crd.codec import INVALID_JSON
from ovnbridge.model.kube import Endpoint, EndpointConditions, EndpointSlice, Service
from ovnbridge.model.service import serves, service_of

MACHINE_ENDPOINTS: Final = "ovnbridge.io/machine-endpoints"
"""Annotation of a Service: a `MachineEndpoint` by address, in JSON."""
_LAUNCHER_PREFIX: Final = "virt-launcher-"
_READY: Final = EndpointConditions(ready=True, serving=True, terminating=False)


class MachineEndpoint(msgspec.Struct, frozen=True, omit_defaults=True):
    """The node where a guest runs, and whether it serves.

    `left` is the source node of the latest switch-over. `settling` means that its target has not been ready yet.
    """

    node: str
    ready: bool = False
    left: str = ""
    settling: bool = False


def _may_repeat(endpoint_slice: EndpointSlice) -> bool:
    """Return whether a slice lists an address twice, or a launcher, whose second entry can be in another slice."""
    endpoints = endpoint_slice.endpoints or ()
    if len({endpoint.addresses for endpoint in endpoints}) < len(endpoints):
        return True
    return any(endpoint.target_ref and endpoint.target_ref.name.startswith(_LAUNCHER_PREFIX) for endpoint in endpoints)


INDEX: Final = Index("slices-that-may-repeat", "EndpointSlice", lambda found: ("",) if _may_repeat(found) else ())


def any_may_repeat(reader: Reader) -> bool:
    """Return whether any Service can have a repeated address."""
    return reader.any(INDEX.name, "")


@memoised
def services_that_may_repeat(reader: Reader) -> tuple[str, ...]:
    """Return the Services that can have a repeated address."""
    slices = filter(None, (reader.get(EndpointSlice, key) for key in reader.by(INDEX.name, "")))
    return tuple(sorted({service for found in slices for service in service_of(found)}))


@memoised
def repeated_entries(reader: Reader, service: str) -> Mapping[str, Sequence[Endpoint]]:
    """Return the entries of each address that a Service lists on several nodes, or has a record for."""
    listed: dict[str, list[Endpoint]] = {}
    for key in reader.by("service-slices", service):
        for endpoint in reader.query(_candidates, key):
            listed.setdefault(endpoint.addresses[0], []).append(endpoint)
    records = machine_endpoints(reader.get(Service, service)) if listed else {}
    return {host: entries for host, entries in listed.items() if host in records or are_apart(entries)}


def are_apart(entries: Sequence[Endpoint]) -> bool:
    """Return whether entries name several nodes."""
    return len({entry.node_name for entry in entries}) > 1


@memoised
def _candidates(reader: Reader, key: str) -> tuple[Endpoint, ...]:
    found = reader.get(EndpointSlice, key)
    if found is None or not _may_repeat(found):
        return ()
    return tuple(endpoint for endpoint in found.endpoints or () if endpoint.addresses and endpoint.node_name)


def machine_endpoints(service: Service | None) -> Mapping[str, MachineEndpoint]:
    """Return the records in a Service's annotation."""
    text = service.metadata.annotation(MACHINE_ENDPOINTS) if service else ""
    try:
        return msgspec.json.decode(text or "{}", type=dict[str, MachineEndpoint])
    except INVALID_JSON:
        return {}


@memoised
def _counting_entries(reader: Reader, service: str) -> Mapping[str, Endpoint]:
    """Return the entry that counts for each repeated address."""
    records = machine_endpoints(reader.get(Service, service))
    repeated = reader.query(repeated_entries, service)
    return {host: entry for host in repeated if (entry := _counting(repeated[host], records.get(host)))}


def _counting(entries: Sequence[Endpoint], record: MachineEndpoint | None) -> Endpoint | None:
    """Return None if nothing tells the entries apart, as when a user lists one address as ready on each node."""
    ranked = sorted(entries, key=lambda entry: (True, False, None).index(serves(entry)))
    recorded = next((entry for entry in ranked if record and entry.node_name == record.node), None)
    if record is None or recorded is None:
        return None if any(map(serves, ranked[1:])) else ranked[0]
    if serves(recorded):
        return recorded
    if serves(ranked[0]) and ranked[0].node_name != record.left:
        return ranked[0]
    return replace(recorded, conditions=_READY) if record.ready and not recorded.conditions.terminating else recorded


def merged(reader: Reader, found: EndpointSlice | None) -> EndpointSlice | None:
    """Return a slice with one entry for each repeated address."""
    if found is None or not service_of(found) or not _may_repeat(found):
        return found
    counting = reader.query(_counting_entries, service_of(found)[0])
    others = []
    single: dict[str, Endpoint] = {}
    for endpoint in found.endpoints or ():
        host = next(iter(endpoint.addresses), "")
        entry = counting.get(host)
        if entry is None:
            others.append(endpoint)
        elif host not in single or endpoint.target_ref == entry.target_ref:
            # `found` may lack entries that the namespace must not use, so each entry keeps its own reference.
            single[host] = replace(endpoint, node_name=entry.node_name, conditions=entry.conditions)
    return replace(found, endpoints=(*others, *single.values())) if single else found


def merged_slice(reader: Reader, key: str) -> EndpointSlice | None:
    """Return the stored slice of this key, with one entry for each repeated address."""
    return merged(reader, reader.get(EndpointSlice, key))
