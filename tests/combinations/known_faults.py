"""The faults that ovnbridge still has. Each is a strict expected failure: its seed's test fails when it is gone."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from tests.combinations import addresses
from tests.combinations.forwarding import Hop
from tests.combinations.model import DEFAULT_VPC, Attachment, Cluster, Subnet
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


def _large_packet_in_default_vpc(violation, cluster):
    if violation.symptom is not Symptom.FULL_SIZE_LOST or not _crosses(violation, Hop.OVN_SNAT, Hop.OVN_DNAT):
        return False
    return bool(cluster.all(Attachment, vpc=DEFAULT_VPC))


def _u2o_host_and_eip(violation, cluster):
    if not _is_unanswered(violation) or not _crosses(violation, Hop.OVN_FIP, Hop.OVN_DNAT):
        return False
    return violation.probe.sender == "host-plant" and bool(cluster.all(Subnet, u2o=True))


def _u2o_without_ipv6_gateway(violation, cluster):
    if not _is_unanswered(violation) or not cluster.all(Subnet, u2o=True):
        return False
    probe = violation.probe
    from_u2o_pod = probe.sender in cluster and cluster[probe.sender].subnet == "plant"
    return probe.address.version == 6 and (from_u2o_pod or probe.address in addresses.PLANT)


KNOWN_FAULTS = (
    KnownFault("SNAT and DNAT of the default VPC send no ICMP error", 395, _large_packet_in_default_vpc),
    KnownFault("a host of a U2O network does not reach the EIPs of that VPC", 11, _u2o_host_and_eip),
    KnownFault("a router with U2O does not find the physical IPv6 gateway", 245, _u2o_without_ipv6_gateway),
)
