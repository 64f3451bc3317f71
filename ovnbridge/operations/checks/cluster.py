"""The doctor's cluster-wide checks. Each is a pure function from the snapshot to findings.

`CHECKS` lists them all, also those of `pods.py`, `ovn.py` and `tenants.py`. Checks that run on a node are in `node.py`.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from typing import Final

import msgspec

from ovnbridge.compile.lease import vip_subnet
from ovnbridge.compile.limits.events import KNOWN_LIMIT
from ovnbridge.compile.options import external_id, ours
from ovnbridge.compile.pods import u2o_gateway
from ovnbridge.compile.workloads.holder import alive
from ovnbridge.engine.diff import ActualRow
from ovnbridge.former import former_names
from ovnbridge.model import address
from ovnbridge.model.crd.address import IP
from ovnbridge.model.kube import Node
from ovnbridge.model.names import abridged, annotation, node_port_name
from ovnbridge.model.ovn import Key
from ovnbridge.operations.checks import limits, matches, observed
from ovnbridge.operations.checks.conflicts import conflicts
from ovnbridge.operations.checks.failures import contained, failures
from ovnbridge.operations.checks.ovn import (
    active_workarounds,
    databases,
    has_neutron,
    neutron_settings,
    version_mismatches,
)
from ovnbridge.operations.checks.pods import (
    addresses_that_differ,
    connected,
    double_addresses,
    gateways_of_before,
    hosts,
    lease_name,
    leases_without_owner,
    pods_without_network,
    ports_without_pod,
    prefixes_of_before,
)
from ovnbridge.operations.checks.tenants import (
    deleted_networks,
    exposed_vpcs,
    generated_objects,
    pools_nearly_full,
    privileged_tenants,
    unlimited_tenants,
)
from ovnbridge.operations.checks.tunnels import slow_tunnels
from ovnbridge.operations.findings import CORRECT, Check, Facts, Finding
from ovnbridge.operations.formatting import complaints, failing, key_text

_FULL: Final = 0.9
"""The fraction of used addresses at which a subnet counts as nearly full."""


def foreign_rows(facts: Facts) -> Iterator[Finding]:
    """Report rows and map entries that no object desires and that the controller preserves.

    Pods may depend on any of them, so no message may suggest deleting them.
    """
    planned = {(write.where, write.key) for write in facts.planned}
    for table, rows in sorted(facts.rows.items()):
        if table == "NB_Global":
            continue
        groups: dict[str, list[str]] = defaultdict(list)
        for key, row in rows.items():
            if (table, key) not in facts.wanted and (table, key_text(key)) not in planned:
                groups[_foreign_row_origin(facts, table, key, ActualRow("", row, None))].append(key_text(key))
        for origin, keys in sorted(groups.items()):
            check, words, action = _FOREIGN[origin]
            objects = tuple(f"{table} {name}" for name in sorted(keys))
            yield Finding(check, "note", objects, f"{len(keys)} {words}", action)
    for table, count in sorted(facts.unread.items()):
        words, action = _FOREIGN["unbuilt"][1:]
        yield Finding("foreign-rows", "note", (table,), f"{count} {words}", action)
    for entry in facts.entries:
        where = f"{entry.table} {key_text(entry.key)}"
        message = f"{len(entry.names)} {entry.column} that ovnbridge does not manage: {abridged(entry.names)}"
        yield Finding("foreign-entries", "note", (where,), message, _LEAVE)


def _foreign_row_origin(facts: Facts, table: str, key: Key, row: ActualRow) -> str:
    pod = facts.all("Pod").get(external_id(row, "pod")) if table == "Logical_Switch_Port" else None
    if (table, key) in facts.held or (pod is not None and alive(pod)):
        return "held"
    return "unbuilt" if ours(row) else "others"


_LEAVE: Final = "leave it: traffic may depend on it, and ovnbridge never touches it"
_FOREIGN: Final[Mapping[str, tuple[Check, str, str]]] = {
    "held": (
        "held-rows",
        "preserved for objects that the controller cannot apply",
        "do not delete them: running pods use them; correct the objects that the other findings name",
    ),
    "unbuilt": ("foreign-rows", "created by Kube-OVN for features that ovnbridge does not manage", _LEAVE),
    "others": ("foreign-rows", "created by another program", _LEAVE),
}


def drift(facts: Facts) -> Iterator[Finding]:
    """Report rows and objects that differ from the desired state, as `plan` does."""
    for planned in facts.planned:
        message = _DRIFTS.get(planned.verb, "differs from the desired state")
        message += f": {planned.detail}" if planned.detail else ""
        where = (planned.where, planned.key)
        yield facts.remedied("drift", "warning", (" ".join(where),), message, where)


_DRIFTS: Final = {"insert": "is missing", "create": "is missing", "delete": "should not exist"}


def chassis_and_nodes(facts: Facts) -> Iterator[Finding]:
    """Report SB chassis without a node, and nodes without a chassis."""
    if facts.southbound is None:
        return
    node_of_chassis = _nodes_of_chassis(facts)
    for name, host in sorted(facts.southbound.chassis.items()):
        if name not in node_of_chassis:
            message = f"no node is called {host}" if host else "it has no host name, and no node refers to it"
            where = ("Chassis", name)
            finding = facts.remedied("chassis-without-node", "warning", (" ".join(where),), message, where)
            action = f"only if that host is permanently removed: ovn-sbctl chassis-del {name}"
            if finding.about:
                yield finding
            elif not has_neutron(facts):  # Otherwise the chassis is probably one of OpenStack's compute hosts.
                yield msgspec.structs.replace(finding, action=action)
    sharing = {node for nodes in _shared_chassis(facts).values() for node in nodes}
    for node in sorted(set(facts.all("Node")) - set(node_of_chassis.values()) - sharing):
        message = "ovn-controller of this node has not registered"
        action = "run `ovnbridge doctor --node` there"
        yield Finding("node-without-chassis", "error", (f"Node {node}",), message, action)


def _shared_chassis(facts: Facts) -> dict[str, list[str]]:
    """Return the nodes of each chassis ID that several nodes report."""
    nodes: dict[str, list[str]] = defaultdict(list)
    for name, node in sorted(facts.all("Node").items()):
        nodes[node.metadata.annotation(annotation("chassis"))].append(name)
    return {chassis: names for chassis, names in nodes.items() if chassis and len(names) > 1}


def _duplicate_chassis(facts: Facts) -> Iterator[Finding]:
    """Report nodes with one chassis ID, as after a machine was cloned or renamed."""
    for chassis, nodes in _shared_chassis(facts).items():
        message = f"these nodes have the same chassis ID {chassis} (system-id), so the pods of only one have a network"
        action = (
            "if a machine was renamed, delete its former Node; on a clone, delete system-id.conf in OPENVSWITCH_DIR "
            "(/etc/origin/openvswitch), and then its pods ovs-ovn and ovn-controller"
        )
        node_names = tuple(f"Node {name}" for name in nodes)
        yield Finding("duplicate-chassis", "error", node_names, message, action)


def _nodes_of_chassis(facts: Facts) -> Mapping[str, str]:
    """Map chassis names to nodes, by the node's chassis annotation or else by host name."""
    nodes = facts.all("Node")
    annotated = {}
    for name, node in nodes.items():
        if chassis := node.metadata.annotation(annotation("chassis")):
            annotated[chassis] = name
    hosts = facts.southbound.chassis if facts.southbound is not None else {}
    return {name: annotated.get(name, host) for name, host in hosts.items() if name in annotated or host in nodes}


