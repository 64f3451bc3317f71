"""The request and the answer of the controller's `POST /flow-names`, with which an agent names its exported records."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Annotated, Final

import msgspec

from ovnbridge.model.flows.flow import Endpoint, Policy
from ovnbridge.model.flows.wire import Holder

PATH: Final = "flow-names"
ACCOUNT: Final = "kube-ovn-flow-export"
"""The service account for which agents request tokens. It may read names, and no flow records."""
AUDIENCE: Final = "flow-names.ovnbridge.io"
RESOURCE: Final = {"group": "ovnbridge.io", "resource": "flownames"}
MAX_QUESTIONS: Final = 200


class Question(msgspec.Struct, frozen=True):
    """The part of a record that determines its names. `local` is the agent's pod, if the agent knows it."""

    time: float
    subnet: str
    rule: int
    source: str
    destination: str
    local: Holder | None = None


class Request(msgspec.Struct, frozen=True):
    """The answer is a list with the `Names` of each question."""

    token: str
    questions: Annotated[list[Question], msgspec.Meta(max_length=MAX_QUESTIONS)]


class Frontends(msgspec.Struct, frozen=True):
    """The Services and EIPs that forward to one address. The keys have the form `tcp/80`, and "" means all ports."""

    services: Mapping[str, tuple[str, ...]] = {}
    eips: Mapping[str, str] = {}

    def destination(self, source: Endpoint, destination: Endpoint, port: str) -> Endpoint:
        """Return a flow's destination with the frontends of its port. A source in the same VPC needs no EIP."""
        services = self.services.get(port, ())
        eip = "" if source.subnet else self.eips.get(port) or self.eips.get("", "")
        if not services and not eip:
            return destination
        return replace(destination, services=services or destination.services, eip=eip or destination.eip)


class Names(msgspec.Struct, frozen=True, kw_only=True):
    """The answer to one question. The ports of both ends are 0."""

    vpc: str
    source: Endpoint
    destination: Endpoint
    frontends: Frontends = Frontends()
    policies: tuple[Policy, ...] = ()
    explanation: str = ""


def pod_endpoint(holder: Holder, address: str, port: int = 0) -> Endpoint:
    """Return the end of a flow at one of a pod's addresses."""
    return Endpoint(
        address=address,
        port=port,
        namespace=holder.namespace,
        pod=holder.pod,
        workload_kind=holder.workload_kind,
        workload=holder.workload,
        subnet=holder.subnet,
        labels=holder.labels,
    )
