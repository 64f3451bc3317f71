"""Finds the objects of a cluster whose traffic ovnbridge treats differently from Kube-OVN.

`docs/reference/differences.md` lists all differences. These are the ones that follow from an object's fields, or from
the rows and events that a dry run of the controller yields.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final, NamedTuple

import msgspec

from ovnbridge.compile.services import health_checks
from ovnbridge.controller import ControllerState
from ovnbridge.engine.diff import Delete, Insert, Update
from ovnbridge.engine.items import Event
from ovnbridge.model.names import DEFAULT_ROUTE, ROUTED_FROM_NODES, abridged, annotation
from ovnbridge.model.unsupported import REASON
from ovnbridge.operations.dry_run import DryRun
from ovnbridge.operations.formatting import key_text
from ovnbridge.operations.installation.cluster import Json, annotations_of, identity, key_of, labels_of
from ovnbridge.operations.installation.parts import NEWEST_MINOR
from ovnbridge.operations.migration.traffic_report import Announcement, Effect
from ovnbridge.operations.obstacles import Obstacle
from ovnbridge.settings import comma_list


class Difference(msgspec.Struct, frozen=True):
    """What changes for some objects of a kind, and what the operator can do."""

    kind: str
    objects: tuple[str, ...]
    effect: str
    advice: str

    def __str__(self) -> str:
        subject = f"{self.kind} {abridged(self.objects)}" if self.objects else self.kind
        return f"{subject}: {self.effect}. {self.advice}."


class _Rule(NamedTuple):
    kind: str
    applies: Callable[[Json, Json], object]
    """Gets an object's spec, and the object."""
    effect: str
    advice: str
    until_minor: float = math.inf
    """The last release of Kube-OVN that differs."""
    announces: tuple[tuple[Effect, str], ...] = ()
    """What the traffic test can find, and the words in such a line. `{}` is the object."""


def _has_unlisted_direction(spec: Json, _: Json) -> bool:
    types = spec.get("policyTypes") or ("Ingress", "Egress")
    return any(spec.get(direction.lower()) and direction not in types for direction in ("Ingress", "Egress"))


def _has_named_port(spec: Json, _: Json) -> bool:
    rules = (*(spec.get("ingress") or ()), *(spec.get("egress") or ()))
    return any(isinstance(port.get("port"), str) for rule in rules for port in rule.get("ports") or ())


def limits_egress(spec: Json, _: Json) -> bool:
    """Return whether a SecurityGroup has an egress rule for some destinations only."""
    return any(rule.get("remoteAddress") not in ("0.0.0.0/0", "::/0") for rule in spec.get("egressRules") or ())


def _is_default_vpc(vpc: Json) -> bool:
    return bool((vpc.get("status") or {}).get("default"))


def _is_local(policy: str) -> Callable[[Json, Json], bool]:
    return lambda spec, _: spec.get(policy) == "Local"


_AFTER_BALANCING: Final = "egress rules apply after load balancing"
_QUIET_TIME: Final = "Migrate at a quiet time"
_RULES: Final = (
    _Rule(
        "NetworkPolicy",
        _has_named_port,
        "a named port means each destination pod's own number, not the first pod's",
        "Check the pods that use another number",
    ),
    _Rule(
        "SecurityGroup",
        limits_egress,
        _AFTER_BALANCING,
        "Allow a Service's backends, not its cluster IP",
    ),
    _Rule(
        "Subnet",
        lambda spec, _: spec.get("enableEcmp") and "," in spec.get("gatewayNode", ""),
        "a pod can move to another gateway once, which ends its connections to the outside",
        _QUIET_TIME,
    ),
    _Rule(
        "Subnet",
        lambda spec, _: spec.get("private"),
        "policies and ACLs also apply to connections through a node port",
        "Allow the join subnet in the policies of such backends",
    ),
    _Rule(
        "Subnet",
        lambda spec, _: spec.get("enableDHCP") and spec.get("provider", "").endswith(".ovn"),
        "a virtual machine with several interfaces gets a router by DHCP on only one",
        "To keep this subnet's, set router in dhcpV4Options",
    ),
    _Rule(
        "IPPool",
        lambda spec, _: spec.get("namespaces"),
        "as since Kube-OVN 1.15, the pods of its namespaces wait when it is full",
        "Check its size",
        until_minor=14,
    ),
    _Rule(
        "OvnFip",
        lambda spec, _: spec.get("type") == "centralized",
        "the translation moves to the gateway node once",
        _QUIET_TIME,
    ),
    _Rule(
        "VpcNatGateway",
        lambda spec, _: True,
        "traffic that no rule translates is dropped, not forwarded",
        "Add a rule for each pod that uses the gateway",
    ),
    _Rule(
        "Service",
        _is_local("internalTrafficPolicy"),
        "pods reach only the endpoints of their own node",
        "Check that each node has one",
        announces=(("lost", " to Service {} ("),),
    ),
    _Rule(
        "Service",
        _is_local("externalTrafficPolicy"),
        "other nodes and their pods also reach its node ports",
        "To prevent that, give its backends a NetworkPolicy",
        announces=(("opened", " of Service {} on "),),
    ),
    _Rule(
        "Service",
        lambda _, service: "service.kubernetes.io/service-proxy-name" in labels_of(service),
        "OVN leaves the Service to the proxy that its label names",
        "Check that this proxy runs",
    ),
)


