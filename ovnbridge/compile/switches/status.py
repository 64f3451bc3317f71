"""Computes a Subnet's status: conditions, address counts, active gateway and the subnet's own addresses.

This is a separate unit, so that allocating an address does not recompile the switch.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterator
from typing import Final

import msgspec

from ovnbridge.compile import delays
from ovnbridge.compile.lease import COUNTED
from ovnbridge.compile.options import options
from ovnbridge.compile.policies.subnet_acls import ACLS_FAILED, acls_fault
from ovnbridge.compile.problem import REFUSED, problem_key
from ovnbridge.compile.problem import TABLE as ROW_PROBLEMS
from ovnbridge.compile.subnets.foreign import ExistingRouter, is_external
from ovnbridge.compile.subnets.spec import CENTRALIZED, INVALID, SubnetProblem, accepted_spec
from ovnbridge.compile.subnets.view import (
    DELAYED,
    SubnetView,
    active_gateways,
    checked,
    closing,
    closing_without_ips,
    clusters_own,
    gateway_nodes,
    has_gateways,
    holders_of,
    is_broken,
    leaving,
)
from ovnbridge.compile.subnets.vlan import Waiting
from ovnbridge.compile.switches.dhcp import dhcp_key, row_key
from ovnbridge.compile.switches.multicast import querier_lease
from ovnbridge.compile.switches.u2o import waits_for_former_router
from ovnbridge.compile.unsupported import with_condition
from ovnbridge.compile.vpcs.evpn import status as evpn_status
from ovnbridge.compile.vpcs.evpn.owners import Owner
from ovnbridge.engine.feature import Fact, Feature, Kind
from ovnbridge.engine.items import Event, Fault, Item, Status, warning
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.ipam import Refusal, SubnetUsage
from ovnbridge.model import address
from ovnbridge.model.crd.base import MAX_COUNTED, Condition
from ovnbridge.model.crd.subnet import (
    NatOutgoingPolicyRule,
    NatOutgoingPolicyRuleStatus,
    Subnet,
    SubnetSpec,
    SubnetStatus,
)
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.names import LABEL_SUBNET, label_value, mcast_owner, u2o_owner
from ovnbridge.model.resource import SUBNET

DELETING: Final = "SubnetInUse"
"""Condition reason of a subnet whose deletion waits for addresses in use."""
_MAX_HOLDERS: Final = 10
DHCP_ROWS: Final = "DHCPRow"
"""World table: the UUID of each existing DHCP_Options row. Key: `dhcp_key`."""


def _subnet_status(reader: Reader, name: str) -> Iterator[Item]:
    """Compile a Subnet's status. Ready is written only after its rows are committed."""
    subnet = reader.get(Subnet, name)
    if subnet is None or reader.query(leaving, name):
        return  # The switch is being removed, so the status must not report Ready.
    view = reader.query(checked, name)
    spec = reader.query(accepted_spec, name)
    problem = _deletion_blocked(reader, name)
    if problem is None:
        if view is None or isinstance(view, Waiting) or _waits_for_default_vpc(reader, view):
            return  # A subnet that waits for its Vlan or for the default Vpc keeps its conditions.
        problem = view if isinstance(view, SubnetProblem) else _not_ready(reader, name, view, spec)
    if problem is None and isinstance(view, SubnetView) and not _is_complete(reader, view, spec):
        return
    if subnet.metadata.deleting and clusters_own(name, options(reader)):
        message = "the cluster requires this subnet: it is not deleted and keeps working"
        yield Event("Subnet", name, "Warning", "DeletionRefused", message)
    reason = _success_reason(view, spec)
    conditions = evpn_status.conditions(reader, Owner("Subnet", name), _conditions(problem, reason, subnet))
    status = msgspec.structs.replace(subnet.status, conditions=with_condition(reader, subnet, conditions))
    if problem is None:
        yield Event("Subnet", name, "Normal", reason, "")
    elif problem.reason == DELETING or (isinstance(view, SubnetView) and problem.reason not in (ACLS_FAILED, REFUSED)):
        yield warning("Subnet", name, problem.reason, problem.fault)
    if isinstance(view, SubnetView) and isinstance(spec, SubnetSpec):
        status = _with_counts(reader, view, status)
        status = _with_gateway(reader, view, status)
        before = subnet.status.activate_gateway
        after = status.activate_gateway
        if before and after and before != after:
            message = f"gateway node changes from {before} to {after}"
            yield Event("Subnet", name, "Normal", "SubnetGatewayNodeChanged", message)
        status = _with_u2o(reader, view, status)
        status = _with_own_addresses(reader, view, spec, status)
        status = msgspec.structs.replace(status, nat_outgoing_policy_rules=_nat_rules(name, spec))
    yield Status("Subnet", name, status, after_commit=problem is None)


def _waits_for_default_vpc(reader: Reader, view: SubnetView | SubnetProblem) -> bool:
    """Return whether a subnet is in the default Vpc, which the controller has yet to create."""
    if isinstance(view, SubnetProblem) or not view.is_ovn:
        return False
    return view.vpc == options(reader).cluster_router and reader.get(Vpc, view.vpc) is None


