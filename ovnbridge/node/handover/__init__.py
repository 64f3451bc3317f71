"""Copies the conntrack entries of a migrating virtual machine from its source node to its target node.

**The problem.** A port's conntrack zone remembers the backend of each connection to a cluster IP, and which side
opened each connection. The target's zone starts empty, so a policy drops the next reply. It also gets wrong entries:
OVN tracks the copies that it sends to the target before it blocks them, so a backend seems to have opened the
connection. The guest's next packet to the cluster IP then collides with that entry.

**The invariant.** While a machine migrates, its zone on the target has each established connection of its zone on the
source. The target's agent asks the source's several times a second, and adds what is missing. An entry only passes
between the two zones of one port, and between the two nodes that the controller names on the launchers.

**Example.** The source has `guest > cluster IP`, translated to a backend. The target has `backend > guest`. Its agent
replaces that entry with the source's.

The nodes' own kernels have further entries for the machine, such as those of a node port. `host_entries.py` explains
what becomes of them.
"""