def _gets_unrequested_routes(spec: Json, vpc: Json) -> bool:
    has_bfd_routes = spec.get("enableExternal") and spec.get("enableBfd") and not _is_default_vpc(vpc)
    return bool(has_bfd_routes) and DEFAULT_ROUTE not in annotations_of(vpc)


def _is_full_pool(spec: Json, pool: Json) -> bool:
    status = pool.get("status") or {}
    families = [family for family in ("v4", "v6") if status.get(f"{family}UsingIPs")]
    return bool(spec.get("namespaces")) and not all(status.get(f"{family}AvailableIPs") for family in families)


_BLOCKING_RULES: Final = (
    _Rule(
        "Vpc",
        _gets_unrequested_routes,
        "default routes would replace its routes with BFD, so all its subnets would reach the external gateway",
        f"Annotate it with {DEFAULT_ROUTE}=true, and add policyRoutes that drop what must not leave",
    ),
    _Rule(
        "IPPool",
        _is_full_pool,
        "it is full, and as since Kube-OVN 1.15, new pods of its namespaces would wait",
        "Add addresses to it",
        until_minor=14,
    ),
    _Rule(
        "SwitchLBRule",
        lambda spec, rule: spec.get("endpoints") and health_checks.NOTE not in annotations_of(rule),
        "as since Kube-OVN 1.15, OVN would check the health of its endpoints",
        f"Annotate it with {health_checks.NOTE}=false, or with true to accept that",
        until_minor=14,
    ),
)


def _affected(rule: _Rule, objects: Mapping[str, list[Json]]) -> list[Json]:
    return [manifest for manifest in objects.get(rule.kind, ()) if rule.applies(manifest.get("spec") or {}, manifest)]


def blockers(objects: Mapping[str, list[Json]], minor: int = NEWEST_MINOR) -> Iterator[str]:
    """Yield the objects with which a migration would open or cut connections, and which the operator can correct."""
    policies = [policy for policy in objects["NetworkPolicy"] if _has_unlisted_direction(policy["spec"], policy)]
    if policies:
        names = abridged(list(map(key_of, policies)))
        yield f"NetworkPolicy {names} has rules of a direction that policyTypes omits, which would open. Add it there."
    pods = [pod for pod in objects["Pod"] if annotations_of(pod).get(annotation("pod_nic_type")) == "internal-port"]
    if pods:
        names = abridged(list(map(key_of, pods)))
        yield f"Pod {names} has an internal port, which Kube-OVN 1.15 removed. Recreate it with a veth pair."
    yield from map(str, _by_rules(_BLOCKING_RULES, objects, minor))


def _by_rules(rules: Iterable[_Rule], objects: Mapping[str, list[Json]], minor: int) -> Iterator[Difference]:
    for rule in rules:
        affected = _affected(rule, objects)
        if affected and minor <= rule.until_minor:
            yield Difference(rule.kind, tuple(map(key_of, affected)), rule.effect, rule.advice)


def announcements(objects: Mapping[str, list[Json]]) -> Iterator[Announcement]:
    """Yield the changes of connections that follow from the differences."""
    for rule in _RULES:
        for effect, words in rule.announces:
            for manifest in _affected(rule, objects):
                yield Announcement(effect, words.format(key_of(manifest)), rule.effect)
    limited = {key_of(group) for group in objects.get("SecurityGroup", ()) if limits_egress(group["spec"], group)}
    for pod in objects["Pod"]:
        if not limited.isdisjoint(comma_list(annotations_of(pod).get(annotation("security_groups"), ""))):
            yield Announcement("lost", f"pod {key_of(pod)} to Service ", _AFTER_BALANCING)
            yield Announcement("opened", f"pod {key_of(pod)} to Service ", _AFTER_BALANCING)


