"""ACLs that admit the connections which OVN's load balancers return to the pod that opened them (hairpin).

OVN replaces the source of such a connection, so no policy recognises the pod. The source is the VIP, or the load
balancer's `hairpin_snat_ip`. `flags.loopback` tells these packets from others with the same source.
`network_policy_nodes` admits the cluster IPs in the default VPC; the switches get an ACL for the other sources here.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.options import options, service_cidrs
from ovnbridge.compile.policies.node_access import any_acl
from ovnbridge.compile.policies.tiers import MIDDLE, NODE_ACCESS, tier
from ovnbridge.compile.rows import acl
from ovnbridge.compile.services import health_checks as lb_health
from ovnbridge.compile.services.permissions import permitted_service
from ovnbridge.compile.services.placement import vpc_of_service
from ovnbridge.compile.services.service import further_load_balancers
from ovnbridge.compile.subnets.view import SubnetView
from ovnbridge.compile.vpcs.load_balancers import HAIRPIN_SOURCES
from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader
from ovnbridge.engine.world import Catalogue, Index
from ovnbridge.model import address
from ovnbridge.model.ovn import Ref
from ovnbridge.model.service import given_addresses

_NAMESPACES: Final = Catalogue("service-namespaces", "Service", lambda service: (("", service.metadata.namespace),))
_SERVICES: Final = Index("namespace-services", "Service", lambda service: (service.metadata.namespace,))


def rows(reader: Reader, view: SubnetView) -> Iterator[Item]:
    """The ACLs of a subnet's switch, while some other ACL may drop packets."""
    if not (view.enable_lb and options(reader).enable_lb and reader.query(any_acl)):
        return
    name = view.name
    for cidr, _ in view.pairs():
        version = address.family(cidr)
        if sources := [one for one in reader.query(_sources, view.vpc) if address.family(one) == version]:
            match = f"flags.loopback == 1 && ip{version}.src == {{{', '.join(sources)}}}"
            # Unlike allow-related, allow does not turn connection tracking on for the switch.
            place, ids = tier(reader, MIDDLE), {"parent": name}
            yield acl(Ref("Logical_Switch", name), "to-lport", NODE_ACCESS, match, "allow", tier=place, ids=ids)


def _sources(reader: Reader, vpc: str) -> tuple[str, ...]:
    """The sources that hairpin connections have in a VPC, and that no other ACL admits (memoised question)."""
    found = set(HAIRPIN_SOURCES if reader.query(further_load_balancers, vpc) else ())
    if vpc != options(reader).cluster_router and vpc in reader.query(_vpcs_with_services):
        found.update(reader.query(service_cidrs))
    for key in reader.by(lb_health.INDEX.name, ""):
        service = permitted_service(reader, key)
        if service is not None and vpc_of_service(reader, key) == vpc:
            found.update(map(address.shortest, given_addresses(service)))
    return tuple(sorted(found))


def _vpcs_with_services(reader: Reader) -> frozenset[str]:
    """VPCs that have a Service (memoised question). It asks by namespace, so one more Service costs little."""
    return frozenset(vpc for name in reader.by(_NAMESPACES.name, "") for vpc in reader.query(_vpcs_of, name))


def _vpcs_of(reader: Reader, namespace: str) -> frozenset[str]:
    """VPCs of a namespace's Services (memoised question)."""
    return frozenset(vpc_of_service(reader, key) for key in reader.by(_SERVICES.name, namespace))


FEATURE: Final = Feature(name="service-hairpin", indexes=(lb_health.INDEX, _NAMESPACES, _SERVICES))
