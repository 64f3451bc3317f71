"""The priorities of the router policies that the controller writes, highest first.

The router applies the matching policy with the highest priority. Kube-OVN uses the same numbers for the policies that
it has too, so a takeover keeps its rows. `policies/tiers.py` has the priorities of ACLs.
"""

from __future__ import annotations

from typing import Final

SUBNET: Final = 31000
"""Packets to a subnet of the VPC follow the routing table."""
UNDERLAY_TO_NODE: Final = 31000
"""Packets from a `u2oInterconnection` subnet to a node go to the physical gateway."""
UNDERLAY_INSIDE: Final = 30060
"""With `overlayOnlyRouting`, packets inside the underlay subnet follow the routing table."""
UNDERLAY_TO_PHYSICAL: Final = 30050
"""With `overlayOnlyRouting`, the subnet's other packets go to the physical gateway."""
NODE: Final = 30000
"""Packets to a node's address, or to its local DNS cache, go to that node's join port."""
PLATFORM: Final = 29910
"""A platform's packets to a tenant's pod go to that pod's node, and those to a cluster IP to the client's.

In a VPC with cluster access, the replies go to the link. So do the packets to the endpoints of shared Services.
"""
CLUSTER_ACCESS: Final = 29900
"""In a VPC with cluster access, packets to the Service CIDRs and to the link follow the routing table.

In the default VPC, packets to a Service that such a VPC grants go to the pod's own node.
"""
REPLY_TO_PEER: Final = 29891
"""The next priority does not apply to packets for a tenant's peers and VPN."""
REPLY_TO_NODE: Final = 29890
"""In such a VPC with SNAT, the replies of `externalTrafficPolicy: Local` go to the link."""
INTERCONNECTION: Final = 29500
"""Packets to another cluster follow the learned routes, not the egress policies."""
SUBMARINER: Final = 29450
"""Packets to a cluster that Submariner connects go to the join port of its gateway node."""
TO_UNDERLAY: Final = 29400
"""Packets to a `u2oInterconnection` subnet follow the routing table."""
UNDERLAY_TO_SERVICE: Final = 29400
"""Packets from an underlay subnet without load balancers to a Service go to the pod's node."""
TO_PEER: Final = 29300
"""Packets of the default VPC to a peered VPC follow the static routes, not the egress policies."""
POD_TO_NEIGHBOUR: Final = 29251
"""Packets from a pod with the annotation `eip` or `snat` to the external subnet follow the routing table."""
POD_EGRESS: Final = 29250
"""Egress of a pod with the annotation `eip`, `snat` or `north_gateway`."""
OVN_NAT_REPLIES: Final = 29241
NAT_GATEWAY_REPLIES: Final = 29240
"""Packets from the address of a floating IP return through it. The next two priorities are for forwarded ports."""
NAT_TO_NEIGHBOUR: Final = 29234
"""Packets of NAT rules in the default VPC to their external subnet follow the routing table."""
NAT_EGRESS: Final = 29210
"""The lowest of 24 priorities that send the packets of NAT rules in the default VPC to the external gateway."""
NAT_GATEWAY: Final = 29200
"""Egress of the `internalSubnets` and `internalCIDRs` of a VpcNatGateway."""
LOCAL_GATEWAY_EGRESS: Final = 29150
"""Egress through a VpcEgressGateway's pods on the sender's node. The next priority chooses among several."""
GATEWAY_EGRESS: Final = 29100
"""Egress through a VpcEgressGateway. The next priority keeps each source on one of several pods."""
GATEWAY_DROP: Final = 29090
"""Drops the packets of a VpcEgressGateway's sources while it has no next hop."""
ECMP_EGRESS: Final = 29001
"""Keeps each pod of an ECMP subnet on one gateway."""
SUBNET_EGRESS: Final = 29000
"""Egress of a subnet, to a node or to the physical gateway."""
ADDRESS_PAIR_EGRESS: Final = 28900
"""Egress from a Vip that pods share. A pod that has the address as its own comes first."""
VPC_NAT_ROUTED: Final = 26
"""In a custom VPC, the packets of NAT rules follow every route but the default route, also a learnt one."""
VPC_NAT_EGRESS: Final = 2
"""The lowest of 24 priorities that send the packets of NAT rules in a custom VPC to the network of their EIP."""
PAST_EXTERNAL_PORT: Final = 1
"""Packets of a tenant without egress `Dedicated` to its external subnet go to the link."""
SOURCE_ROUTE: Final = 1
"""A `policySrc` route of a Vpc. Priority 0 is that of ovn-northd's own default flow."""
