"""Declares the units of this package. None of them runs while no VPC has cluster access."""

from __future__ import annotations

from typing import Final

from ovnbridge.engine.feature import Feature
from ovnbridge.engine.reader import Unit
from ovnbridge.node.compile import networks
from ovnbridge.node.compile.access import (
    aliases,
    dns_cache,
    filters,
    grants,
    host_ports,
    links,
    platform,
    records,
    services,
    sets,
    usage,
)
from ovnbridge.node.compile.options import OPTIONS

FEATURE: Final = Feature(
    name="cluster-access",
    units=(
        Unit("access-chains", OPTIONS, filters.chains, records.is_in_use, filters.closed_links),
        Unit("access-sets", OPTIONS, sets.address_sets, records.is_in_use, sets.closed_sets),
        Unit("access-public", OPTIONS, sets.public_addresses, records.is_in_use),
        Unit("access-links", OPTIONS, links.all_links, records.is_in_use),
        Unit("access-peers", OPTIONS, aliases.ways_to_peers, records.is_in_use),
        Unit("access-usage", OPTIONS, usage.rows, records.is_in_use),
        Unit("access-service", "Service", services.service, records.is_in_use),
        Unit("access-former-aliases", "Service", aliases.of_former_endpoints, records.is_in_use),
        Unit("access-grants", "Service", grants.service, records.is_in_use),
        Unit("access-host-ports", "Pod", host_ports.pod, records.is_in_use),
        Unit("access-dns-cache", OPTIONS, dns_cache.rules, records.is_in_use),
        Unit("platform-clients", OPTIONS, platform.clients, platform.is_in_use),
        Unit("platform-pod", "Pod", platform.pod, platform.is_in_use),
        Unit("platform-service", "Service", platform.service, platform.is_in_use),
    ),
    indexes=(*records.INDEXES, networks.BY_VPC),
    tables=(networks.TABLE_SIZE,),
    facts=(links.FACT,),
    owns={"Port": links.is_link},
)
