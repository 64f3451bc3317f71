"""The speaker's part of EVPN (`--enable-evpn`): it passes routes between FRR and ovn-controller.

Neither program knows the other. Both read and write the kernel, so the speaker creates links that carry no packets:

- A segment has a bridge, a VXLAN link and a veth pair. ovn-controller puts the MAC addresses of the node's pods on the
  veth link, and zebra announces them. zebra puts the fabric's on the VXLAN link, for ovn-controller's flows.
- A VPC has a VRF, a bridge and a VXLAN link. zebra puts the fabric's routes into the VRF's table. ovn-controller reads
  another table, into which the speaker copies the routes that the VPC may have.

| module | job |
|---|---|
| `wanted` | the VNIs of this node, from the Subnets' records |
| `links`, `commands` | a VNI in the kernel, and in FRR |
| `admission`, `tables` | which routes a VPC takes, and the two routing tables |
| `activity` | whether this node has a VNI's gateway port |
| `gateway_mac` | the route for the gateway of a segment |
| `leftovers` | the kernel's entries that a former zebra left |
| `fabric`, `reports` | the reconcile loop, and what it tells the agent and Prometheus |
"""