def unbound_ports(facts: Facts) -> Iterator[Finding]:
    """Report running pods whose port is unbound, bound on another node, or down."""
    if facts.southbound is None:
        return
    nodes = _nodes_of_chassis(facts)
    # Both pods of a migrating virtual machine use one port.
    places = {(lease_name(facts, pod), pod.spec.node_name) for _, pod in connected(facts)}
    for key, pod in connected(facts):
        name = lease_name(facts, pod)
        binding = facts.southbound.bindings.get(name)
        if pod.status.phase != "Running" or binding is None:
            continue
        objects = (f"Pod {key}", f"Port_Binding {name}")
        action = f"run `ovnbridge doctor --node` on {pod.spec.node_name}"
        host = nodes.get(binding.chassis, "")
        if not binding.chassis:
            yield Finding("unbound-port", "error", objects, "the pod runs, its port is on no chassis", action)
        elif (name, host) not in places:
            message = (
                f"the pod is on node {pod.spec.node_name}, its port on chassis {binding.chassis} ({host or 'no node'})"
            )
            stale = f"the agent of node {host} has not released it: run `ovnbridge doctor --node` there"
            yield Finding("port-on-wrong-chassis", "error", objects, message, stale if host else action)
        elif not binding.up:
            yield Finding("port-down", "error", objects, "the port is bound but not up", action)


