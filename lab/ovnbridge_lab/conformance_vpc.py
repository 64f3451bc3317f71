"""Prepares a lab so that Kubernetes' network tests run in a tenant network, whose platform has the nodes."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Final

from ovnbridge.model.tenant_objects import subnet_name
from ovnbridge_lab.lab import Lab

_POOL: Final = "10.128.0.0/16"
_NETWORK: Final = f"""
apiVersion: ovnbridge.io/v1alpha1
kind: NetworkClass
metadata: {{name: e2e}}
spec:
  namespaceSelector: {{}}
  pools: [{{cidr: {_POOL}, defaultPrefixLength: 20}}]
  egressModes: [Node]
  platform: {{nodes: true}}
---
apiVersion: v1
kind: Namespace
metadata: {{name: e2e}}
---
apiVersion: ovnbridge.io/v1alpha1
kind: TenantNetwork
metadata: {{name: main, namespace: e2e}}
spec:
  className: e2e
  egress: Node
  subnets: [{{name: pods, primary: true}}]
"""


async def prepare(lab: Lab) -> None:
    """Create the network. All namespaces of the tests share it, because those of policies connect pods of several."""
    await lab.apply(_NETWORK)
    for condition in ("Ready", "PlatformAccess"):
        await lab.kubectl("wait", f"--for=condition={condition}", "-n", "e2e", "tenantnetwork", "main")
    spec = {"namespaceSelectors": [{"matchExpressions": [{"key": "e2e-run", "operator": "Exists"}]}]}
    await lab.kubectl(
        "patch", "subnet", subnet_name("e2e/main", "pods"), "--type=merge", "-p", json.dumps({"spec": spec})
    )
    # The API server's machine is no node, and has such a route for the default VPC too.
    await lab.central_exec("ip", "route", "replace", _POOL, "via", lab.options.node_addresses(1)[0])


def outside_vpc(path: Path) -> dict[str, str]:
    """Read the tests in which a pod needs a node's own port. Each line has the form `NAME  # REASON`."""
    lines = path.read_text().splitlines()
    return {name: reason for name, _, reason in (line.partition("  # ") for line in lines)}
