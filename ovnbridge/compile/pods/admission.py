"""The webhook's check of the pod annotations that request addresses."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.addresses.holders import INDEXES, holder, place_problem
from ovnbridge.compile.lease import ip_object
from ovnbridge.compile.pods.request import groups, is_list
from ovnbridge.compile.subnets.view import SubnetView, subnet_view
from ovnbridge.compile.workloads.namespace import namespace_subnets
from ovnbridge.engine.admission import CONFLICT, CREATE, Caution, Check, Denial, Request
from ovnbridge.engine.engine import Reader
from ovnbridge.model import address
from ovnbridge.model.crd.address import IPPool, Vip
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import annotation, port_name

_LIVE_MIGRATION: Final = ("kubevirt.io/migrationJobName", "kubevirt.io/migrationJobUID")


def _check(reader: Reader, request: Request) -> Iterator[Denial]:
    """Reject a new pod whose requested addresses are outside its subnets or in use."""
    new = request.value
    if request.operation != CREATE or not isinstance(new, Pod) or new.spec.host_network:
        return
    annotations = new.metadata.all_annotations()
    if any(name in annotations for name in _LIVE_MIGRATION):
        return
    if reader.get(Vip, annotations.get(annotation("vip"), "")) is not None:
        return  # The pod takes the Vip's address instead.
    views = _candidates(reader, new)
    yield from _family(
        views, f"{request.annotations}[{annotation('ip_family')}]", annotations.get(annotation("ip_family"), "")
    )
    wanted = annotations.get(annotation("ip_address"), "")
    if wanted:
        field = f"{request.annotations}[{annotation('ip_address')}]"
        yield from _group(reader, new, views, field, wanted)
    pool = annotations.get(annotation("ip_pool"), "").strip()
    if pool:
        field = f"{request.annotations}[{annotation('ip_pool')}]"
        yield from _pool(reader, new, views, field, pool, template=request.template)


def _family(views: list[SubnetView], field: str, family: str) -> Iterator[Denial]:
    """Warn if no subnet has the requested address family. A subnet can become dual-stack later."""
    if (
        views
        and family
        and not any(f"ipv{net.version}" == family for v in views for net in address.networks(v.cidr_block))
    ):
        names = ", ".join(view.name for view in views)
        yield Caution(
            field, f"no {family} addresses in subnet {names}: the pod stays pending until the subnet has some"
        )


def _candidates(reader: Reader, new: Pod) -> list[SubnetView]:
    """Return the valid subnets that the pod can get an address from."""
    given = new.metadata.annotation(annotation("logical_switch"))
    names = (given,) if given else reader.query(namespace_subnets, new.metadata.namespace)
    return [view for name in names if (view := reader.query(subnet_view, name)) is not None and view.cidr_block]


def _group(reader: Reader, new: Pod, views: list[SubnetView], field: str, text: str) -> Iterator[Denial]:
    """Check one address, or one per family. All of them must be available in the same subnet."""
    parts = [part.strip().partition("/")[0] for part in text.split(",")]
    if None in map(address.host_family, parts):
        return  # The pod's unit reports this.
    if text != text.lower():
        yield Denial(field, f"{text} must be in lower case")
    found: list[Denial] = []
    for view in views:
        here = list(_places(reader, new, view, field, parts))
        if not here:
            return
        found += here
    # If the address is in one subnet, omit that it is outside the others.
    inside = [problem for problem in found if problem.code == CONFLICT or isinstance(problem, Caution)]
    yield from inside or found


def _places(reader: Reader, new: Pod, view: SubnetView, field: str, parts: list[str]) -> Iterator[Denial]:
    for part in parts:
        problem = place_problem(view.cidr_block, view.gateway, part)
        if problem:
            # The pod stays pending with an event, and starts if the subnet gets another gateway.
            finding = Caution if address.canonical(part) in map(address.canonical, view.gateway.split(",")) else Denial
            yield finding(field, f"{problem} of subnet {view.name}")
            continue
        other = holder(reader, view.name, part, own=_own(reader, new, view.name, part))
        if other:
            yield Denial(field, f"{part} of subnet {view.name} is held by {other}", CONFLICT)


def _own(reader: Reader, new: Pod, subnet: str, part: str) -> set[str]:
    """Return the holders that do not conflict: the pod, its Vip, and pods named after the same workload."""
    name, namespace = new.metadata.name, new.metadata.namespace
    own = {f"ip {port_name(name, namespace)}"}
    for lease in reader.by("admission-lease", f"{subnet} {address.canonical(part)}"):
        found = ip_object(reader, lease)
        if found is not None and found.spec.namespace == namespace and found.spec.pod_name.startswith(f"{name}-"):
            own.add(f"ip {lease}")
    named = new.metadata.annotation(annotation("vip"))
    return own | ({f"vip {named}"} if named else set())


def _pool(
    reader: Reader, new: Pod, views: list[SubnetView], field: str, text: str, *, template: bool
) -> Iterator[Denial]:
    """Check `ip_pool`. In a list, a pod needs one free entry and a workload needs all."""
    if not is_list(text):
        if reader.get(IPPool, text) is None:
            yield Caution(field, f"ippool {text} does not exist: the pod stays pending until it does")
        return
    problems = [list(_group(reader, new, views, field, entry)) for entry in groups(text)]
    if template or all(problems):
        for found in problems:
            yield from found


CHECK = Check("Pod", _check, INDEXES)
