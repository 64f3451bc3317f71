"""Reads the grants of namespaces from the controller's message, for node agents and speakers.

The presence of a text also shows that the controller runs with `--tenancy=strict`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from ovnbridge.engine.messages import message_text
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import IndexName
from ovnbridge.model.address import shortest
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.grants import EVERYTHING, NOTHING, PUBLISHED, Grants, from_text, with_granted_addresses
from ovnbridge.model.kube import Service
from ovnbridge.model.service import GIVEN_VIPS, given_addresses, of_rule


@memoised
def published_grants(reader: Reader, namespace: str) -> Grants:
    """Return the grants of a namespace."""
    summary = reader.query(_summary)
    return EVERYTHING if summary is None else summary.get(namespace, NOTHING)


def granted_service(reader: Reader, key: str) -> Service | None:
    """Return a Service without the `externalIPs` and rule addresses that its namespace may not use."""
    service = reader.get(Service, key)
    if service is None or not (service.spec.external_ips or of_rule(service)):
        return service
    grants = reader.query(published_grants, service.metadata.namespace)
    if not (grants.unrestricted or set(map(shortest, given_addresses(service))) <= set(grants.rule_ips)):
        annotations = {
            name: text for name, text in service.metadata.all_annotations().items() if name not in GIVEN_VIPS
        }
        service = replace(service, metadata=replace(service.metadata, annotations=annotations))
    return with_granted_addresses(service, grants)


@memoised
def _summary(reader: Reader) -> Mapping[str, Grants] | None:
    found = reader.by(SUMMARIES, "")
    text = message_text(reader, PUBLISHED, join_subnet=found[0][0] if found else "")
    return from_text(text) if text else None


def _mentions(subnet: Subnet) -> tuple[tuple[str, tuple[str, str]], ...]:
    text = subnet.metadata.annotation(PUBLISHED)
    return (("", (subnet.metadata.name, text)),) if text else ()


SUMMARIES: Final[IndexName[tuple[str, str]]] = IndexName(PUBLISHED)
INDEX: Final = SUMMARIES.catalogue("Subnet", _mentions)
"""The name and annotation of each Subnet that publishes grants. A feature that reads grants must list this index."""
