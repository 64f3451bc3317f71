"""The webhook's check of the pod annotations that request addresses."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import msgspec

from ovnbridge.compile.addresses.holders import INDEXES, holder, leases_with, place_problem
from ovnbridge.compile.lease import of_pod, own_lease, reserved
from ovnbridge.compile.pods.migration import created_as_target
from ovnbridge.compile.pods.request import PodNetwork, candidate_subnets, groups, is_list
from ovnbridge.compile.subnets.view import SubnetView, subnet_view
from ovnbridge.compile.workloads.holder import VIRTUAL_MACHINE, is_holder, ordinal, users
from ovnbridge.compile.workloads.holder import holder as workload_of
from ovnbridge.compile.workloads.networks import Net, pod_nets
from ovnbridge.compile.workloads.sticky import keeps_address
from ovnbridge.engine.admission import CONFLICT, CREATE, Caution, Check, Denial, Request
from ovnbridge.engine.reader import Reader
from ovnbridge.model import address
from ovnbridge.model.crd.address import IP, IPPool, Vip
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import OVN_PROVIDER, annotation, port_name

_LIVE_MIGRATION: Final = ("kubevirt.io/migrationJobName", "kubevirt.io/migrationJobUID")


def _check(reader: Reader, request: Request) -> Iterator[Denial]:
    """Reject a new pod whose requested addresses are outside its subnets or in use."""
    new = request.value
    if request.operation != CREATE or not isinstance(new, Pod) or new.spec.host_network:
        return
    annotations = new.metadata.all_annotations()
    if any(name in annotations for name in _LIVE_MIGRATION) or created_as_target(new):
        return  # The pod gets the machine's addresses, whatever it requests.
    nets, _ = pod_nets(reader, new)
    if not any(net.primary for net in nets):
        return
    if reader.get(Vip, annotations.get(annotation("vip"), "")) is not None:
        return  # The pod takes the Vip's address instead.
    views = _candidate_subnets(reader, new)
    family = annotations.get(annotation("ip_family"), "")
    if family:
        field = f"{request.annotations}[{annotation('ip_family')}]"
        yield from _check_family(views, field, family)
    wanted = annotations.get(annotation("ip_address"), "")
    if wanted:
        field = f"{request.annotations}[{annotation('ip_address')}]"
        yield from _check_addresses(reader, request, views, field, wanted)
    pool = annotations.get(annotation("ip_pool"), "").strip()
    if pool:
        field = f"{request.annotations}[{annotation('ip_pool')}]"
        yield from _check_pool(reader, request, views, field, pool)


def _check_family(views: list[SubnetView], field: str, family: str) -> Iterator[Denial]:
    """Warn if no subnet has the requested address family. A subnet can become dual-stack later."""
    if not views:
        return
    for view in views:
        if any(f"ipv{net.version}" == family for net in address.networks(view.cidr_block)):
            return
    names = ", ".join(view.name for view in views)
    yield Caution(field, f"no {family} addresses in subnet {names}: the pod stays pending until the subnet has some")


def _candidate_subnets(reader: Reader, new: Pod) -> list[SubnetView]:
    """Return the valid subnets that the pod can get an address from, with its workload's IP object or without it."""
    namespace = new.metadata.namespace
    holder_name, pod_type = workload_of(reader, new)
    owner = port_name(holder_name, namespace)
    lease = own_lease(reader, owner, namespace, holder_name)
    with_lease = PodNetwork(new, Net(OVN_PROVIDER), {}, holder_name, pod_type, owner, lease, is_allocated=False)
    without_lease = msgspec.structs.replace(with_lease, lease=None)
    pool = new.metadata.annotation(annotation("ip_pool")).strip()
    pool_name = "" if is_list(pool) else pool
    leased_subnets = candidate_subnets(reader, with_lease, pool_name)
    other_subnets = candidate_subnets(reader, without_lease, pool_name)
    names = dict.fromkeys(leased_subnets + other_subnets)
    views = (reader.query(subnet_view, name) for name in names)
    return [view for view in views if view is not None and view.cidr_block]


