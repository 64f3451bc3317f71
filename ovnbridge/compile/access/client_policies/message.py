"""Publishes the ingress rules behind each offered Service, for `node/compile/access/ingress.py`."""

from __future__ import annotations

import hashlib
from bisect import bisect_right
from collections.abc import Iterable, Mapping
from typing import Final

import msgspec

from ovnbridge.compile.access.client_policies import acls, verdicts
from ovnbridge.compile.access.offers import is_offered, may_be_offered
from ovnbridge.compile.messages import Message, Text
from ovnbridge.compile.workloads import served_endpoints
from ovnbridge.engine.ingress import NAME_LABEL, SERVICE_INGRESS, ServiceIngress, Tiers
from ovnbridge.engine.items import Event
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model.kube import Namespace, Service
from ovnbridge.model.service import port_text

_FULL: Final = (
    "only OVN checks its clients in other VPCs against its pods' policies, because the nodes' list of such policies"
    " is full: share fewer Services, or shorten the policies"
)


@memoised
def _text(reader: Reader, most_bytes: int) -> Text:
    """Leave out the namespaces with the longest entries until the rest fits."""
    if not acls.is_needed(reader):
        return Text("")
    entries = {key: entry for key in may_be_offered(reader) if (entry := reader.query(_of_service, key)) is not None}
    if len(text := _encoded(reader, entries.values(), is_complete=True)) <= most_bytes:
        return Text(text)
    by_namespace: dict[str, list[ServiceIngress]] = {}
    for key, entry in sorted(entries.items()):
        if entry.rules:
            by_namespace.setdefault(key.partition("/")[0], []).append(entry)
    ranked = sorted(by_namespace.values(), key=lambda of_namespace: len(msgspec.json.encode(of_namespace)))

    def of_first(count: int) -> str:
        return _encoded(reader, (entry for of_namespace in ranked[:count] for entry in of_namespace), is_complete=False)

    count = bisect_right(range(1, len(ranked) + 1), most_bytes, key=lambda tried: len(of_first(tried)))
    left_out = (key for of_namespace in ranked[count:] for entry in of_namespace for key in entry.services)
    return Text(
        of_first(count), tuple(Event("Service", key, "Warning", "PoliciesNotPublished", _FULL) for key in left_out)
    )


def _encoded(reader: Reader, entries: Iterable[ServiceIngress], *, is_complete: bool) -> str:
    services: dict[str, Mapping[str, tuple[str, ...]]] = {}
    rules: dict[str, Tiers] = {}
    for entry in entries:
        services |= entry.services
        rules |= entry.rules
    clauses = (clause for of_server in rules.values() for tier in of_server.tiers for clause in tier)
    mentioned = {term.key for clause in clauses for pods in clause.pods for term in pods.namespaces} - {NAME_LABEL}
    labels = reader.query(_labels, frozenset(mentioned)) if mentioned else {}
    return msgspec.json.encode(ServiceIngress(services, rules, labels, is_complete), order="deterministic").decode()


@memoised
def _labels(reader: Reader, keys: frozenset[str]) -> Mapping[str, Mapping[str, str]]:
    of_namespace = {
        namespace.metadata.name: {key: value for key, value in namespace.metadata.all_labels().items() if key in keys}
        for namespace in reader.all(Namespace)
    }
    return {name: labels for name, labels in of_namespace.items() if labels}


@memoised
def _of_service(reader: Reader, key: str) -> ServiceIngress | None:
    """Return the part of one Service, or None if it is not offered. A new replica changes nothing."""
    service = reader.get(Service, key)
    if service is None or not is_offered(reader, service):
        return None
    servers = reader.query(acls.servers_of, key)
    if servers is None:
        return ServiceIngress({key: {}})
    endpoints = reader.query(served_endpoints.listed, key) | reader.query(served_endpoints.former, key)
    names: dict[str, set[str]] = {endpoint.port_name: set() for endpoint in endpoints}
    rules = {}
    for port_name, server in servers:
        tiers = verdicts.tiers_of(server)
        name = hashlib.blake2s(msgspec.json.encode(tiers), digest_size=12).hexdigest()
        rules[name] = tiers
        names[port_name].add(name)
    ports = (port for port in service.spec.ports or () if port.name in names)
    return ServiceIngress(
        {key: {port_text(port.protocol, port.port): tuple(sorted(names[port.name])) for port in ports}}, rules
    )


MESSAGE: Final = Message(SERVICE_INGRESS, _text, is_for_old_agents=False)
