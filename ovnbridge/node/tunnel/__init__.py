"""Makes the kernel datapath's tunnel as fast as this host allows.

**The problem.** Two settings save most of a tunnel's cost (`model/tunnel.py`), and each breaks some hosts. A NIC can
corrupt or lose offloaded tunnel packets. A firewall can accept only the states NEW and ESTABLISHED, and so drop
untracked ones. No list of such hosts is complete.

**The invariant.** Outside a test, a setting is on only if TCP has passed the real path to another node with it. Any
failure first turns both settings off. A setting is blamed only if the path then works without it, and fails again with
it, twice. So a node that is down, or a congested link, decides nothing.

**Example.** node3 joins, and its agent sends 256 KiB to each other node. That asks each of them to test node3 in turn.
node1's transfer needs retransmissions, and needs none with both settings off. With the offload it fails twice more, and
with NOTRACK it passes. node1 keeps the offload off, and records why on its Node, so that a restart repeats no test.

| module | job |
|---|---|
| `nics` | finds the NICs below the tunnel interface, and knows which hosts break the offload |
| `probe` | sends and receives a test transfer |
| `trials` | decides from the transfers' results. It does no input or output itself |
| `tuner` | chooses whom to test when, and applies and records the decisions |
"""
