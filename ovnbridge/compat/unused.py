"""Functions and constants of earlier releases that ovnbridge no longer uses. `names.py` lists their modules."""

from __future__ import annotations

import argparse
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

import msgspec

from ovnbridge.compile.options import Options
from ovnbridge.compile.pods.guest import mac_in
from ovnbridge.compile.services.placement import vpc_of_service
from ovnbridge.compile.workloads.holder import launchers
from ovnbridge.compile.workloads.networks import Net
from ovnbridge.engine.reader import Reader
from ovnbridge.engine.world import World
from ovnbridge.model.crd.address import IP
from ovnbridge.model.flows.flow import Flow
from ovnbridge.model.kube import Pod, Service
from ovnbridge.model.names import OVN_PROVIDER
from ovnbridge.operations.flows.flow import FlowPage
from ovnbridge.operations.flows.source import require_recording
from ovnbridge.operations.flows.tally import Seen, Tally
from ovnbridge.operations.policy.recent import read_into
from ovnbridge.operations.sources import manifests
from ovnbridge.operations.sources.files import Json
from ovnbridge.output import show
from ovnbridge.ovn.operate import status


def guest_mac(reader: Reader, machine: str) -> str:
    """Return the MAC address that a guest's spec sets for the pod network, or ""."""
    return mac_in(reader, machine, Net(OVN_PROVIDER))


def service_vpc(reader: Reader, service: Service, opts: Options) -> str:
    """Return the VPC of a Service, or the default VPC if it has none."""
    return vpc_of_service(reader, service.metadata.key) or opts.cluster_router


def serving_pod(reader: Reader, machine: str) -> str:
    """Return the key of a virtual machine's oldest live pod, or "". A migrating VM has two pods."""
    by_age = [(pod.metadata.creation_timestamp, pod.metadata.key) for pod in launchers(reader, machine)]
    if not by_age:
        return ""
    _, key = min(by_age)
    return key


def with_workloads(objects: Iterable[Json]) -> Iterator[Json]:
    """Yield the objects, and one pod for each workload. Manifests rarely contain pods."""
    for document in objects:
        yield document
        if (pod := manifests.pod_of(document)) is not None:
            yield pod


def show_status() -> int:
    """Print `status` and return its exit status."""
    return show(status(), "text")


NOT_BUILT: Final = "not built yet"


class Asked(msgspec.Struct, frozen=True):
    """`PodNetwork` with its former field names. Every function that takes the one also takes the other."""

    pod: Pod
    net: Net
    wishes: Mapping[str, str]
    own: str
    pod_type: str
    owner: str
    lease: IP | None
    runs: bool

    requested = property(lambda self: self.wishes)
    holder_name = property(lambda self: self.own)
    ip_name = property(lambda self: self.owner)
    is_allocated = property(lambda self: self.runs)


def passed(flows: Iterable[Flow]) -> list[Seen]:
    """Return the application's connections that no ACL dropped, for each pair of pods."""
    tally = Tally(apart=lambda _: True)
    for flow in flows:
        tally.add(flow)
    return tally.passed()


def require_records(page: FlowPage) -> None:
    """Raise InputError if no node records flows."""
    require_recording(page.nodes)


class Recent(msgspec.Struct, frozen=True):
    """Flows, and a message for each reason why some may be missing."""

    flows: tuple[Flow, ...] = ()
    warnings: tuple[str, ...] = ()


async def read_recent(values: argparse.Namespace) -> Recent:
    """Return the flows with an end in `--namespace`. Raises InputError, also if no node records flows."""
    flows: list[Flow] = []
    messages = await read_into(flows.append, values, World())
    return Recent(tuple(flows), tuple(messages))
