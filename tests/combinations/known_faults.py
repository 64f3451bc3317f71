"""The faults that ovnbridge still has. Each is a strict expected failure: its seed's test fails when it is gone."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from tests.combinations.forwarding import Hop
from tests.combinations.model import Cluster, Eip, Subnet
from tests.combinations.violations import Symptom, Violation


@dataclass(frozen=True)
class KnownFault:
    name: str
    seed: int
    """The fixed seed that shows it."""
    explains: Callable[[Violation, Cluster], bool]


def known_faults(violation, cluster):
    """Return the known faults that may have caused a violation."""
    return [fault for fault in KNOWN_FAULTS if fault.explains(violation, cluster)]


def _is_unanswered(violation):
    return violation.symptom in (Symptom.UNANSWERED, Symptom.NO_RECOVERY, Symptom.CONNECTION_BROKEN)


def _crosses(violation, *hops):
    return any(hop in violation.subject.split(", ") for hop in hops)


def _u2o_host_and_eip(violation, cluster):
    if not _is_unanswered(violation) or not _crosses(violation, Hop.OVN_FIP, Hop.OVN_DNAT):
        return False
    address = violation.probe.address
    vpcs = {subnet.vpc for subnet in cluster.all(Subnet, u2o=True)}
    own_eips = {cluster.address_of(eip, address.version) for eip in cluster.all(Eip) if cluster.vpc_of(eip) in vpcs}
    return violation.probe.sender == "host-plant" and address in own_eips


KNOWN_FAULTS = (KnownFault("a host of a U2O network does not reach the EIPs of that VPC", 11, _u2o_host_and_eip),)
