"""Limits what each custom VPC uses of this node, and counts its traffic.

All VPCs share a node's conntrack table, the source ports of its address, ovs-vswitchd and ovn-controller.
`model/network_limits.py` has a limit for each. Every limit counts for a whole VPC, so more pods do not multiply it.

| limit | enforced by | module |
|---|---|---|
| `connections` | the limits of Open vSwitch's conntrack zones | `zones` |
| `sourcePorts` | `ct count` on the VPC's link | `compile/access/usage.py` |
| `controlPackets` | the VPC's meter in OVN | the controller's `compile/vpcs/network_limits.py` |
| `upcalls` | nftables on the pods' veth | `upcalls` |

`limits` runs `zones` and `upcalls`, and reports each limit that a VPC meets. `usage` reads the counters of the kernel
and of `openflow`, and `totals` adds them up across restarts.
"""
