"""Compiles a VpcEgressGateway into a Deployment, the plans of its pods, OVN rows and a status.

Without `spec.bfd`, the next hops are the pods' addresses. With it, each pod also gets a floating address, which is its
next hop. The pods run BFD with each other, and one that survives takes over the address of one that fails.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from ovnbridge.compile import priorities
from ovnbridge.compile.addresses.claim import claimed
from ovnbridge.compile.deployment import KIND as DEPLOYMENTS
from ovnbridge.compile.gateways import egress_bgp, egress_replicas, egress_rows, egress_sources, egress_workload
from ovnbridge.compile.gateways import egress_observability as observability
from ovnbridge.compile.gateways.egress_plans import plans
from ovnbridge.compile.gateways.egress_replicas import Replica, replicas, serving
from ovnbridge.compile.gateways.egress_rows import MARK
from ovnbridge.compile.gateways.egress_sources import KIND, Sources, any_gateway, served_vpc, sources
from ovnbridge.compile.gateways.egress_status import Outcome, reported
from ovnbridge.compile.options import external_id, unknown
from ovnbridge.compile.ownership import marked_with
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.engine.diff import ActualRow
from ovnbridge.engine.feature import Fact, Feature, Kind, Write
from ovnbridge.engine.items import Fault, Finalizer, Hold, Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.engine.stored import policies_at
from ovnbridge.ipam import AddressRequest, Lease, Mode
from ovnbridge.model.crd.bgp import BgpConf, EvpnConf
from ovnbridge.model.crd.egress_gateway import VpcEgressGateway
from ovnbridge.model.kube import Pod, ReplicaSet, Service
from ovnbridge.model.names import FINALIZER
from ovnbridge.model.ovn import Key, Ref
from ovnbridge.model.resource import BGP_CONF, EVPN_CONF, POD, REPLICA_SET, SERVICE, VPC_EGRESS_GATEWAY

_ALL: Final = "egress-gateways"
"""The hold scope of the rows of all gateways."""
_NAMED_SETS: Final = "EgressPolicySet"
"""World table: the set that a gateway's policy in NB names. Key: the policy's UUID."""
_SET: Final = re.compile(r"\$(VEG\.[0-9a-f]{12})(\.ipv[46]|_ip[46])")
_LABELLED: Final = f"app={egress_workload.APP}"
_TABLES: Final = ("Port_Group", "Address_Set", "Logical_Router_Policy", "Logical_Switch_Port")


def _gateway(reader: Reader, key: str) -> list[Item]:
    """Compile an egress gateway. With an invalid VPC or invalid sources, its rows stay as they are."""
    gateway = reader.get(VpcEgressGateway, key)
    vpc = reader.query(served_vpc, key)
    if gateway is None:
        return []
    if vpc is None:  # Kubernetes deletes the Deployment. Only Kube-OVN adds the finalizer.
        return [Finalizer(KIND, key, FINALIZER, present=False)]
    items: list[Item] = []
    outcome = Outcome(adopted=egress_workload.is_adopted(reader, gateway))
    next_hops = _next_hops(reader, gateway, outcome, items)
    source_cidrs = reader.query(sources, key)
    if isinstance(vpc, Fault) or not isinstance(source_cidrs, Sources) or unknown(reader, "Deployment"):
        outcome.faults += [fault for fault in (vpc, source_cidrs) if isinstance(fault, Fault)]
        outcome.serving = serving(tuple(next_hops))
        return [*items, Hold(_scope(key)), *reported(reader, gateway, outcome)]
    uses_floating_hops = gateway.spec.bfd.enabled and not outcome.adopted
    hops = []
    for replica in serving(tuple(next_hops)):
        lease = next_hops[replica] if uses_floating_hops else replica.internal
        if lease is not None:
            hops.append((replica, lease))
    outcome.serving = [replica for replica, _ in hops]
    outcome.families = egress_rows.families(reader, gateway, vpc, source_cidrs)
    items += egress_rows.policies(reader, gateway, vpc, source_cidrs, hops)
    nets = egress_workload.networks(reader, gateway, vpc)
    bgp = egress_bgp.settings(reader, gateway.spec)
    if not isinstance(nets, Fault) and not isinstance(bgp, Fault):
        items += egress_workload.deployment(reader, gateway, nets)
    if not outcome.adopted:  # Kube-OVN's pods keep its Service.
        items += observability.objects(reader, gateway, egress_workload.labels(gateway))
    # The plan has the BGP password, which a restricted namespace must not read.
    if not outcome.adopted and not isinstance(bgp, Fault) and not (bgp and isinstance(nets, Fault)):
        items += plans(reader, gateway, source_cidrs, bgp, next_hops)
    errors = (nets, bgp, *source_cidrs.missing, egress_sources.overlap(reader, gateway, vpc, source_cidrs))
    outcome.faults += [fault for fault in errors if isinstance(fault, Fault)]
    return [*items, *reported(reader, gateway, outcome)]


def _next_hops(
    reader: Reader, gateway: VpcEgressGateway, outcome: Outcome, items: list[Item]
) -> dict[Replica, Lease | None]:
    """Return each replica with its floating next hop, if it has one. Add the claims and virtual ports to `items`."""
    key = gateway.metadata.key
    all_replicas = reader.query(replicas, key)
    next_hops: dict[Replica, Lease | None] = dict.fromkeys(all_replicas)
    if not gateway.spec.bfd.enabled or outcome.adopted:
        return next_hops
    static = frozenset(host for entry in gateway.spec.internal_ips for host in entry.split(","))
    for replica in all_replicas:
        owner = replica.next_hop_owner
        subnet = replica.internal.subnet
        request = AddressRequest(
            subnets=(subnet,), skip=static, mode=Mode.AMEND, pod=owner, namespace=gateway.metadata.namespace
        )
        claim = claimed(reader, (KIND, key), owner, request, part="floating next hop")
        items += claim.items
        next_hops[replica] = claim.lease
        outcome.refusal = claim.refusal or outcome.refusal
        if claim.lease is not None and reader.query(subnet_view, subnet) is not None:
            items += egress_rows.virtual_ports(key, replica, claim.lease, all_replicas)
    return next_hops


def _incomplete_input(reader: Reader, _: str) -> Iterator[Item]:
    """Keep the rows of all gateways while the kind cannot be listed."""
    if unknown(reader, KIND):
        yield Hold(_ALL)


def _named_set(uuid: str, _: Key, row: Mapping[str, Any]) -> tuple[str, Ref | None]:
    """Return the port group or address set that an existing drop or reroute policy of a gateway names."""
    match = _SET.search(row["match"]) if MARK in (row.get("external_ids") or ()) else None
    if match is None:
        return "", None
    group, suffix = match.groups()
    if suffix.startswith("."):
        return uuid, Ref("Address_Set", group + suffix)
    return uuid, Ref("Port_Group", group)


def _keep_named_set(reader: Reader, uuid: str) -> Iterator[Item]:
    """Delete a set only after its policies, because ovn-controller cannot parse a match with a missing set."""
    named = reader.get(_NAMED_SETS, uuid)
    if named is not None:
        yield Hold(named)


def _scope(key: str) -> str:
    return f"egress-gateway:{key}"


def _scopes(row: ActualRow, _: Key) -> tuple[str, ...]:
    key = external_id(row, MARK)
    return (_ALL, _scope(key)) if key else ()


FEATURE: Final = Feature(
    name="vpc-egress-gateway",
    kinds=(
        Kind(VPC_EGRESS_GATEWAY, VpcEgressGateway, optional=True),
        Kind(BGP_CONF, BgpConf, optional=True),
        Kind(EVPN_CONF, EvpnConf, optional=True),
        Kind(REPLICA_SET, ReplicaSet, optional=True, labels=_LABELLED),
        Kind(POD, Pod),
        Kind(SERVICE, Service),
        Kind(observability.SERVICE_MONITOR, observability.ServiceMonitor, optional=True, labels=_LABELLED),
        DEPLOYMENTS,
    ),
    units=(
        Unit("vpc-egress-gateway", KIND, _gateway),
        Unit("vpc-egress-gateway-pod", "Pod", egress_sources.pod_memberships, lambda reader: reader.query(any_gateway)),
        Unit("vpc-egress-gateway-input", "Options", _incomplete_input),
        Unit("vpc-egress-gateway-set", _NAMED_SETS, _keep_named_set),
        Unit("bgp-conf", "BgpConf", egress_bgp.report),
        Unit("evpn-conf", "EvpnConf", egress_bgp.report_evpn),
    ),
    indexes=(*egress_sources.INDEXES, *egress_replicas.INDEXES),
    facts=(Fact("Logical_Router_Policy", _NAMED_SETS, _named_set),),
    owns=dict.fromkeys(_TABLES, marked_with(MARK)),
    scopes=dict.fromkeys(_TABLES, _scopes),
    writes=(
        Write(DEPLOYMENTS.resource, ("create", "patch", "delete")),
        Write(POD, ("patch",)),
        Write(SERVICE, ("create", "delete")),
        Write(observability.SERVICE_MONITOR, ("create", "delete")),
    ),
    not_in_kube_ovn=(policies_at(priorities.GATEWAY_EGRESS + 1, priorities.LOCAL_GATEWAY_EGRESS + 1),),
)
