"""Leads a VPC's queries for the node-local DNS cache to the DNS Service's pods (`compile/vpcs/cluster_dns.py`)."""

from __future__ import annotations

from collections.abc import Iterator

from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader
from ovnbridge.model.kube import Service
from ovnbridge.model.service import chosen
from ovnbridge.node.compile import service_chains
from ovnbridge.node.compile.access import marks, records
from ovnbridge.node.compile.families import family_of
from ovnbridge.node.compile.rows import chain, element, entry, member


def rules(reader: Reader, _: str) -> Iterator[Item]:
    """Yield the DNAT for each address of the cache."""
    facts = reader.query(records.facts)
    service = reader.get(Service, facts.dns_service) if facts is not None and facts.dns_caches else None
    if facts is None or service is None:
        return
    endpoints, _local = service_chains.endpoints(reader, facts.dns_service)
    ports = [port for port in service.spec.ports or () if port.port == 53 and port.protocol in ("TCP", "UDP")]
    for host in facts.dns_caches:
        family = family_of(host)
        yield member(marks.SHARED.name(family), element(host))
        for port in ports:
            protocol = port.protocol.lower()
            backends = sorted(chosen(endpoints, family.version, port.name, port.protocol))
            translations = [f"meta l4proto {protocol} dnat {family.word} to {backend}" for backend in backends]
            name = f"dns-cache.{protocol}.{family.version}"
            yield chain(name, [*service_chains.one_of(translations), "drop"])
            yield entry(marks.DNS_CACHES.name(family), element(host, protocol, port.port), f"goto {name}")
