"""Finds the objects of a cluster whose traffic ovnbridge treats differently from Kube-OVN.

`docs/reference/differences.md` lists all differences. These are the ones that follow from an object's fields, or from
the rows and events that a dry run of the controller yields.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator, Mapping
from typing import Any, Final, Literal, NamedTuple, TypeAlias

import msgspec

from ovnbridge.compile.services import health_checks
from ovnbridge.controller import ControllerState
from ovnbridge.engine.diff import Delete, Insert, Update
from ovnbridge.engine.items import Event
from ovnbridge.model.crd.address import IPPool
from ovnbridge.model.crd.egress_gateway import VpcEgressGateway
from ovnbridge.model.crd.loadbalancer import SwitchLBRule
from ovnbridge.model.crd.nat_gateway import IptablesFIPRule, VpcNatGateway
from ovnbridge.model.crd.ovn_nat import OvnFip
from ovnbridge.model.crd.security import SecurityGroup
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.underlay import ProviderNetwork
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import NetworkPolicy, Pod, Service
from ovnbridge.model.names import DEFAULT_ROUTE, ROUTED_FROM_NODES, abridged, annotation
from ovnbridge.model.service import OTHER_PROXY, cluster_addresses
from ovnbridge.model.unsupported import REASON
from ovnbridge.node.compile.endpoints import is_out_of_reach
from ovnbridge.operations.dry_run import DryRun
from ovnbridge.operations.installation.changes import Affected, Change, affected, each, in_cluster
from ovnbridge.operations.installation.cluster import Json, annotations_of, identity, key_of
from ovnbridge.operations.installation.parts import NEWEST_MINOR
from ovnbridge.operations.installation.running import Running
from ovnbridge.operations.migration import announced
from ovnbridge.operations.migration.traffic_report import Announcement
from ovnbridge.operations.obstacles import Obstacle

_MAX_NAMES: Final = 8
_Cluster: TypeAlias = Running | Mapping[str, list[Json]]
"""A mapping has the objects by kind."""
Traffic: TypeAlias = Literal["cuts", "opens", ""]
"""What a difference does to connections for good. The verdict has the entries in this order."""


class Difference(msgspec.Struct, frozen=True):
    """What changes for some objects of a kind, and what the operator can do."""

    kind: str
    objects: tuple[str, ...]
    effect: str
    advice: str
    traffic: Traffic = ""

    def __str__(self) -> str:
        subject = f"{self.kind} {abridged(self.objects, _MAX_NAMES)}" if self.objects else self.kind
        return f"{subject}: {self.effect}. {self.advice}."


def _has_unlisted_direction(policy: NetworkPolicy) -> bool:
    spec = policy.spec
    listed = spec.policy_types or ("Ingress", "Egress")
    return bool((spec.ingress and "Ingress" not in listed) or (spec.egress and "Egress" not in listed))


def _has_named_port(policy: NetworkPolicy) -> bool:
    ports = [rule.ports for rule in policy.spec.ingress or ()] + [rule.ports for rule in policy.spec.egress or ()]
    return any(isinstance(port.port, str) for of_rule in ports for port in of_rule or ())


def limits_egress(group: SecurityGroup) -> bool:
    """Return whether a SecurityGroup has an egress rule for some destinations only."""
    return any(rule.remote_address not in ("0.0.0.0/0", "::/0") for rule in group.spec.egress_rules)


def floating_ips_beside_gateways(running: Running) -> Iterator[Affected]:
    """Yield the floating IPs in VPCs in which another gateway takes egress."""
    default = next((vpc.metadata.name for vpc in running.all(Vpc) if vpc.status.default), "")
    nat_gateways = {gateway.metadata.key: gateway.spec for gateway in running.all(VpcNatGateway)}
    takers = {name: spec.vpc for name, spec in nat_gateways.items() if spec.internal_subnets or spec.internal_cidrs}
    takers |= {gateway.metadata.key: gateway.spec.vpc for gateway in running.all(VpcEgressGateway)}

    def has_another(vpc: str, own: str = "") -> bool:
        return any(name != own and (taken or default) == vpc for name, taken in takers.items())

    yield from (affected(rule) for rule in running.all(OvnFip) if has_another(rule.status.vpc))
    for rule in running.all(IptablesFIPRule):
        own = rule.status.nat_gw_dp
        if own in nat_gateways and has_another(nat_gateways[own].vpc, own):
            yield affected(rule)


def _services_out_of_reach(running: Running) -> Iterator[Affected]:
    if any(map(running.is_private, running.all(Subnet))):
        agent = running.agent()
        served = (service for service in agent.all(Service) if any(cluster_addresses(service)))
        yield from (affected(service) for service in served if is_out_of_reach(agent, service))


def _provider_networks_in_userspace(running: Running) -> Iterator[Affected]:
    if any(settings.get("ovn-bridge-datapath-type") == "netdev" for settings in running.switch_settings.values()):
        yield from map(affected, running.all(ProviderNetwork))


class _Prediction(NamedTuple):
    """A change for the verdict, and for the traffic report the connections that it affects, if those are tested."""

    traffic: Traffic
    change: Change
    connections: announced.Predict = lambda running, key: ()


_QUIET_TIME: Final = "Migrate at a quiet time"
_PREDICTIONS: Final = (
    _Prediction(
        "",
        Change(
            "NetworkPolicy",
            "a named port means each destination pod's own number, not the first pod's",
            "Check the pods that use another number",
            each(NetworkPolicy, _has_named_port),
        ),
    ),
    _Prediction(
        "cuts",
        Change(
            "SecurityGroup",
            "egress rules apply after load balancing",
            "Allow a Service's backends, not its cluster IP",
            each(SecurityGroup, limits_egress),
        ),
        announced.of_group,
    ),
    _Prediction(
        "",
        Change(
            "Subnet",
            "a pod can move to another gateway once, which ends its connections to the outside",
            _QUIET_TIME,
            each(Subnet, lambda subnet: subnet.spec.enable_ecmp and "," in subnet.spec.gateway_node),
        ),
    ),
    _Prediction(
        "cuts",
        Change(
            "Subnet",
            "policies and ACLs also apply to connections through a node port, and to those of other nodes, such as an "
            "API server's to a webhook",
            "Allow the join subnet in the policies of such backends, which admits every client of their node ports",
            each(Subnet, lambda subnet: subnet.spec.private),
        ),
        announced.of_private_subnet,
    ),
    _Prediction(
        "opens",
        Change(
            "Service",
            "a backend under a NetworkPolicy reaches itself through it, and so does the backend's node",
            "Other clients still need a rule",
            announced.services_under_policy,
        ),
        announced.of_backends,
    ),
    _Prediction(
        "",
        Change(
            "Subnet",
            "a virtual machine with several interfaces gets a router by DHCP on only one",
            "To keep this subnet's, set router in dhcpV4Options",
            each(Subnet, lambda subnet: subnet.spec.enable_dhcp and subnet.spec.provider.endswith(".ovn")),
        ),
    ),
    _Prediction(
        "",
        Change(
            "IPPool",
            "as since Kube-OVN 1.15, the pods of its namespaces wait when it is full",
            "Check its size",
            each(IPPool, lambda pool: pool.spec.namespaces),
            until_minor=14,
        ),
    ),
    _Prediction(
        "cuts",
        Change(
            "VpcNatGateway",
            "traffic that no rule translates is dropped, not forwarded",
            "Add a rule for each pod that uses the gateway",
            each(VpcNatGateway, lambda _: True),
        ),
    ),
    _Prediction(
        "cuts",
        Change(
            "Service",
            "pods reach only the endpoints of their own node",
            "Check that each node has one",
            each(Service, lambda service: service.spec.internal_traffic_policy == "Local"),
        ),
        announced.lost_cluster_ip,
    ),
    _Prediction(
        "opens",
        Change(
            "Service",
            "other nodes and their pods also reach its node ports",
            "To prevent that, give its backends a NetworkPolicy",
            each(Service, lambda service: service.spec.external_traffic_policy == "Local"),
        ),
        announced.opened_node_port,
    ),
    _Prediction(
        "cuts",
        Change(
            "Service",
            "OVN leaves the Service to the proxy that its label names",
            "Check that this proxy runs",
            each(Service, lambda service: service.metadata.label(OTHER_PROXY)),
        ),
        announced.lost_cluster_ip,
    ),
    _Prediction(
        "",
        Change(
            "floating IP",
            "its address leaves through it, also if another gateway has that address",
            "To keep the gateway, delete the floating IP",
            floating_ips_beside_gateways,
        ),
    ),
    _Prediction(
        "cuts",
        Change(
            "Service",
            "nodes reject connections to a Service of a custom VPC",
            "If they have routes to its Subnet, and its addresses are unique, annotate that with "
            f"{ROUTED_FROM_NODES}=true",
            _services_out_of_reach,
        ),
        announced.lost_by_nodes,
    ),
    _Prediction(
        "opens",
        Change(
            "ProviderNetwork",
            "a node's addresses on its NIC move to the bridge, so that node and its pods reach the underlay pods",
            "To prevent that, give those a NetworkPolicy",
            _provider_networks_in_userspace,
        ),
        announced.of_provider_network,
    ),
)


def _gets_unrequested_routes(vpc: Vpc) -> bool:
    has_bfd_routes = vpc.spec.enable_external and vpc.spec.enable_bfd and not vpc.status.default
    return has_bfd_routes and not vpc.metadata.annotation(DEFAULT_ROUTE)


def _is_full_pool(pool: IPPool) -> bool:
    status = pool.status
    families = ((status.v4_using_ips, status.v4_available_ips), (status.v6_using_ips, status.v6_available_ips))
    return bool(pool.spec.namespaces) and any(used and not free for used, free in families)


_BLOCKING_CHANGES: Final = (
    Change(
        "NetworkPolicy",
        "it has rules of a direction that policyTypes omits, which would open",
        "Add that direction there",
        each(NetworkPolicy, _has_unlisted_direction),
    ),
    Change(
        "Pod",
        "it has an internal port, which Kube-OVN 1.15 removed",
        "Recreate it with a veth pair",
        each(Pod, lambda pod: pod.metadata.annotation(annotation("pod_nic_type")) == "internal-port"),
    ),
    Change(
        "Vpc",
        "default routes would replace its routes with BFD, so all its subnets would reach the external gateway",
        f"Add policyRoutes that drop what must not leave, and annotate it with {DEFAULT_ROUTE}=true",
        each(Vpc, _gets_unrequested_routes),
    ),
    Change(
        "IPPool",
        "it is full, and as since Kube-OVN 1.15, new pods of its namespaces would wait",
        "Add addresses to it",
        each(IPPool, _is_full_pool),
        until_minor=14,
    ),
    Change(
        "SwitchLBRule",
        "as since Kube-OVN 1.15, OVN would check the health of its endpoints",
        f"Annotate it with {health_checks.NOTE}=false, or with true to accept that",
        each(SwitchLBRule, lambda rule: rule.spec.endpoints and not rule.metadata.annotation(health_checks.NOTE)),
        until_minor=14,
    ),
)


def _running(cluster: _Cluster) -> Running:
    return cluster if isinstance(cluster, Running) else Running(cluster)


def _difference(change: Change, found: Iterable[Affected], traffic: Traffic = "") -> Difference:
    return Difference(change.condition, tuple(entry.key for entry in found), change.effect, change.advice, traffic)


def blockers(objects: _Cluster, minor: int = NEWEST_MINOR) -> Iterator[str]:
    """Yield the objects with which a migration would open or cut connections, and which the operator can correct."""
    return (str(_difference(*found)) for found in in_cluster(_BLOCKING_CHANGES, _running(objects), minor))


def _predicted(running: Running, minor: int) -> Iterator[tuple[_Prediction, list[Affected]]]:
    for prediction in _PREDICTIONS:
        yield from ((prediction, found) for _, found in in_cluster([prediction.change], running, minor))


def of_objects(objects: _Cluster, minor: int = NEWEST_MINOR) -> Iterator[Difference]:
    """Yield the differences that follow from the objects."""
    for prediction, found in _predicted(_running(objects), minor):
        yield _difference(prediction.change, found, prediction.traffic)


def announcements(objects: _Cluster, minor: int = NEWEST_MINOR) -> Iterator[Announcement]:
    """Yield the changes of connections that follow from the same differences."""
    running = _running(objects)
    for prediction, found in _predicted(running, minor):
        for entry in found:
            for effect, target, source in prediction.connections(running, entry.key):
                yield Announcement(effect, target, prediction.change.effect, source)


def of_obstacles(obstacles: Iterable[Obstacle]) -> Iterator[Difference]:
    """Yield the settings that lose their effect."""
    for obstacle in obstacles:
        if obstacle.objects:
            yield Difference(obstacle.kind, obstacle.objects, f"{obstacle.setting}: {obstacle.effect}", obstacle.advice)
        else:
            yield Difference(f"{obstacle.kind} {obstacle.setting}", (), obstacle.effect, obstacle.advice)


def _warnings(
    state: ControllerState, exempt: Container[str], *, of_invalid: bool
) -> Iterator[tuple[str, tuple[str, ...], str]]:
    """Yield the kind, the objects and the text of each reason. The webhook would reject an invalid object."""
    warned: dict[tuple[str, str], dict[str, str]] = {}
    for kind, key in sorted(state.engine.desired.object_keys()):
        for item in state.engine.desired.items(kind, key):
            if isinstance(item, Event) and item.type == "Warning" and item.reason != REASON:
                is_invalid = kind not in exempt and any(not (fault.waits or fault.yields) for fault in item.faults)
                if is_invalid == of_invalid:
                    warned.setdefault((kind, item.reason), {})[key] = item.message
    for (kind, reason), messages in warned.items():
        message = next(iter(messages.values())).rstrip(".")
        yield kind, tuple(messages), f"ovnbridge will warn {reason}: {message}"


def invalid_objects(state: ControllerState, exempt: Container[str] = ()) -> Iterator[Difference]:
    """Yield the objects that ovnbridge would not apply. They block a migration, unless their kind is `exempt`."""
    return (Difference(*found, "Correct that first") for found in _warnings(state, exempt, of_invalid=True))


def of_dry_run(state: ControllerState, run: DryRun, exempt: Container[str] = ()) -> Iterator[Difference]:
    """Yield the other objects that will get a warning, and the floating IPs whose translation moves."""
    yield from (Difference(*found, "That can wait") for found in _warnings(state, exempt, of_invalid=False))
    moved = {
        f"{change.key[2]} of Vpc {change.key[0]}"
        for _, change in run.changes
        if isinstance(change, Update) and change.table == "NAT" and "external_mac" in change.columns
    }
    if moved:
        effect = "its translation moves to another node after the last node's turn, which ends its connections"
        yield Difference("floating IP", tuple(sorted(moved)), effect, _QUIET_TIME)


def disconnected_pods(run: DryRun, pods: Iterable[Json]) -> list[str]:
    """Return the running pods that would lose their port or get another address."""
    running = {key_of(pod): pod for pod in pods if pod.get("status", {}).get("phase") == "Running"}
    losing = set()
    deleted = {row for row, change in run.changes if isinstance(change, Delete)}
    deleted -= {row for row, change in run.changes if isinstance(change, Insert)}
    for key, pod in running.items():
        _, namespace, name = identity(pod)
        if ("Logical_Switch_Port", f"{name}.{namespace}") in deleted:
            losing.add(key)
    for (kind, key), write in run.writes:
        if kind == "Pod" and key in running and _changes_address(annotations_of(running[key]), write.body):
            losing.add(key)
    return sorted(losing)


def _changes_address(annotations: Mapping[str, str], patch: Mapping[str, Any]) -> bool:
    written = (patch.get("metadata") or {}).get("annotations") or {}
    addresses = (key for key in annotations if key.endswith(("/ip_address", "/mac_address")))
    return any(key in written and written[key] != annotations[key] for key in addresses)