def _is_complete(reader: Reader, view: SubnetView, spec: object) -> bool:
    """Return whether the subnet's own addresses and its counts are known. Clients read them once it is Ready."""
    if view.is_ovn and view.u2o and not view.u2o_ip:
        return False
    snoops = view.is_ovn and bool(view.cidr_block) and isinstance(spec, SubnetSpec) and spec.enable_multicast_snoop
    if snoops and querier_lease(reader, view.name) is None:
        return False
    config = reader.get(COUNTED, view.name)
    return config is not None and (config.cidr_block, config.exclude_ips) == (view.cidr_block, view.exclude_ips)


def _deletion_blocked(reader: Reader, name: str) -> SubnetProblem | None:
    """Return the error that lists what blocks a subnet's deletion, or None if it is not being deleted."""
    if not reader.query(closing, name):
        return None
    if closing_without_ips(reader, name) and delays.is_delayed(reader, "Subnet", name):
        return DELAYED
    usage = reader.get(SubnetUsage, name)
    if usage is None or usage.using > _MAX_HOLDERS:
        # Listing holders would scan all of them again each time one is deleted.
        holders = f"more addresses than can be listed here: kubectl get ip,vip -l {LABEL_SUBNET}={label_value(name)}"
    else:
        names: list[str] = []
        for kind, keys in holders_of(reader, name).items():
            names += [f"{kind} {key}" for key in keys]
        holders = ", ".join(names)
    return _transient(DELETING, "", f"the subnet is being deleted, allocates no new address, and waits for {holders}")


def _transient(reason: str, field: str, message: str) -> SubnetProblem:
    """Return an error that can resolve without a change to the subnet."""
    return SubnetProblem(reason, Fault(field, message, waits=True))


def _success_reason(view: object, spec: object) -> str:
    """Return the condition reason for success. These match Kube-OVN's, because users filter by them."""
    if isinstance(view, SubnetView) and not view.is_ovn:
        return "SetNonOvnSubnetSuccess"
    private = isinstance(spec, SubnetSpec) and spec.private
    return "SetPrivateLogicalSwitchSuccess" if private else "ResetLogicalSwitchAclSuccess"


def _with_counts(reader: Reader, view: SubnetView, status: SubnetStatus) -> SubnetStatus:
    usage = reader.get(SubnetUsage, view.name)
    if usage is None:
        return status
    v4, v6 = address.split(view.cidr_block)
    return msgspec.structs.replace(
        status,
        v4_available_ips=_available_count(view, usage, v4),
        v4_available_ip_range=usage.v4_available_range,
        v4_using_ips=usage.using_of(4) if v4 else 0,
        v4_using_ip_range=usage.v4_using_range,
        v6_available_ips=_available_count(view, usage, v6),
        v6_available_ip_range=usage.v6_available_range,
        v6_using_ips=usage.using_of(6) if v6 else 0,
        v6_using_ip_range=usage.v6_using_range,
    )


def _available_count(view: SubnetView, usage: SubnetUsage, cidr: str) -> int:
    """Return the number of free addresses in one CIDR."""
    if not cidr:
        return 0
    net = address.network(cidr)
    excluded = sum(high - low + 1 for low, high in address.exclude_ranges(view.exclude_ips, net))
    return min(max(0, address.address_count(net) - excluded - usage.using_of(net.version)), MAX_COUNTED)


def _with_gateway(reader: Reader, view: SubnetView, status: SubnetStatus) -> SubnetStatus:
    if view.enable_ecmp:
        return msgspec.structs.replace(status, activate_gateway="")
    nodes = reader.query(gateway_nodes, view.name)
    active = reader.query(active_gateways, view.name)
    previous = status.activate_gateway if status.activate_gateway in nodes else ""
    return msgspec.structs.replace(status, activate_gateway=active[0] if active else previous)


def _with_u2o(reader: Reader, view: SubnetView, status: SubnetStatus) -> SubnetStatus:
    """Return the status with the router's port in the underlay. The old port stays while the spec's VPC is missing."""
    if reader.query(is_broken, view.name):
        return status
    return msgspec.structs.replace(
        status,
        u2o_interconnection_ip=view.u2o_ip,
        u2o_interconnection_mac=view.u2o_mac,
        u2o_interconnection_vpc=view.vpc if view.u2o_ip else "",
    )


def _with_own_addresses(reader: Reader, view: SubnetView, spec: SubnetSpec, status: SubnetStatus) -> SubnetStatus:
    """Return the status with the querier's addresses and the UUIDs of the DHCP_Options rows."""
    querier = None
    if spec.enable_multicast_snoop and view.is_ovn:
        querier = querier_lease(reader, view.name)
    uuids = {4: "", 6: ""}
    if spec.enable_dhcp and view.is_ovn:
        for version in uuids:
            uuids[version] = reader.get(DHCP_ROWS, dhcp_key(row_key(view.name, f"IPv{version}"))) or ""
    return msgspec.structs.replace(
        status,
        mcast_querier_ip=querier.spec.ip_address if querier is not None else "",
        mcast_querier_mac=querier.spec.mac_address if querier is not None else "",
        dhcp_v4_options_uuid=uuids[4],
        dhcp_v6_options_uuid=uuids[6],
    )


