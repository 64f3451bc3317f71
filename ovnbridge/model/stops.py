"""The reasons for which a node's nftables rules stop the first packet of a connection.

A rule that stops a packet first writes its reason into the packet's mark (`node/compile/stops.py`). `trace` reads the
mark of the packet that it simulates, and the flow records read that of the real one. So both give the same reason.
"""

from __future__ import annotations

import enum
from typing import Final, NamedTuple

from ovnbridge.model.cluster_access import EXPORTED_TO
from ovnbridge.model.flows.sampling import rule_number

_CLOSED: Final = "{target} is a part of the cluster, which is closed to {vpc}"


class Subjects(NamedTuple):
    """What a reason is about. The defaults are for a reader who knows only the reason."""

    source: str = "the client's address"
    target: str = "the destination"
    service: str = "the Service"
    namespace: str = "the pod's namespace"
    subnet: str = "the pod's subnet"
    vpc: str = "the pod's VPC"


@enum.unique
class Reason(enum.Enum):
    """A number that never changes, the comment of the rules, and a sentence about `Subjects`."""

    NO_EGRESS = 1, "the subnet has no natOutgoing", "{subnet} has no natOutgoing"
    CLOSED = 2, "the cluster is closed to VPCs", _CLOSED
    CLOSED_ENDPOINT = 3, "an endpoint in the closed networks", _CLOSED
    CLOSED_PORT = 4, "the ports of a node are closed to VPCs", _CLOSED
    NOT_UNICAST = 5, "no unicast address of another host", "{target} is not the unicast address of another host"
    OUTSIDE_ENDPOINT = (
        6,
        "an endpoint outside, without natOutgoing",
        "the endpoint is outside, and {subnet} has no natOutgoing",
    )
    NOT_SHARED = (
        7,
        "the Service is not shared with this pod",
        f"{{service}} does not list {{namespace}} in its annotation {EXPORTED_TO}, or {{vpc}} does not import it",
    )
    NOT_EXPORTED = (
        8,
        "the Service is not shared with this namespace",
        f"{{service}} does not list {{namespace}} in its annotation {EXPORTED_TO}",
    )
    NOT_GRANTED = (
        9,
        "the cluster IP is for nodes and granted pods",
        "only nodes, the API server and pods with a grant reach the cluster IP of {service}",
    )
    PLATFORM_ONLY = (
        10,
        "only the platform reaches the pod",
        "{target} is in a tenant network, whose pods only the platform of its class reaches",
    )
    TENANT_ENDPOINT = 11, "an endpoint in a tenant network", "the endpoint of {service} is in another's tenant network"
    NODE_OUT_OF_RANGE = (
        12,
        "not in the source ranges",
        "the node's address, which the pod's egress has, is not in loadBalancerSourceRanges",
    )
    OUT_OF_RANGE = 13, "not in the source ranges", "{source} is not in loadBalancerSourceRanges of {service}"
    INTERNAL_LOCAL = (
        14,
        "no endpoint on this node",
        "{service} has internalTrafficPolicy Local, and no endpoint on this node",
    )
    EXTERNAL_LOCAL = (
        15,
        "no endpoint on this node",
        "{service} has externalTrafficPolicy Local, and no endpoint on this node",
    )
    NO_ENDPOINT = 16, "no endpoint", "{service} has no ready endpoint"
    NOT_IN_OVN = 17, "OVN has no endpoint for the cluster IP", "{service} has no ready endpoint"
    OUT_OF_REACH = 18, "nodes do not reach the VPC", "the pods of {service} are in {vpc}, out of reach"
    DATABASES_PODS = 19, "databases of OVN are not for pods", "the ports of OVN's databases are closed to pods"
    DATABASES_HOSTS = (
        20,
        "databases of OVN are for nodes and granted hosts",
        "the ports of OVN's databases are closed to all but nodes and granted clients",
    )
    VXLAN = 21, "pods may not send VXLAN to a VTEP", "pods may not send VXLAN to a VTEP"
    LIMIT = 22, "beyond a limit of the VPC", "{vpc} has reached its limit of connections on this node"
    POLICY = 23, "a policy of the server denies this pod", "an ingress policy of the pods of {service} denies the pod"

    def __init__(self, number: int, comment: str, sentence: str) -> None:
        self.comment = comment
        self._sentence = sentence
        self.mark = number << 16
        """The other bits of the packet's mark are zero, so no ip rule matches it."""
        self.rule = rule_number("dropped", "egress", f"node {number}")
        """The number in flow records."""

    def text(self, subjects: Subjects | None = None) -> str:
        """Return the sentence."""
        return self._sentence.format_map((subjects or Subjects())._asdict())


BY_MARK: Final = {reason.mark: reason for reason in Reason}
BY_RULE: Final = {reason.rule: reason for reason in Reason}
UNANSWERED: Final = frozenset({Reason.NO_ENDPOINT, Reason.NOT_IN_OVN, Reason.OUT_OF_REACH})
"""These forbid nothing. The connection has no server."""
AFTER_DNAT: Final = frozenset(
    {Reason.CLOSED_ENDPOINT, Reason.CLOSED_PORT, Reason.OUTSIDE_ENDPOINT, Reason.TENANT_ENDPOINT, Reason.DATABASES_PODS}
)
"""The packet may no longer have the destination that its client dialled."""
LOG_GROUP: Final = 7940
"""The group of nflog in which the kernel reports stopped packets."""