def _check_addresses(
    reader: Reader, request: Request, views: list[SubnetView], field: str, text: str
) -> Iterator[Denial]:
    """Check one address, or one per family. All of them must be available in the same subnet."""
    parts = [part.strip().partition("/")[0] for part in text.split(",")]
    if None in map(address.host_family, parts):
        return  # The pod's unit reports this.
    if text != text.lower():
        yield Denial(field, f"{text} must be in lower case")
    problems: list[Denial] = []
    for view in views:
        in_subnet = list(_check_in_subnet(reader, request, view, field, parts))
        if not in_subnet:
            return
        problems += in_subnet
    # If the address is in one subnet, omit that it is outside the others.
    inside = [problem for problem in problems if problem.code == CONFLICT or isinstance(problem, Caution)]
    yield from inside or problems


def _check_in_subnet(
    reader: Reader, request: Request, view: SubnetView, field: str, parts: list[str]
) -> Iterator[Denial]:
    """Check static addresses. One that can become usable later causes a warning, and no denial."""
    for part in parts:
        problem = place_problem(view.cidr_block, view.gateway, part)
        if problem:
            # The pod stays pending with an event, and starts if the subnet gets another gateway.
            is_gateway = address.canonical(part) in map(address.canonical, view.gateway.split(","))
            finding = Caution if is_gateway else Denial
            yield finding(field, f"{problem} of subnet {view.name}")
            continue
        leases = leases_with(reader, view.name, part)
        of_workload = {f"ip {lease.metadata.name}" for lease in leases if _is_own(reader, request, lease)}
        ending = {f"ip {lease.metadata.name}" for lease in leases if _is_ending(reader, lease)} - of_workload
        if other := holder(reader, view.name, part, own=of_workload | ending):
            yield Denial(field, f"{part} of subnet {view.name} is held by {other}", CONFLICT)
        elif ending:
            yield Caution(
                field, f"{part} of subnet {view.name} is held by {min(ending)}: the pod waits until it is free"
            )


def _is_own(reader: Reader, request: Request, lease: IP) -> bool:
    """Return whether an IP object belongs to the pod's workload. The pods of a template are named after it."""
    new = request.value
    assert isinstance(new, Pod)
    if is_holder(reader, new, lease):
        return True
    spec = lease.spec
    meta = new.metadata
    if not request.template or spec.pod_type == VIRTUAL_MACHINE:
        return False
    return spec.namespace == meta.namespace and spec.pod_name.startswith(f"{meta.name}-")


def _is_ending(reader: Reader, lease: IP) -> bool:
    """Return whether the controller releases an IP object when its pods, which are ending, are gone."""
    if not of_pod(lease) or reserved(lease) or reader.query(keeps_address, lease.metadata.name):
        return False
    if pods := users(reader, lease):
        return all(pod.metadata.deleting for pod in pods)
    return reader.get(Pod, f"{lease.spec.namespace}/{lease.spec.pod_name}") is not None  # The pod has finished.


def _check_pool(reader: Reader, request: Request, views: list[SubnetView], field: str, text: str) -> Iterator[Denial]:
    """Check `ip_pool`. In a list, a pod needs one free entry and a workload needs all."""
    if not is_list(text):
        if reader.get(IPPool, text) is None:
            yield Caution(field, f"ippool {text} does not exist: the pod stays pending until it does")
        return
    problems = [list(_check_addresses(reader, request, views, field, entry)) for entry in groups(text)]
    number = ordinal(request.value) if isinstance(request.value, Pod) else None
    if number is not None:
        problems = problems[number : number + 1]  # A StatefulSet's pod gets the entry of its ordinal.
    if not request.template and not all(problems):
        return
    waiting = [entry for entry in problems if entry and all(isinstance(problem, Caution) for problem in entry)]
    if waiting and not request.template:
        problems = waiting
    for entry_problems in problems:
        yield from entry_problems


CHECK = Check("Pod", _check, INDEXES)
