"""Finds the ports of a namespace's pods that a Service or an EIP offers to clients outside the cluster."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from ovnbridge.compile.options import options
from ovnbridge.controller import ControllerState
from ovnbridge.controller.flow_names import frontends
from ovnbridge.controller.flow_names.directory import INDEXES, Directory
from ovnbridge.engine.reader import Reader
from ovnbridge.model.crd.address import IP
from ovnbridge.model.flows.flow import Endpoint


class Published(NamedTuple):
    """A pod's port in the form `tcp/80`, or "" for all its ports, and the object that publishes it."""

    pod: str
    port: str
    kind: str
    name: str


def published_ports(state: ControllerState, namespace: str) -> Iterator[Published]:
    """Yield the published ports of the present pods."""
    world = state.world
    reader = Reader(state.engine)
    world.add_indexes(INDEXES)
    directory = Directory(world, options(reader).cluster_router)
    for spec in (ip.spec for ip in reader.all(IP) if ip.spec.namespace == namespace):
        for address in filter(None, (spec.v4_ip_address, spec.v6_ip_address)):
            end = Endpoint(address=address, namespace=namespace, pod=spec.pod_name, subnet=spec.subnet)
            for service, _, port in frontends.service_ports(world, end):
                if service.spec.type in ("NodePort", "LoadBalancer") or service.spec.external_ips:
                    yield Published(spec.pod_name, port, "Service", service.metadata.name)
            for port, eip in directory.frontends_of(end).eips.items():
                yield Published(spec.pod_name, port, "EIP", eip)
