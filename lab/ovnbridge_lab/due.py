"""Which pairs must reach each other: what `lab run` counts as a failure when there is no answer.

Pods of different VPCs are apart, and nodes are part of the default VPC only. Where a policy, an ACL, a security group
or a private subnet has a say, an answer is shown and none is missed. Fed with objects as dicts, drained by `show`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from ovnbridge.model.names import annotation
from ovnbridge_lab.client import Object
from ovnbridge_lab.matrix import Matrix
from ovnbridge_lab.workloads.selectors import matches


class Due:
    """Judges pairs of pods (`namespace/name`) and nodes."""

    def __init__(self, pods: Sequence[Object], subnets: Sequence[Object], policies: Sequence[Object]) -> None:
        self._pods = {f"{pod['metadata']['namespace']}/{pod['metadata']['name']}": pod for pod in pods}
        self._subnets = {subnet["metadata"]["name"]: subnet.get("spec") or {} for subnet in subnets}
        self._policies = policies
        # Nodes are where their own subnet is.
        self._default = self._subnets.get("join", {}).get("vpc") or "ovn-cluster"

    def counted(self, matrix: Matrix) -> Matrix:
        """The same answers without pairs that are apart, and with those marked that may be denied."""
        answers = {pair: answered for pair, answered in matrix.answers.items() if not self._apart(*pair)}
        return Matrix(answers, frozenset(pair for pair in answers if self._may_be_denied(*pair)))

    def counted_services(self, matrix: Matrix, backends: Mapping[str, Sequence[str]]) -> Matrix:
        """The same for Services (`namespace/name`, and more after a blank), which are where their pods are."""
        answers, deniable = {}, set()
        for (source, target), answered in matrix.answers.items():
            pods = backends.get(target.partition(" ")[0]) or [""]  # the API server is no pod: it is where nodes are
            if all(self._apart(source, pod) for pod in pods):
                continue
            answers[source, target] = answered
            if any(self._may_be_denied(source, pod) for pod in pods):
                deniable.add((source, target))
        return Matrix(answers, frozenset(deniable))

    def reaches_outside(self, pod: str) -> bool:
        """Whether the outside must answer a pod: nodes translate its address, and nothing may deny it."""
        spec = self._subnets.get(self._note(pod, "logical_switch"), {})
        if not spec.get("natOutgoing") or spec.get("natOutgoingPolicyRules"):
            return False
        return not self._apart(pod, "") and not self._may_be_denied(pod, "")

    def _apart(self, source: str, target: str) -> bool:
        """Different VPCs. Their addresses may be the same, so even an answer would say nothing."""
        return self._router(source) != self._router(target)

    def _may_be_denied(self, source: str, target: str) -> bool:
        if any(self._filtered(name) for name in (source, target)):
            return True
        switches = [self._note(name, "logical_switch") for name in (source, target)]
        specs = [self._subnets.get(switch, {}) for switch in switches]
        return switches[0] != switches[1] and any(spec.get("private") or spec.get("vlan") for spec in specs)

    def _filtered(self, name: str) -> bool:
        """Whether something decides by packet what a pod may send or receive."""
        pod = self._pods.get(name)
        if pod is None:
            return False
        labels, namespace = pod["metadata"].get("labels"), pod["metadata"]["namespace"]
        return (
            bool(self._subnets.get(self._note(name, "logical_switch"), {}).get("acls"))
            or bool(self._note(name, "security_groups"))
            or any(
                policy["metadata"]["namespace"] == namespace and matches(policy["spec"].get("podSelector"), labels)
                for policy in self._policies
            )
        )

    def _router(self, name: str) -> str:
        return self._note(name, "logical_router") or self._default

    def _note(self, name: str, key: str) -> str:
        notes: Mapping[str, str] = (self._pods.get(name) or {"metadata": {}})["metadata"].get("annotations") or {}
        return notes.get(annotation(key), "")
