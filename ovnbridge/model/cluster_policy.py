"""The cluster-wide policies of network-policy-api (policy.networking.k8s.io), with only the fields that are read.

AdminNetworkPolicy and BaselineAdminNetworkPolicy are v1alpha1. ClusterNetworkPolicy replaces both, and is identical in
v1alpha2 and v1beta1. The three kinds share these types, and each sets only its own fields.
"""

from __future__ import annotations

import msgspec

from ovnbridge.model.crd.base import Status
from ovnbridge.model.crd.core import MetaCondition
from ovnbridge.model.kube import LabelSelector, Struct
from ovnbridge.model.meta import ObjectMeta
from ovnbridge.model.resource import CLUSTER_NETWORK_POLICY


class NamespacedPods(Struct, frozen=True, kw_only=True):
    """`pods` of a subject or peer."""

    namespace_selector: LabelSelector = LabelSelector()
    pod_selector: LabelSelector = LabelSelector()


class Peer(Struct, frozen=True, kw_only=True):
    """A subject, or an entry of `from` or `to`: exactly one field is set."""

    namespaces: LabelSelector | None = None
    pods: NamespacedPods | None = None
    nodes: LabelSelector | None = None
    networks: tuple[str, ...] | None = None
    domain_names: tuple[str, ...] | None = None


class PortNumber(Struct, frozen=True, kw_only=True):
    """`portNumber`."""

    protocol: str = "TCP"
    port: int = 0


class PortRange(Struct, frozen=True, kw_only=True):
    """`portRange`, and `destinationPort.range`, which has no protocol of its own."""

    protocol: str = "TCP"
    start: int = 0
    end: int = 0


class AdminPort(Struct, frozen=True, kw_only=True):
    """`ports[]` of v1alpha1."""

    port_number: PortNumber | None = None
    named_port: str | None = None
    port_range: PortRange | None = None


class DestinationPort(Struct, frozen=True, kw_only=True):
    """`destinationPort`."""

    number: int = 0
    range: PortRange | None = None


class Transport(Struct, frozen=True, kw_only=True):
    """`tcp`, `udp` or `sctp`."""

    destination_port: DestinationPort | None = None


class ProtocolMatch(Struct, frozen=True, kw_only=True):
    """`protocols[]` of v1alpha2."""

    tcp: Transport | None = None
    udp: Transport | None = None
    sctp: Transport | None = None
    destination_named_port: str = ""


class Rule(Struct, frozen=True, kw_only=True):
    """One ingress or egress rule. `sources` is `from`, and `targets` is `to`."""

    name: str = ""
    action: str = ""
    sources: tuple[Peer, ...] | None = msgspec.field(name="from", default=None)
    targets: tuple[Peer, ...] | None = msgspec.field(name="to", default=None)
    ports: tuple[AdminPort, ...] | None = None
    protocols: tuple[ProtocolMatch, ...] | None = None


class PolicySpec(Struct, frozen=True, kw_only=True):
    """`spec` of all three kinds."""

    tier: str = ""
    priority: int = 0
    subject: Peer = Peer()
    ingress: tuple[Rule, ...] | None = None
    egress: tuple[Rule, ...] | None = None


class PolicyStatus(Status, frozen=True, kw_only=True):
    """`status` of all three kinds."""

    conditions: tuple[MetaCondition, ...] = ()


class AdminNetworkPolicy(Struct, frozen=True, kw_only=True):
    """A cluster-wide policy that is evaluated before NetworkPolicies."""

    metadata: ObjectMeta
    spec: PolicySpec = PolicySpec()
    status: PolicyStatus = PolicyStatus()


class BaselineAdminNetworkPolicy(Struct, frozen=True, kw_only=True):
    """The cluster-wide policy for pods that no NetworkPolicy selects. It must be named `default`."""

    metadata: ObjectMeta
    spec: PolicySpec = PolicySpec()
    status: PolicyStatus = PolicyStatus()


class ClusterNetworkPolicy(Struct, frozen=True, kw_only=True):
    """A cluster-wide policy in the admin or the baseline tier."""

    api_version: str = CLUSTER_NETWORK_POLICY.api_version
    metadata: ObjectMeta
    spec: PolicySpec = PolicySpec()
    status: PolicyStatus = PolicyStatus()