def subnets_nearly_full(facts: Facts) -> Iterator[Finding]:
    """Report subnets that use at least 90 % of the addresses of a family."""
    for name, usage in sorted(facts.usage.items()):
        subnet = facts.all("Subnet").get(name)
        if subnet is None:
            continue
        v4, v6 = address.split(subnet.spec.cidr_block)
        for version, cidr, left in ((4, v4, usage.v4_available), (6, v6, usage.v6_available)):
            using = usage.using_of(version)
            whole = using + left
            if cidr and whole and using >= _FULL * whole:
                message = f"{using} of {whole} IPv{version} addresses of {cidr} are in use, {left} remain"
                action = "widen spec.cidrBlock, or add a subnet"
                yield Finding("subnet-nearly-full", "warning", (f"Subnet {name}",), message, action)


def failing_conditions(facts: Facts) -> Iterator[Finding]:
    """Report objects with a failing status condition."""
    for kind, objects in sorted(facts.objects.items()):
        for key, value in sorted(objects.items()):
            for message in failing(value):
                action = f"see `kubectl describe node {key}`" if kind == "Node" else CORRECT
                yield Finding("failing-condition", "warning", (f"{kind} {key}",), message, action)


def gateways_not_ready(facts: Facts) -> Iterator[Finding]:
    """Report NAT gateways that do not forward, or have no working standby. The kind has no conditions."""
    for gateway in facts.gateways:
        if gateway.problem:
            action = f"see `kubectl describe vpc-nat-gateway {gateway.name}`"
            yield Finding("gateway-not-ready", "warning", (f"{gateway.kind} {gateway.name}",), gateway.problem, action)


def refusals(facts: Facts) -> Iterator[Finding]:
    """Report objects for which the controller currently emits a Warning event that no condition repeats."""
    for (kind, key), warnings in sorted(facts.warnings.items()):
        known = complaints(facts.all(kind).get(key))
        elsewhere = (*limits.REASONS, "NotApplied:", KNOWN_LIMIT, u2o_gateway.REASON)  # in other checks
        for text in (text for text in warnings if text not in known and not text.startswith(elsewhere)):
            yield Finding("refused", "error", (f"{kind} {key}",), text, CORRECT)


def known_limits(facts: Facts) -> Iterator[Finding]:
    """Report the valid objects that a known limit keeps from working fully."""
    for (kind, key), warnings in sorted(facts.warnings.items()):
        for reason, _, text in (warning.partition(": ") for warning in warnings):
            if reason == KNOWN_LIMIT:
                message, _, action = text.rpartition(": ")
                yield Finding("known-limit", "note", (f"{kind} {key}",), message, action)


def nodes_without_join(facts: Facts) -> Iterator[Finding]:
    """Report nodes that have no join address, or whose annotation differs from their IP object."""
    for name, node in sorted(facts.all("Node").items()):
        if not isinstance(node, Node):
            continue
        lease = facts.all("IP").get(node_port_name(name))
        annotated = node.metadata.annotation(annotation("ip_address"))
        objects = (f"Node {name}", f"IP {node_port_name(name)}")
        if lease is None:
            message = "there is no IP object for its ovn0"
            yield facts.remedied("node-without-join", "error", objects, message, ("IP", node_port_name(name)))
        elif [*hosts(annotated)] != [*hosts(lease.spec.v4_ip_address, lease.spec.v6_ip_address)]:
            message = f"the annotation has {annotated or 'no address'}, the IP object has {lease.spec.ip_address}"
            yield facts.remedied("node-without-join", "error", objects, message, ("Node", name))