def _nat_rules(name: str, spec: SubnetSpec) -> tuple[NatOutgoingPolicyRuleStatus, ...]:
    if not spec.nat_outgoing:
        return ()
    return tuple(
        NatOutgoingPolicyRuleStatus(match=rule.match, action=rule.action, rule_id=rule_id(name, number, rule))
        for number, rule in enumerate(spec.nat_outgoing_policy_rules)
    )


def rule_id(subnet: str, number: int, rule: NatOutgoingPolicyRule) -> str:
    """Return a NAT rule's ID: the first 12 hex digits of SHA-256(subnet name + index + JSON of the rule)."""
    match = {"srcIPs": rule.match.src_ips, "dstIPs": rule.match.dst_ips}
    value = {"match": {side: text for side, text in match.items() if text}, "action": rule.action}
    text = json.dumps(value, separators=(",", ":"), ensure_ascii=False)
    return hashlib.sha256(f"{subnet}{number}{text}".encode()).hexdigest()[:12]


def _conditions(problem: SubnetProblem | None, reason: str, subnet: Subnet) -> tuple[Condition, ...]:
    if problem is not None:
        # Only an error in the subnet's own spec makes it invalid.
        validated = "False" if problem.reason == INVALID else "True"
        states = (("Validated", validated), ("Ready", "False"), ("Error", "True"))
        message = problem.fault.message
        generation = max(1, subnet.metadata.generation)
        return tuple(
            Condition(type=kind, status=state, reason=problem.reason, message=message, observed_generation=generation)
            for kind, state in states
        )
    return (
        Condition(type="Validated", status="True", reason=reason),
        Condition(type="Ready", status="True", reason=reason),
        Condition(type="Error", status="Unknown", reason="Init", message="Not Observed"),
    )


def _not_ready(reader: Reader, name: str, view: SubnetView, spec: object) -> SubnetProblem | None:
    """Return why a valid subnet is not ready, or None."""
    if not view.is_ovn:
        return None
    if reader.get(Vpc, view.vpc) is None:
        return _transient(INVALID, "spec.vpc", f"vpc {view.vpc} does not exist")
    if view.needs_router and reader.query(is_external, view.vpc) and reader.get(ExistingRouter, view.vpc) is None:
        return _transient(
            "RouterNotFound", "spec.vpc", f"router {view.vpc} does not exist: another program must create it"
        )
    rejection = reader.get(ROW_PROBLEMS, problem_key("Subnet", name))
    if rejection is not None:
        return _transient(REFUSED, "", rejection)
    fault = acls_fault(reader, spec) if isinstance(spec, SubnetSpec) else None
    if fault is not None:
        return SubnetProblem(ACLS_FAILED, fault)
    return _own_address_problem(reader, name, view, spec) or _gateway_problem(reader, name, view)


def _own_address_problem(reader: Reader, name: str, view: SubnetView, spec: object) -> SubnetProblem | None:
    """Return why the address of a subnet's U2O port or multicast querier cannot be allocated."""
    owners = []
    if view.u2o:
        owners.append(u2o_owner(view.vpc, name))
    if isinstance(spec, SubnetSpec) and spec.enable_multicast_snoop:
        owners.append(mcast_owner(name))
    for owner in owners:
        error = reader.get(Refusal, owner)
        if error is not None and not waits_for_former_router(owner, error.message):
            return _transient("AcquireAddressFailed", "", f"{owner}: {error.reason}: {error.message}")
    return None


def _gateway_problem(reader: Reader, name: str, view: SubnetView) -> SubnetProblem | None:
    """Return why a centralized subnet has no gateway node."""
    if view.gateway_type != CENTRALIZED or not has_gateways(view, options(reader)):
        return None
    nodes = reader.query(gateway_nodes, name)
    if not nodes:
        return _transient(
            "NoReadyGateway", "spec.gatewayNode", "neither gatewayNode nor gatewayNodeSelectors names a node"
        )
    if not reader.query(active_gateways, name):
        return _transient("NoActiveGatewayFound", "spec.gatewayNode", f"no gateway node is ready: {', '.join(nodes)}")
    return None


FEATURE = Feature(
    name="subnet-status",
    kinds=(Kind(SUBNET, Subnet),),
    units=(Unit("subnet-status", "Subnet", _subnet_status),),
    # A subnet's status contains the UUIDs of its DHCP_Options rows.
    facts=(Fact("DHCP_Options", DHCP_ROWS, lambda uuid, key, row: (dhcp_key(key), uuid)),),
    tables=("SubnetUsage", "Refusal", COUNTED),
)
