"""Closes the cluster's own addresses to a VPC, whichever exit a packet would take.

**The problem.** A node checks what comes through a VPC's link. But SNAT, a floating IP, a gateway pod, EVPN or a
peering lead past the link, and a physical router brings the packet back to a node.

**The invariant.** Each switch of a closed VPC drops the new connections to the cluster's ranges. That happens after
load balancing, so it covers hand-written endpoints. It happens before routing, so it needs to know no exit. It is in
the first tier, so no policy overrides it. Replies pass, so the cluster can still use the VPC's floating IPs.

**Example.** A tenant with `egress: Dedicated` connects to port 10250 of a node. Its switch drops the packet. Another
tenant's LoadBalancer address in the nodes' network is published, so it is not in the set of closed addresses.

| module | job |
|---|---|
| `vpcs/closed_vpcs.py` | decides which VPCs are closed, and which of them need ACLs |
| `addresses` | computes the closed addresses |
| `acls` | yields the rows |
"""