def stuck_deletions(facts: Facts) -> Iterator[Finding]:
    """Report objects whose deletion is blocked by a finalizer, and what they wait for."""
    for kind, objects in sorted(facts.objects.items()):
        for key, value in sorted(objects.items()):
            if kind == "Pod" or not value.metadata.deleting or not value.metadata.finalizers:
                continue
            users = _objects_using(facts, kind, key)
            waits = f"waits for {', '.join(users[:5])}" if users else "nothing uses it any more"
            message = f"deletion was requested at {value.metadata.deletion_timestamp}; {waits}"
            finding = facts.remedied("stuck-deletion", "warning", (f"{kind} {key}", *users[:5]), message, (kind, key))
            if not finding.about:
                if users:
                    action = _COMPLETION[kind]
                else:
                    finalizers = ", ".join(value.metadata.finalizers)
                    action = f"its finalizers are {finalizers}: the controllers that added them must remove them"
                finding = msgspec.structs.replace(finding, action=action)
            yield finding


_COMPLETION: Final = {
    "Subnet": (
        "deletion completes when their pods have terminated and all Vips and reservations are deleted; "
        "never delete the IP of a running pod"
    ),
    "Vpc": "deletion completes when these subnets are deleted",
    "TenantNetwork": "deletion completes when the pods and machines in its subnets are deleted: see its conditions",
    "IP": "deletion completes when the pod has terminated",
}
"""What completes a deletion, for each kind that `_objects_using` handles."""


def _objects_using(facts: Facts, kind: str, key: str) -> list[str]:
    if kind == "Subnet":
        leases = [f"IP {name}" for name, ip in facts.all("IP").items() if isinstance(ip, IP) and ip.spec.subnet == key]
        vips = [f"Vip {name}" for name, vip in facts.all("Vip").items() if vip_subnet(vip) == key]
        return sorted(leases + vips)
    if kind == "Vpc":
        return sorted(f"Subnet {name}" for name, subnet in facts.all("Subnet").items() if subnet.spec.vpc == key)
    if kind == "TenantNetwork":
        return generated_objects(facts, key)
    if kind == "IP":
        holder = facts.all("IP")[key].spec
        pod = f"{holder.namespace}/{holder.pod_name}"
        return [f"Pod {pod}"] if pod in facts.all("Pod") else []
    return []


CHECKS: Final[tuple[Callable[[Facts], Iterator[Finding]], ...]] = (
    double_addresses,
    addresses_that_differ,
    prefixes_of_before,
    gateways_of_before,
    leases_without_owner,
    pods_without_network,
    ports_without_pod,
    nodes_without_join,
    _duplicate_chassis,
    chassis_and_nodes,
    version_mismatches,
    observed.observations,
    observed.progress,
    observed.pods_that_cannot_start,
    observed.node_ports_down,
    observed.ports_without_gateway,
    unbound_ports,
    subnets_nearly_full,
    pools_nearly_full,
    limits.tunnel_keys_low,
    limits.cluster_size,
    limits.unsupported_settings,
    active_workarounds,
    neutron_settings,
    exposed_vpcs,
    unlimited_tenants,
    slow_tunnels,
    privileged_tenants,
    matches.unresolved_matches,
    failing_conditions,
    gateways_not_ready,
    stuck_deletions,
    deleted_networks,
    conflicts,
    failures,
    databases,
    refusals,
    known_limits,
    drift,
    foreign_rows,
)


def examine(facts: Facts) -> list[Finding]:
    """Run all checks, and omit duplicates.

    A rejection is omitted if `pod-without-lease` includes it, and drift is omitted if another finding names the same
    write.
    """
    findings: list[Finding] = []
    for check in CHECKS:
        if check not in (refusals, drift):
            findings += contained(check, facts)
    reported = {finding.objects[0] for finding in findings if finding.check == "pod-without-lease"}
    findings += [finding for finding in refusals(facts) if finding.objects[0] not in reported]
    written = {finding.about for finding in findings if finding.about}
    return findings + [finding for finding in drift(facts) if finding.objects[0] not in written]


def examine_objects(facts: Facts) -> list[Finding]:
    """Run the checks that need only Kubernetes objects and no database."""
    checks = (
        double_addresses,
        subnets_nearly_full,
        pools_nearly_full,
        limits.unsupported_settings,
        failing_conditions,
        refusals,
        gateways_not_ready,
        stuck_deletions,
        deleted_networks,
        conflicts,
        failures,
        _duplicate_chassis,
    )
    return [finding for check in checks for finding in contained(check, facts)]


former_names(
    __name__,
    databases="ovnbridge.operations.checks.ovn:databases",
    version_mismatches="ovnbridge.operations.checks.ovn:version_mismatches",
)
