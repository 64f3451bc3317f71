"""The node agent: connects pods and configures Open vSwitch and the kernel of one node.

`cluster` caches the Kubernetes objects of this node, and `ovs` reads the local Open vSwitch database. `compile/` turns
them into desired rows, which `dataplane/` reconciles. `cni/` serves the container runtime. `linux/` has the blocking
system calls. `agent` starts all of these.
"""

from ovnbridge.node import pyroute2

pyroute2.postpone_package_import()
