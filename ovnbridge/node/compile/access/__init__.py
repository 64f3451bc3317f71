"""The node's part of cluster access: it forwards between custom VPCs and the cluster, and decides what passes.

VPCs can have equal addresses, so an address never says where a packet belongs. The invariant is that a packet enters a
VPC only because of its connection's mark, and that only a rule which knows a local pod of that VPC sets the mark.

A node has one interface, its link, for each VPC in which it has a pod (`links`). It enters a VPC only to reach one of
its own pods, whose replies come back through the same link. For an endpoint on another node, it hands the connection to
that node (`services`). So a node needs none of OVN's flows for a VPC in which it has no pod.

For example, a client connects to a node port on node1, and the endpoint 10.40.0.10 of the VPC `red` is on node2:

1. node1 translates the destination to the endpoint's alias, and marks the connection for node2.
2. An ip rule for that mark sends the packet through the join subnet to node2.
3. node2 translates the alias to 10.40.0.10, and marks the connection for the link of `red`.
4. An ip rule for that mark sends the packet into the link. The VPC `blue` may have the same address on the same node.

| module | job |
|---|---|
| `records` | reads the controller's records, and finds the local pods that they cover |
| `marks` | defines the zones, marks and route tables, and the names that the modules share |
| `links` | creates a link, with its route and its checks of a packet's source |
| `sets` | declares the sets and maps, and fills those that describe the cluster |
| `filters` | the base chains: what a VPC may reach, who may reach its Services, and SNAT |
| `services`, `aliases`, `host_ports` | lead connections into a VPC. `node/compile/probes.py` does that for probes |
| `grants`, `open_endpoints` | open a Service to pods of other VPCs |
| `ingress` | closes it again to those pods that its servers' policies deny |
| `platform` | opens pods and cluster IPs to a platform |
| `usage` | counts each link's traffic, and limits its connections |
| `dns_cache` | serves the address of a node-local DNS cache |
"""
