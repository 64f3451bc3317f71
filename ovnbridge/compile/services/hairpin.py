"""Compiles the switch ACLs that allow hairpin connections, in which a pod reaches itself through a load balancer.

OVN applies SNAT to such a connection, so policies cannot recognise the pod. The new source is the VIP or the load
balancer's `hairpin_snat_ip`. `flags.loopback` distinguishes these packets from others with that source.
`policies/node_access.py` allows the cluster IPs in the default VPC. This module allows all other sources.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.options import options, service_cidrs
from ovnbridge.compile.policies.node_access import any_acl, hairpin_acls
from ovnbridge.compile.services import health_checks
from ovnbridge.compile.services.by_vpc import candidates, service_index
from ovnbridge.compile.services.permissions import permitted_service
from ovnbridge.compile.services.placement import vpc_of_service
from ovnbridge.compile.services.service import extra_load_balancers
from ovnbridge.compile.subnets.view import SubnetView
from ovnbridge.compile.vpcs.load_balancers import HAIRPIN_SOURCES, eip_balancers
from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model import address
from ovnbridge.model.ovn import Ref
from ovnbridge.model.service import given_addresses

_SERVICES: Final = service_index("all-services", lambda _: True)


def rows(reader: Reader, view: SubnetView) -> Iterator[Item]:
    """Yield the hairpin ACLs of a subnet's switch, if any other ACL could drop packets."""
    if not (view.enable_lb and options(reader).enable_lb and reader.query(any_acl)):
        return
    families = {address.family(cidr) for cidr, _ in view.pairs()}
    sources = [source for source in reader.query(_sources, view.vpc) if address.family(source) in families]
    # Unlike allow-related, allow does not turn connection tracking on for the switch.
    yield from hairpin_acls(reader, Ref("Logical_Switch", view.name), sources, "allow")


@memoised
def _sources(reader: Reader, vpc: str) -> tuple[str, ...]:
    """Return the hairpin source addresses of a VPC that no other ACL allows."""
    has_own_source = reader.query(extra_load_balancers, vpc) or eip_balancers(reader, vpc)
    sources = set(HAIRPIN_SOURCES if has_own_source else ())
    if vpc != options(reader).cluster_router and reader.query(_has_service, vpc):
        sources.update(reader.query(service_cidrs))
    for key in candidates(reader, health_checks.INDEX.name, vpc):
        service = permitted_service(reader, key)
        if service is not None and vpc_of_service(reader, key) == vpc:
            sources.update(map(address.shortest, given_addresses(service)))
    return tuple(sorted(sources))


@memoised
def _has_service(reader: Reader, vpc: str) -> bool:
    return any(vpc_of_service(reader, key) == vpc for key in candidates(reader, _SERVICES.name, vpc))


FEATURE: Final = Feature(name="service-hairpin", indexes=(health_checks.INDEX, _SERVICES))
