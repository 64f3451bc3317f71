"""Prepares a lab so that Kubernetes' network tests run in a VPC with cluster access.

The tests of DNS read their results from a pod through the API server's proxy, which connects to the pod's address.
Cluster access does not offer that. So the API server's machine gets a port of its own in the VPC, as a proxy agent of
an egress selector would give it. The nodes get none, and the pods' queries take the way of cluster access.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from ovnbridge_lab.lab import Lab

# All namespaces share one VPC, because the tests of policies connect pods of several.
_VPC: Final = """
apiVersion: kubeovn.io/v1
kind: Vpc
metadata: {name: e2e, annotations: {ovnbridge.io/cluster-access: "true"}}
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: e2e-pods}
spec:
  vpc: e2e
  cidrBlock: 10.40.0.0/16
  excludeIps: [10.40.0.1, 10.40.255.254]
  natOutgoing: true
  namespaceSelectors: [{matchExpressions: [{key: e2e-run, operator: Exists}]}]
"""
_PORT: Final = "e2e-results"
_ADDRESS: Final = "10.40.255.254"
_MAC: Final = "02:00:0a:28:ff:fe"


async def prepare(lab: Lab) -> None:
    """Create the VPC, and the API server's port in it. A lab that has them stays as it is."""
    await lab.apply(_VPC)
    await lab.kubectl("wait", "--for=condition=ClusterAccess", "vpc", "e2e")
    await lab.kubectl("wait", "--for=condition=Ready", "subnet", "e2e-pods")
    if (await lab.central_exec("ip", "link", "show", _PORT, check=False)).returncode == 0:
        return
    await lab.nbctl("lsp-add", "e2e-pods", _PORT, "--", "lsp-set-addresses", _PORT, f"{_MAC} {_ADDRESS}")
    in_central = f"""
        ip link add {_PORT} address {_MAC} mtu 1400 type veth peer name {_PORT} mtu 1400 netns node1
        ethtool -K {_PORT} tx off
        ip address add {_ADDRESS}/16 dev {_PORT}
        ip link set {_PORT} up
    """
    await lab.central_exec("sh", "-ec", in_central)
    await lab.node_exec("node1", "ip", "link", "set", _PORT, "up")
    identified = ("set", "Interface", _PORT, f"external_ids:iface-id={_PORT}")
    await lab.vsctl("node1", "add-port", "br-int", _PORT, "--", *identified)


def outside_vpc(path: Path) -> dict[str, str]:
    """Read the tests that need a pod's address from outside its VPC. Each line has the form `NAME  # REASON`."""
    lines = path.read_text().splitlines()
    return {name: reason for name, _, reason in (line.partition("  # ") for line in lines)}