def floating_ips_beside_gateways(objects: Mapping[str, list[Json]]) -> Iterator[Json]:
    """Yield the floating IPs in VPCs in which another gateway takes egress."""
    default = next((key_of(vpc) for vpc in objects.get("Vpc", ()) if _is_default_vpc(vpc)), "")
    nat_gateways = {key_of(gateway): gateway["spec"] for gateway in objects.get("VpcNatGateway", ())}
    takers = {
        name: spec for name, spec in nat_gateways.items() if spec.get("internalSubnets") or spec.get("internalCIDRs")
    }
    takers |= {key_of(gateway): gateway["spec"] for gateway in objects.get("VpcEgressGateway", ())}
    for rule in (*objects.get("OvnFip", ()), *objects.get("IptablesFIPRule", ())):
        status = rule.get("status") or {}
        own = status.get("natGwDp", "")
        vpc = status.get("vpc") or nat_gateways.get(own, {}).get("vpc")
        if any(name != own and (spec.get("vpc") or default) == vpc for name, spec in takers.items()):
            yield rule


def of_objects(objects: Mapping[str, list[Json]], minor: int = NEWEST_MINOR) -> Iterator[Difference]:
    """Yield the differences that follow from fields. `objects` has the cluster's objects by kind."""
    yield from _by_rules(_RULES, objects, minor)
    if floating := tuple(map(key_of, floating_ips_beside_gateways(objects))):
        effect = "its address leaves through it, also if another gateway has that address"
        yield Difference("floating IP", floating, effect, "To keep the gateway, delete the floating IP")
    custom = {key_of(vpc) for vpc in objects.get("Vpc", ()) if not _is_default_vpc(vpc)}
    served = [one for one in objects.get("Service", ()) if one["spec"].get("clusterIP") != "None"]
    if services := [one for one in served if annotations_of(one).get(annotation("vpc")) in custom]:
        effect = "nodes reject connections to a Service of a custom VPC"
        advice = f"If they have routes to its Subnet, annotate that with {ROUTED_FROM_NODES}=true"
        yield Difference("Service", tuple(map(key_of, services)), effect, advice)


def of_obstacles(obstacles: Iterable[Obstacle]) -> Iterator[Difference]:
    """Yield the settings that lose their effect."""
    for obstacle in obstacles:
        if obstacle.objects:
            yield Difference(obstacle.kind, obstacle.objects, f"{obstacle.setting}: {obstacle.effect}", obstacle.advice)
        else:
            yield Difference(f"{obstacle.kind} {obstacle.setting}", (), obstacle.effect, obstacle.advice)


def of_dry_run(state: ControllerState, run: DryRun) -> Iterator[Difference]:
    """Yield the objects that will get a warning, and the router ports whose gateway node changes."""
    warned: dict[tuple[str, str], dict[str, str]] = {}
    for kind, key in sorted(state.engine.desired.object_keys()):
        for item in state.engine.desired.items(kind, key):
            if isinstance(item, Event) and item.type == "Warning" and item.reason != REASON:
                warned.setdefault((kind, item.reason), {})[key] = item.message
    for (kind, reason), messages in warned.items():
        message = next(iter(messages.values())).rstrip(".")
        yield Difference(kind, tuple(messages), f"ovnbridge will warn {reason}: {message}", "Correct that first")
    moved = {
        key_text(change.key)[: -len("-00000000-0000-0000-0000-000000000000")]
        for _, change in run.changes
        if isinstance(change, Update) and change.table == "Gateway_Chassis" and "priority" in change.columns
    }
    if moved:
        effect = "the gateway nodes get another order, which can end translated connections"
        yield Difference("router port", tuple(sorted(moved)), effect, _QUIET_TIME)


def disconnected_pods(run: DryRun, pods: Iterable[Json]) -> list[str]:
    """Return the running pods that would lose their port or get another address."""
    running = {key_of(pod): pod for pod in pods if pod.get("status", {}).get("phase") == "Running"}
    affected = set()
    deleted = {row for row, change in run.changes if isinstance(change, Delete)}
    deleted -= {row for row, change in run.changes if isinstance(change, Insert)}
    for key, pod in running.items():
        _, namespace, name = identity(pod)
        if ("Logical_Switch_Port", f"{name}.{namespace}") in deleted:
            affected.add(key)
    for (kind, key), write in run.writes:
        if kind == "Pod" and key in running and _changes_address(annotations_of(running[key]), write.body):
            affected.add(key)
    return sorted(affected)


def _changes_address(annotations: Mapping[str, str], patch: Mapping[str, Any]) -> bool:
    written = (patch.get("metadata") or {}).get("annotations") or {}
    addresses = (key for key in annotations if key.endswith(("/ip_address", "/mac_address")))
    return any(key in written and written[key] != annotations[key] for key in addresses)
