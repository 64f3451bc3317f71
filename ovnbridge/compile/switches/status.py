"""A subnet's conditions, counts, active gateway and what else its status says.

A unit of its own, so that a used address does not recompute the switch.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterator
from typing import Final

import msgspec

from ovnbridge.compile.lease import COUNTED
from ovnbridge.compile.options import options
from ovnbridge.compile.policies.subnet_acls import ACLS_FAILED, acls_fault
from ovnbridge.compile.problem import REFUSED, problem_key
from ovnbridge.compile.problem import TABLE as ROW_PROBLEMS
from ovnbridge.compile.subnets.spec import CENTRALIZED, INVALID, SubnetProblem, accepted_spec
from ovnbridge.compile.subnets.view import (
    SubnetView,
    active_gateways,
    checked,
    closing,
    clusters_own,
    gateway_nodes,
    has_gateways,
    holders_of,
    leaving,
)
from ovnbridge.compile.subnets.vlan import Waiting
from ovnbridge.compile.switches.dhcp import dhcp_key, row_key
from ovnbridge.compile.switches.multicast import querier_lease
from ovnbridge.compile.unsupported import with_condition
from ovnbridge.engine.engine import Reader, Unit
from ovnbridge.engine.feature import Fact, Feature, Kind
from ovnbridge.engine.items import Event, Fault, Item, Status, warning
from ovnbridge.ipam import Refusal, SubnetUsage
from ovnbridge.model import address
from ovnbridge.model.crd.base import MOST_COUNTED, Condition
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
"""Reason of the conditions of a subnet that is being deleted while somebody has an address of it."""
_MOST_HOLDERS: Final = 10
DHCP_ROWS: Final = "DHCPRow"
"""World table of the UUIDs of existing DHCP_Options rows, which the NB edge fills; keys by `dhcp_key`."""


def _subnet_status(reader: Reader, name: str) -> Iterator[Item]:
    subnet = reader.get(Subnet, name)
    if subnet is None or reader.query(leaving, name):
        return  # a switch that is not wanted is never committed, so nothing may say Ready
    found, spec = reader.query(checked, name), reader.query(accepted_spec, name)
    problem = _held(reader, name)
    if problem is None:
        if found is None or isinstance(found, Waiting):
            return  # a subnet that waits for its vlan keeps the conditions that it has
        problem = found if isinstance(found, SubnetProblem) else _obstacle(reader, name, found, spec)
    if problem is None and isinstance(found, SubnetView) and not _is_counted(reader, found):
        return
    if subnet.metadata.deleting and clusters_own(name, options(reader)):
        message = "the cluster cannot be without this subnet: it stays, and works as before"
        yield Event("Subnet", name, "Warning", "DeletionRefused", message)
    reason = _reason(found, spec)
    conditions = with_condition(reader, subnet, _conditions(problem, reason, subnet))
    value = msgspec.structs.replace(subnet.status, conditions=conditions)
    if problem is None:
        yield Event("Subnet", name, "Normal", reason, "")
    elif problem.reason == DELETING or (isinstance(found, SubnetView) and problem.reason not in (ACLS_FAILED, REFUSED)):
        yield warning("Subnet", name, problem.reason, problem.fault)
    if isinstance(found, SubnetView) and isinstance(spec, SubnetSpec):
        value = _counted(reader, found, value)
        value = _gateway(reader, found, value)
        before, after = subnet.status.activate_gateway, value.activate_gateway
        if before and after and before != after:
            message = f"gateway node changes from {before} to {after}"
            yield Event("Subnet", name, "Normal", "SubnetGatewayNodeChanged", message)
        value = _owned_addresses(reader, found, spec, value)
        value = msgspec.structs.replace(value, nat_outgoing_policy_rules=_nat_rules(name, spec))
    yield Status("Subnet", name, value, after_commit=problem is None)


def _is_counted(reader: Reader, view: SubnetView) -> bool:
    """Whether the counts are those of the subnet's present range. Clients read them as soon as it is Ready."""
    facts = reader.get(COUNTED, view.name)
    return facts is not None and (facts.cidr_block, facts.exclude_ips) == (view.cidr_block, view.exclude_ips)


def _held(reader: Reader, name: str) -> SubnetProblem | None:
    """Who keeps a subnet from being deleted; None for one that is not to go."""
    if not reader.query(closing, name):
        return None
    usage = reader.get(SubnetUsage, name)
    if usage is None or usage.using > _MOST_HOLDERS:
        # To name some of thousands would cost a look at all of them for each that goes.
        told = f"more addresses than can be listed here: kubectl get ip,vip -l {LABEL_SUBNET}={label_value(name)}"
    else:
        told = ", ".join(f"{kind} {key}" for kind, keys in holders_of(reader, name).items() for key in keys)
    return _later(DELETING, "", f"the subnet is being deleted, allocates no new address, and waits for {told}")


def _later(reason: str, field: str, message: str) -> SubnetProblem:
    """What may end without a change of the subnet."""
    return SubnetProblem(reason, Fault(field, message, waits=True))


def _reason(found: object, spec: object) -> str:
    """The reason of success. Users select conditions and events by these words."""
    if isinstance(found, SubnetView) and not found.is_ovn:
        return "SetNonOvnSubnetSuccess"
    private = isinstance(spec, SubnetSpec) and spec.private
    return "SetPrivateLogicalSwitchSuccess" if private else "ResetLogicalSwitchAclSuccess"


