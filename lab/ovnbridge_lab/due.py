"""Decides which pairs must reach each other, so that `lab run` can count failed probes.

Pods in different VPCs are isolated, and nodes belong to the default VPC only. If a policy, an ACL, a security group or
a private subnet may block a pair, its result is shown but never counts as a failure.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from ovnbridge.model.names import annotation
from ovnbridge_lab.client import Object
from ovnbridge_lab.matrix import Matrix
from ovnbridge_lab.workloads.selectors import matches


class Due:
    """Classifies pairs of pods (`namespace/name`) and nodes as isolated, possibly denied, or required to connect."""

    def __init__(self, pods: Sequence[Object], subnets: Sequence[Object], policies: Sequence[Object]) -> None:
        self._pods = {f"{pod['metadata']['namespace']}/{pod['metadata']['name']}": pod for pod in pods}
        self._subnets = {subnet["metadata"]["name"]: subnet.get("spec") or {} for subnet in subnets}
        self._policies = policies
        # Nodes belong to the VPC of the join subnet.
        self._default = self._subnets.get("join", {}).get("vpc") or "ovn-cluster"

    def counted(self, matrix: Matrix) -> Matrix:
        """Return the results without isolated pairs, and with the possibly denied pairs marked."""
        answers = {pair: answered for pair, answered in matrix.answers.items() if not self._isolated(*pair)}
        return Matrix(answers, frozenset(pair for pair in answers if self._may_be_denied(*pair)))

    def counted_services(self, matrix: Matrix, backends: Mapping[str, Sequence[str]]) -> Matrix:
        """Like `counted`, for Service targets, which are classified by their backend pods.

        A target's name is `namespace/name`, optionally followed by a space and more text.
        """
        answers, deniable = {}, set()
        for (source, target), answered in matrix.answers.items():
            pods = backends.get(target.partition(" ")[0]) or [""]  # the API server is not a pod; treat it as a node
            if all(self._isolated(source, pod) for pod in pods):
                continue
            answers[source, target] = answered
            if any(self._may_be_denied(source, pod) for pod in pods):
                deniable.add((source, target))
        return Matrix(answers, frozenset(deniable))

    def reaches_outside(self, pod: str) -> bool:
        """Return whether a pod must reach the external host: its subnet has SNAT, and no rule may block it."""
        spec = self._subnets.get(self._annotation(pod, "logical_switch"), {})
        if not spec.get("natOutgoing") or spec.get("natOutgoingPolicyRules"):
            return False
        return not self._isolated(pod, "") and not self._may_be_denied(pod, "")

    def _isolated(self, source: str, target: str) -> bool:
        """Return whether two endpoints are in different VPCs. Addresses may overlap, so even a reply proves nothing."""
        return self._router(source) != self._router(target)

    def _may_be_denied(self, source: str, target: str) -> bool:
        if any(self._filtered(name) for name in (source, target)):
            return True
        switches = [self._annotation(name, "logical_switch") for name in (source, target)]
        specs = [self._subnets.get(switch, {}) for switch in switches]
        return switches[0] != switches[1] and any(spec.get("private") or spec.get("vlan") for spec in specs)

    def _filtered(self, name: str) -> bool:
        """Return whether an ACL, a security group or a NetworkPolicy applies to a pod."""
        pod = self._pods.get(name)
        if pod is None:
            return False
        labels, namespace = pod["metadata"].get("labels"), pod["metadata"]["namespace"]
        return (
            bool(self._subnets.get(self._annotation(name, "logical_switch"), {}).get("acls"))
            or bool(self._annotation(name, "security_groups"))
            or any(
                policy["metadata"]["namespace"] == namespace and matches(policy["spec"].get("podSelector"), labels)
                for policy in self._policies
            )
        )

    def _router(self, name: str) -> str:
        return self._annotation(name, "logical_router") or self._default

    def _annotation(self, name: str, key: str) -> str:
        annotations: Mapping[str, str] = (self._pods.get(name) or {"metadata": {}})["metadata"].get("annotations") or {}
        return annotations.get(annotation(key), "")
