"""Evaluates the ingress rules of a server's port for a pod of another VPC, for the controller and for the nodes.

The controller reduces a server's policies to these types (`compile/access/client_policies`), and publishes them in the
message `SERVICE_INGRESS`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, Literal, NamedTuple, TypeAlias

import msgspec

from ovnbridge.engine.labels import Terms, satisfied
from ovnbridge.model import address
from ovnbridge.model.crd.codec import INVALID_JSON

SERVICE_INGRESS: Final = "ovnbridge.io/service-ingress"
NAME_LABEL: Final = "kubernetes.io/metadata.name"
Action: TypeAlias = Literal["Allow", "Deny", "Pass"]


class Sender(NamedTuple):
    """A pod. `source` is the address that the server sees in its place, to which an `ipBlock` applies."""

    namespace: str
    namespace_labels: Mapping[str, str]
    labels: Mapping[str, str]
    source: str


class Pods(msgspec.Struct, frozen=True, order=True, omit_defaults=True):
    """The pods with some labels, in one `namespace` or in those that match `namespaces`."""

    labels: Terms = ()
    namespace: str = ""
    namespaces: Terms = ()

    def include(self, sender: Sender) -> bool:
        """Return whether a pod is among them."""
        is_in_scope = self.namespace in ("", sender.namespace) and satisfied(self.namespaces, sender.namespace_labels)
        return is_in_scope and satisfied(self.labels, sender.labels)


class Clause(msgspec.Struct, frozen=True, order=True, omit_defaults=True):
    """A rule that covers the server's port."""

    action: Action
    everyone: bool = False
    cidrs: tuple[str, ...] = ()
    pods: tuple[Pods, ...] = ()

    def matches(self, sender: Sender) -> bool:
        """Return whether a pod is a peer of the rule."""
        has_address = any(address.contains(cidr, sender.source) for cidr in self.cidrs)
        return self.everyone or has_address or any(pods.include(sender) for pods in self.pods)


class Tiers(msgspec.Struct, frozen=True, order=True, omit_defaults=True):
    """The rules of one port of a server, by tier. `vpc` is the server's, and "" for the default one."""

    tiers: tuple[tuple[Clause, ...], ...]
    vpc: str = ""

    def admit(self, sender: Sender) -> bool:
        """Return the verdict of the first tier whose first matching rule does not pass."""
        for tier in self.tiers:
            action = next((clause.action for clause in tier if clause.matches(sender)), "Pass")
            if action != "Pass":
                return action == "Allow"
        return True


class ServiceIngress(msgspec.Struct, frozen=True, omit_defaults=True):
    """The rules behind the Services that are offered to other VPCs."""

    services: Mapping[str, Mapping[str, tuple[str, ...]]] = {}
    """For each port with endpoints, such as `TCP/80`, the names of its servers' rules."""
    rules: Mapping[str, Tiers] = {}
    labels: Mapping[str, Mapping[str, str]] = {}
    """The labels of namespaces that a rule mentions, but for `NAME_LABEL`."""
    is_complete: bool = False
    """Whether a Service that is not listed is unknown to the controller."""


def service_ingress_in(message: str) -> ServiceIngress:
    """Parse the message. Without one, no policy exists. A malformed one opens nothing."""
    try:
        return msgspec.json.decode(message or "{}", type=ServiceIngress)
    except INVALID_JSON:
        return ServiceIngress(is_complete=True)
