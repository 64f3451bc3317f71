"""Compiles a VPC's limits (`model/network_limits.py`) into its own meter in OVN, and into the record for the agents.

The meter belongs to a Copp row, which the VPC's router and switches share. ovn-controller gives each node one instance
of it, so it counts all of the VPC's packets there. The references to a Copp are weak, and go with the row.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile import delays
from ovnbridge.compile.options import options, ours
from ovnbridge.compile.rows import marked, meter
from ovnbridge.compile.subnets import records
from ovnbridge.compile.subnets.foreign import is_external
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.subnets.view import subnets_of_vpc
from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Item, Row, annotation_fault, warning
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import filtered_index
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.network_limits import CLASS_LIMITS, LIMITS, RECORD, Limits, LimitsRecord, meter_name, parsed
from ovnbridge.model.ovn import Columns, Ref

_TO_CONTROLLER: Final = (
    *("arp", "arp-resolve", "nd-na", "nd-ns", "nd-ns-resolve", "nd-ra-opts"),
    *("dhcpv4-opts", "dhcpv6-opts", "dns", "igmp"),
    *("icmp4-error", "icmp6-error", "tcp-reset"),
)
"""The kinds of packets that a pod can cause. BFD and health checks are OVN's own, and must not wait behind them."""
_BURST: Final = 50
"""Open vSwitch queues 100 packets for ovn-controller, of all VPCs together."""
_LIMITED: Final = filtered_index(
    "vpcs-with-limits", "Vpc", lambda vpc: vpc.metadata.annotation(LIMITS) or vpc.metadata.annotation(CLASS_LIMITS)
)
_RECORDED: Final = filtered_index("subnets-with-limits", "Subnet", lambda subnet: subnet.metadata.annotation(RECORD))


@memoised
def _decision(reader: Reader, name: str) -> tuple[LimitsRecord | None, str]:
    """Return a VPC's limits, and the error in its annotation. An error leaves the class's or the defaults."""
    vpc = reader.get(Vpc, name)
    if vpc is None:
        return None, ""
    texts = [vpc.metadata.annotation(CLASS_LIMITS), vpc.metadata.annotation(LIMITS)]
    if not any(texts):
        return None, ""
    if name == options(reader).cluster_router or reader.query(is_external, name):
        return None, f"annotation {LIMITS} has an effect only on a custom VPC that ovnbridge manages: remove it"
    limits, problem = Limits(), ""
    for text in texts:
        try:
            limits = parsed(text, limits)
        except ValueError as error:
            problem = f"annotation {LIMITS} is ignored in favour of {limits.text()}, because {error}"
    return LimitsRecord(limits, vpc.metadata.uid), problem


@memoised
def _control_packets(reader: Reader, name: str) -> int:
    """Return the rate of a VPC's meter, or 0. A Vpc that waits for its router has none."""
    record, _ = reader.query(_decision, name)
    vpc = reader.get(Vpc, name)
    if record is None or vpc is None or (delays.is_delayed(reader, "Vpc", name) and not vpc.metadata.deleting):
        return 0
    return record.limits.control_packets


def copp_column(reader: Reader, vpc: str) -> Columns:
    """Return the column for a VPC's router and switches. Without limits, an administrator's own Copp stays."""
    return {"copp": Ref("Copp", meter_name(vpc))} if reader.query(_control_packets, vpc) else {}


def _vpc(reader: Reader, name: str) -> Iterator[Item]:
    if problem := reader.query(_decision, name)[1]:
        yield warning("Vpc", name, "InvalidLimits", annotation_fault(LIMITS, problem))
    if rate := reader.query(_control_packets, name):
        row = meter_name(name)
        yield from meter(row, rate, burst=min(rate, _BURST), fair=False)
        kinds = (*_TO_CONTROLLER, "reject") if reader.query(_has_rejecting_acl, name) else _TO_CONTROLLER
        yield Row("Copp", row, {"name": row, "meters": dict.fromkeys(kinds, row), "external_ids": marked()})


@memoised
def _has_rejecting_acl(reader: Reader, vpc: str) -> bool:
    """A meter for `reject` costs ovn-northd three flows for each switch, also without such an ACL."""
    subnets = filter(None, (reader.query(described, name) for name in reader.query(subnets_of_vpc, vpc)))
    return any(entry.action == "reject" for subnet in subnets for entry in subnet.spec.acls)


def _subnet(reader: Reader, name: str) -> Iterator[Item]:
    subnet = reader.query(described, name)
    if subnet is not None:
        record, _ = reader.query(_decision, subnet.spec.vpc)
        yield from records.record(reader, name, RECORD, record.encoded() if record is not None else "")


def any_has_limits(reader: Reader) -> bool:
    """Return whether any VPC has limits."""
    return reader.any(_LIMITED.name, "")


@memoised
def _is_in_use(reader: Reader) -> bool:
    return any_has_limits(reader) or reader.any(_RECORDED.name, "")


FEATURE: Final = Feature(
    name="network-limits",
    units=(Unit("vpc-meter", "Vpc", _vpc, _is_in_use), Unit("limits-record", "Subnet", _subnet, _is_in_use)),
    indexes=(_LIMITED, _RECORDED),
    owns={"Copp": ours, "Meter": ours},
    not_in_kube_ovn=(lambda row: row.table in ("Copp", "Meter") and row.name.startswith(meter_name("")),),
)
