"""Models the exceptions from `natOutgoing`, as `node/compile/outgoing.py` applies them."""

from __future__ import annotations

from ovnbridge.compile.options import options
from ovnbridge.engine.reader import Reader
from ovnbridge.model import address
from ovnbridge.model.address import prefixes
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.submariner import REMOTE_CIDRS
from ovnbridge.operations.paths.path import Flow


def is_in_other_cluster(reader: Reader, host: str) -> bool:
    """Return whether an address belongs to a cluster that Submariner connects."""
    join = reader.get(Subnet, options(reader).node_switch)
    return join is not None and _covers(join.metadata.annotation(REMOTE_CIDRS), host)


def is_forwarded(reader: Reader, subnet_name: str, flow: Flow) -> bool:
    """Return whether the first of a subnet's `natOutgoingPolicyRules` that matches a packet keeps its source."""
    subnet = reader.get(Subnet, subnet_name)
    if subnet is None:
        return False
    for rule in subnet.spec.nat_outgoing_policy_rules:
        source_matches = not rule.match.src_ips or _covers(rule.match.src_ips, flow.source)
        target_matches = not rule.match.dst_ips or _covers(rule.match.dst_ips, flow.target)
        if source_matches and target_matches:
            return rule.action == "forward"
    return False


def _covers(text: str, host: str) -> bool:
    """Return whether a comma-separated list of addresses and CIDRs has an address."""
    return any(address.contains(cidr, host) for cidr in prefixes(text))
