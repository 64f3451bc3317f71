"""Flow records in a lab: the accounts that the chart would create, and the output of `lab run`."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Sequence
from pathlib import Path

from ovnbridge.model.flows import wire
from ovnbridge_lab.processes import complete

FLAG = "--flow-records"
_ACCOUNT = """\
apiVersion: v1
kind: ServiceAccount
metadata: {{name: {account}, namespace: kube-system}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {{name: "system:{account}"}}
rules: [{{apiGroups: [{group}], resources: [{resource}], verbs: [get]}}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {{name: {account}}}
roleRef: {{apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "system:{account}"}}
subjects: [{{kind: ServiceAccount, name: {account}, namespace: kube-system}}]
"""
_READER = _ACCOUNT.format(account=wire.ACCOUNT, **wire.RESOURCE)
# The lab also runs release 0.2.0, from which it could not import these names.
_EXPORTER = _ACCOUNT.format(account="kube-ovn-flow-export", group="ovnbridge.io", resource="flownames")
ACCESS = f"{_READER}---\n{_EXPORTER}"
_EXPORT_SECONDS = 1.5
"""Longer than ovs-vswitchd keeps a record in its cache."""


def wanted(controller_args: Sequence[str]) -> bool:
    """Return whether a lab's controller has a flag for flow records."""
    return any(argument.startswith(FLAG) for argument in controller_args)


async def show_flows(kubeconfig: Path, flags: Sequence[str]) -> bool:
    """Print the last flows of each verdict. Returns whether the nodes record flows."""
    await asyncio.sleep(_EXPORT_SECONDS)
    for verdict in ("dropped", "would-drop", "allowed"):
        words = ("flows", "--verdict", verdict, "--last", "5")
        command = (sys.executable, "-m", "ovnbridge", *words, f"--kubeconfig={kubeconfig}", *flags)
        done = await complete(command, timeout=120)
        print(f"$ ovnbridge {' '.join(words)}\n{done.stdout}{done.stderr}")
        if done.returncode:
            return False
    return True
