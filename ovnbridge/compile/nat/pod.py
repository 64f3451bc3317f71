"""The annotations `eip` and `snat` of a pod in the default VPC → NAT rows and egress policies.

Such a pod never leaves through a node. In each family its egress is either translated or dropped.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from ovnbridge.compile import inherited, priorities
from ovnbridge.compile.addresses.slots import FLOATING
from ovnbridge.compile.nat import balancers, contention, sources, translations, uplinks
from ovnbridge.compile.nat.eip import eip_type
from ovnbridge.compile.nat.targets import Target
from ovnbridge.compile.nodes.gateway_config import NAME, enabled_config
from ovnbridge.compile.options import options, unknown
from ovnbridge.compile.rows import router_policy
from ovnbridge.compile.subnets.view import SubnetView, subnet_view
from ovnbridge.compile.vpcs.isolation import routed_address
from ovnbridge.compile.workloads.tenancy import is_excluded
from ovnbridge.engine.items import Event, Fault, Hold, Item, warning
from ovnbridge.engine.reader import Reader
from ovnbridge.former import former_parameters
from ovnbridge.model import address
from ovnbridge.model.crd.address import IP
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import annotation
from ovnbridge.model.ovn import Ref

SUFFIXES: Final = ("eip", "snat")
_REASON: Final = "PodNatIncomplete"


@former_parameters(wishes="annotations")
def requested(annotations: Mapping[str, str]) -> bool:
    """Return whether a pod has one of the annotations. `annotations` are its annotations by suffix."""
    return any(map(annotations.get, SUFFIXES))


def ignored(reader: Reader, key: str, view: SubnetView) -> Iterator[Item]:
    """Yield the warning for an annotated pod that the default VPC's router cannot translate."""
    opts = options(reader)
    if not opts.enable_eip_snat:
        why = "the controller runs with --enable-eip-snat=false"
    elif view.vpc != opts.cluster_router or not view.logical:
        why = f"the default VPC does not route subnet {view.name}: use an OvnFip or OvnSnatRule"
    else:
        return
    yield Event("Pod", key, "Warning", _REASON, f"the annotations eip and snat have no effect, because {why}")


def items(reader: Reader, pod: Pod, lease: IP, view: SubnetView) -> Iterator[Item]:
    """Yield the rows and events of a pod whose annotations take effect."""
    spec = lease.spec
    key = pod.metadata.key
    target = Target(
        view.vpc, spec.v4_ip_address, spec.v6_ip_address, lease.metadata.name, spec.mac_address, spec.node_name
    )
    link = reader.query(uplinks.uplink, view.vpc, options(reader).external_gateway_switch)
    floating = contention.pod_addresses(pod, annotation("eip"))
    shared = contention.pod_addresses(pod, annotation("snat"))
    problems = []
    used = set()
    for version, internal in ((4, target.v4), (6, target.v6)):
        if not internal:
            continue
        host = next((host for host in (*floating, *shared) if address.host_family(host) == version), "")
        used.add(host)
        match = f"ip{version}.src == {internal}"
        ids = {"subnet": view.name}
        if link is None and unknown(reader, "ConfigMap"):
            yield Hold(Ref("Logical_Router_Policy", (view.vpc, priorities.POD_EGRESS, match)))
            continue
        problem = _egress_problem(reader, pod, host, version, link, floating=host in floating)
        if problem or link is None:
            problems.append(f"the pod's IPv{version} egress is dropped, because {problem}")
            yield router_policy(view.vpc, priorities.POD_EGRESS, match, "drop", ids=ids)
            continue
        yield router_policy(view.vpc, priorities.POD_EGRESS, match, "reroute", {link.gateway(version)}, ids)
        yield from uplinks.to_neighbours(reader, link, version, match, priorities.POD_TO_NEIGHBOUR)
        rank = sources.Rank(is_snat=host not in floating, user=contention.user_of(pod))
        source = sources.source_of(view.vpc, link.subnet, internal)
        if conflict := sources.conflict(reader, rank, source, (f"name {target.port}",)):
            problems.append(f"{host} is not used, because {conflict}")
            continue
        yield routed_address(link.subnet, host)
        translation = translations.Translation(host, internal, target, link)
        if host in floating:
            yield from _floating_ip_rows(reader, translation, pod.spec.node_name)
        else:
            yield translations.snat_row(translation)
        if _can_be_allocated(reader, link.subnet, host):
            advice = "add it to the subnet's excludeIps, or reserve it with an OvnEip"
            problems.append(f"subnet {link.subnet} can allocate {host} to another object: {advice}")
    unused = [host for host in (*floating, *shared) if host not in used]
    for host in unused:
        problems.append(f"{host} is not used: the pod has no address of this family, or has a floating IP in it")
    if problems:
        yield warning("Pod", key, _REASON, *(Fault("metadata.annotations", text, waits=True) for text in problems))


def _egress_problem(
    reader: Reader, pod: Pod, host: str, version: int, link: uplinks.Uplink | None, *, floating: bool
) -> str | None:
    if not host:
        return f"its annotations eip and snat have no IPv{version} address: add one after a comma"
    if link is None:
        return f"the default VPC has no external gateway: create the ConfigMap {NAME}"
    if not link.exists:
        return f"the external gateway is not ready: {link.problem}"
    if not link.gateway(version):
        return f"the external gateway has no IPv{version} address: add it to the subnet, or to the ConfigMap {NAME}"
    if reader.query(eip_type, contention.eip_with(reader, host)) == "lsp" or host == link.gateway(version):
        return f"{host} is a next hop of the router: use another address"
    slots = (FLOATING,) if floating else ()
    return contention.conflict(reader, contention.user_of(pod), link.vpc, slots, host=host) or None


def _floating_ip_rows(reader: Reader, translation: translations.Translation, node: str) -> Iterator[Item]:
    config = enabled_config(reader)
    subnet = options(reader).external_gateway_switch
    distributed = (
        config is not None
        and config.distributed
        and reader.query(uplinks.reaches, node, subnet)
        and reader.query(eip_type, contention.eip_with(reader, translation.external)) != "lrp"
        and not reader.query(contention.host_shared, translation.external)
        and not balancers.is_router_backend(reader, translation.target.vpc, translation.internal)
    )
    distributed = inherited.is_distributed(reader, translation.target.vpc, translation.external, wanted=distributed)
    yield translations.floating_row(translation, distributed=distributed, stateless=distributed)
    yield from translations.hairpin(reader, translation, "tcp", translation.external, translation.internal)


def _can_be_allocated(reader: Reader, subnet: str, host: str) -> bool:
    view = reader.query(subnet_view, subnet)
    inside = view is not None and address.contains(view.cidr_block, host) and not is_excluded(view, host)
    return inside and not contention.eip_with(reader, host)