def _counted(reader: Reader, view: SubnetView, value: SubnetStatus) -> SubnetStatus:
    usage = reader.get(SubnetUsage, view.name)
    if usage is None:
        return value
    v4, v6 = address.split(view.cidr_block)
    return msgspec.structs.replace(
        value,
        v4_available_ips=_available(view, usage, v4),
        v4_available_ip_range=usage.v4_available_range,
        v4_using_ips=usage.using if v4 else 0,
        v4_using_ip_range=usage.v4_using_range,
        v6_available_ips=_available(view, usage, v6),
        v6_available_ip_range=usage.v6_available_range,
        v6_using_ips=usage.using if v6 else 0,
        v6_using_ip_range=usage.v6_using_range,
    )


def _available(view: SubnetView, usage: SubnetUsage, cidr: str) -> int:
    """A sum, not a list; whoever has addresses of one family takes away one of each."""
    if not cidr:
        return 0
    net = address.network(cidr)
    excluded = sum(high - low + 1 for low, high in address.exclude_ranges(view.exclude_ips, net))
    return min(max(0, address.address_count(net) - excluded - usage.using), MOST_COUNTED)


def _gateway(reader: Reader, view: SubnetView, value: SubnetStatus) -> SubnetStatus:
    if view.enable_ecmp:
        return msgspec.structs.replace(value, activate_gateway="")
    nodes, active = reader.query(gateway_nodes, view.name), reader.query(active_gateways, view.name)
    standing = value.activate_gateway if value.activate_gateway in nodes else ""
    return msgspec.structs.replace(value, activate_gateway=active[0] if active else standing)


def _owned_addresses(reader: Reader, view: SubnetView, spec: SubnetSpec, value: SubnetStatus) -> SubnetStatus:
    """What the subnet itself has in OVN: the router's and the querier's addresses, DHCP rows."""
    querier = querier_lease(reader, view.name) if spec.enable_multicast_snoop and view.is_ovn else None
    uuids = {
        version: reader.get(DHCP_ROWS, dhcp_key(row_key(view.name, f"IPv{version}"))) or ""
        if spec.enable_dhcp and view.is_ovn
        else ""
        for version in (4, 6)
    }
    return msgspec.structs.replace(
        value,
        u2o_interconnection_ip=view.u2o_ip,
        u2o_interconnection_mac=view.u2o_mac,
        u2o_interconnection_vpc=view.vpc if view.u2o_ip else "",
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
    """First 12 hex digits of SHA-256(subnet name + index + JSON of the rule)."""
    match = {"srcIPs": rule.match.src_ips, "dstIPs": rule.match.dst_ips}
    value = {"match": {side: text for side, text in match.items() if text}, "action": rule.action}
    text = json.dumps(value, separators=(",", ":"), ensure_ascii=False)
    return hashlib.sha256(f"{subnet}{number}{text}".encode()).hexdigest()[:12]


def _conditions(problem: SubnetProblem | None, reason: str, subnet: Subnet) -> tuple[Condition, ...]:
    if problem is not None:
        # Only what is wrong with the subnet itself makes it invalid.
        validated = "False" if problem.reason == INVALID else "True"
        states = (("Validated", validated), ("Ready", "False"), ("Error", "True"))
        message, generation = problem.fault.message, max(1, subnet.metadata.generation)
        return tuple(
            Condition(type=t, status=s, reason=problem.reason, message=message, observed_generation=generation)
            for t, s in states
        )
    return (
        Condition(type="Validated", status="True", reason=reason),
        Condition(type="Ready", status="True", reason=reason),
        Condition(type="Error", status="Unknown", reason="Init", message="Not Observed"),
    )


def _obstacle(reader: Reader, name: str, view: SubnetView, spec: object) -> SubnetProblem | None:
    """Why a valid subnet does not work at present."""
    if not view.is_ovn:
        return None
    if reader.get(Vpc, view.vpc) is None:
        return _later(INVALID, "spec.vpc", f"vpc {view.vpc} does not exist")
    if (refused := reader.get(ROW_PROBLEMS, problem_key("Subnet", name))) is not None:
        return _later(REFUSED, "", refused)
    if isinstance(spec, SubnetSpec) and (fault := acls_fault(reader, spec)) is not None:
        return SubnetProblem(ACLS_FAILED, fault)
    for wanted, owner in (
        (view.u2o, u2o_owner(view.vpc, name)),
        (isinstance(spec, SubnetSpec) and spec.enable_multicast_snoop, mcast_owner(name)),
    ):
        refusal = reader.get(Refusal, owner) if wanted else None
        if refusal is not None:
            return _later("AcquireAddressFailed", "", f"{owner}: {refusal.reason}: {refusal.message}")
    if view.gateway_type != CENTRALIZED or not has_gateways(view, options(reader)):
        return None
    nodes = reader.query(gateway_nodes, name)
    if not nodes:
        return _later("NoReadyGateway", "spec.gatewayNode", "neither gatewayNode nor gatewayNodeSelectors names a node")
    if not reader.query(active_gateways, name):
        return _later("NoActiveGatewayFound", "spec.gatewayNode", f"no gateway node is ready: {', '.join(nodes)}")
    return None


FEATURE = Feature(
    name="subnet-status",
    kinds=(Kind(SUBNET, Subnet),),
    units=(Unit("subnet-status", "Subnet", _subnet_status),),
    # Subnets' statuses name the UUIDs of their DHCP options.
    facts=(Fact("DHCP_Options", DHCP_ROWS, lambda uuid, key, row: (dhcp_key(key), uuid)),),
)
