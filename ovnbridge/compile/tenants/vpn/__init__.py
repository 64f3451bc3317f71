"""A TenantVPN becomes two WireGuard pods in the network's primary subnet, a Vip that they share, and a floating IP.

**The problem.** A gateway needs NET_ADMIN, which a tenant must not get. So its pods run in the controller's namespace.
But a peer's packets must not gain what pods of that namespace may do, nor what the network may do beyond itself.

**The invariant.** The gateway does not translate a peer's address. The VPC routes the peers' ranges to the Vip, and the
pods' ports may send from those ranges. No exit knows them: a node drops such a source on the link, SNAT does not match
it, and a peered network has no route back unless it lists the range. The gateway forwards only to the network's
subnets, to cluster IPs, and to such a peer. Only DNS queries get the pod's own address.

**Example.** A laptop at 100.66.0.2 connects to a cluster IP. If the Service is the network's own, OVN translates the
address, and the server's policies judge 100.66.0.2. Any other cluster IP leads to the link, where the node drops it.

| module | job |
|---|---|
| `design` | decides the ranges and the peers, and lists the generated objects |
| `workload` | builds the Deployment, and each pod's plan |
| `status` | joins those, and reports |

`controller/vpn_keys.py` creates the key, and `gateway/vpn` is the program in the pods.
"""
