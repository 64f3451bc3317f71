"""Determines whose packets a VpcEgressGateway carries, and adds the selected pods to its port group."""

from __future__ import annotations

import hashlib
import ipaddress
from collections.abc import Iterator
from typing import Final, NamedTuple

from ovnbridge.compile.lease import own_lease
from ovnbridge.compile.options import options
from ovnbridge.compile.selector import Selection, catalogues, memberships, terms
from ovnbridge.compile.subnets.view import subnet_view, subnets_of_vpc
from ovnbridge.compile.workloads.holder import alive, holder
from ovnbridge.compile.workloads.networks import pod_nets
from ovnbridge.compile.workloads.tenancy import has_alone, restricted
from ovnbridge.engine.items import Fault, Item, Member
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Catalogue, Index
from ovnbridge.model import address
from ovnbridge.model.crd.egress_gateway import EgressPolicy, VpcEgressGateway
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.grants import NETWORK_ADMIN
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import port_name
from ovnbridge.model.ovn import Ref

KIND: Final = "VpcEgressGateway"
ADMIN_ONLY: Final = f"requires a namespace with the label {NETWORK_ADMIN}=true"
_SELECTIONS: Final = "egress-selections"
_BY_VPC: Final = "egress-vpc"


class Sources(NamedTuple):
    """The CIDRs of a gateway's policies. `routed` are those without SNAT. `missing` reports skipped subnets."""

    cidrs: tuple[str, ...]
    routed: tuple[str, ...]
    missing: tuple[Fault, ...]


def group_name(key: str) -> str:
    """Return Kube-OVN's name for a gateway's port group. It is also the prefix of the address sets."""
    return f"VEG.{hashlib.sha256(key.encode()).hexdigest()[:12]}"


@memoised
def served_vpc(reader: Reader, key: str) -> str | Fault | None:
    """Return a gateway's VPC, why it may not serve it, or None if the gateway is gone."""
    gateway = reader.get(VpcEgressGateway, key)
    if gateway is None or gateway.metadata.deleting:
        return None
    name = gateway.spec.vpc or options(reader).cluster_router
    namespace = gateway.metadata.namespace
    if reader.get(Vpc, name) is None:
        return Fault("spec.vpc", f"Vpc {name} does not exist: create it, or name another one", waits=True)
    # The namespace's users control the gateway pods, which can send from any address.
    if reader.query(restricted, namespace) and not reader.query(has_vpc_alone, namespace, name):
        message = f"a gateway in a shared VPC {ADMIN_ONLY}: use a Vpc whose spec.namespaces lists only {namespace}"
        return Fault("spec.vpc", message)
    return name


@memoised
def has_vpc_alone(reader: Reader, namespace: str, name: str) -> bool:
    """Return whether a custom VPC lists this namespace and no other."""
    vpc = reader.get(Vpc, name)
    return vpc is not None and name != options(reader).cluster_router and vpc.spec.namespaces == (namespace,)


@memoised
def sources(reader: Reader, key: str) -> Sources | Fault | None:
    """Return a gateway's source CIDRs or their first error, or None if it serves no VPC."""
    gateway = reader.get(VpcEgressGateway, key)
    vpc = reader.query(served_vpc, key)
    if gateway is None or not isinstance(vpc, str):
        return None
    cidrs: set[str] = set()
    routed: set[str] = set()
    missing = []
    for number, policy in enumerate(gateway.spec.policies):
        for result in _policy_cidrs(reader, gateway, vpc, policy, f"spec.policies[{number}]"):
            if isinstance(result, str):
                cidrs.add(result)
                if not policy.snat:
                    routed.add(result)
            elif result.waits:
                missing.append(result)
            else:
                return result
    return Sources(tuple(sorted(cidrs)), tuple(sorted(routed)), tuple(missing))


def _policy_cidrs(
    reader: Reader, gateway: VpcEgressGateway, vpc: str, policy: EgressPolicy, field: str
) -> Iterator[str | Fault]:
    """Yield a policy's source CIDRs, and a fault for each entry that is invalid or not permitted."""
    namespace = gateway.metadata.namespace
    limited = reader.query(restricted, namespace)
    if limited and not policy.snat:
        yield Fault(f"{field}.snat", f"a policy without SNAT {ADMIN_ONLY}: set snat to true")
    for text in policy.ip_blocks:
        if address.family(text) is None or "%" in text:
            yield Fault(f"{field}.ipBlocks", f"{text!r} in ipBlocks is not valid: write an address or a CIDR")
        elif limited and not _is_in_own_subnet(reader, namespace, vpc, text):
            message = f"{text} is not inside a subnet of namespace {namespace} alone: use selectors instead"
            yield Fault(f"{field}.ipBlocks", message)
        else:
            yield str(ipaddress.ip_network(text, strict=False))
    for name in policy.subnets:
        view = reader.query(subnet_view, name)
        if reader.get(Subnet, name) is None:
            yield Fault(f"{field}.subnets", f"subnet {name} does not exist: create it, or remove it", waits=True)
        elif view is None:
            yield Fault(f"{field}.subnets", f"subnet {name} is not valid: see its conditions")
        elif limited and not has_alone(reader, namespace, name):
            message = f"subnet {name} is not bound to namespace {namespace} alone: use selectors instead"
            yield Fault(f"{field}.subnets", message)
        else:
            yield from (cidr for cidr, _ in view.pairs())


def _is_in_own_subnet(reader: Reader, namespace: str, vpc: str, text: str) -> bool:
    block = ipaddress.ip_network(text, strict=False)
    ends = f"{block.network_address},{block.broadcast_address}"
    for name in reader.query(subnets_of_vpc, vpc):
        view = reader.query(subnet_view, name)
        if view is not None and address.contains(view.cidr_block, ends) and has_alone(reader, namespace, view.name):
            return True
    return False


def overlap(reader: Reader, gateway: VpcEgressGateway, vpc: str, own: Sources) -> Fault | None:
    """Return a fault if an older gateway of the VPC has one of the sources, because OVN then chooses either."""
    keys = reader.by(_BY_VPC, vpc)
    if vpc == options(reader).cluster_router:
        keys += reader.by(_BY_VPC, "")
    for key in keys:
        if reader.query(_age, key) >= _age(reader, gateway.metadata.key):
            continue
        older = reader.query(sources, key)
        if not isinstance(older, Sources):
            continue
        for cidr in own.cidrs:
            if any(address.overlaps(cidr, older_cidr) for older_cidr in older.cidrs):
                message = f"the older VpcEgressGateway {key} also has sources in {cidr}, and OVN can use either"
                return Fault("spec.policies", f"{message}: remove them from one gateway", waits=True)
    return None


@memoised
def _age(reader: Reader, key: str) -> tuple[str, str]:
    """Return a value that sorts older gateways first."""
    gateway = reader.get(VpcEgressGateway, key)
    created = gateway.metadata.creation_timestamp if gateway is not None else ""
    return created, key


@memoised
def any_gateway(reader: Reader) -> bool:
    """Return whether a VpcEgressGateway exists."""
    return bool(reader.keys(KIND))


def pod_memberships(reader: Reader, key: str) -> Iterator[Item]:
    """Add each port of a pod to the port group of the oldest gateway in its VPC that selects the pod.

    The transaction that creates a port also writes its memberships (`controller/memberships.py`).
    """
    pod = reader.get(Pod, key) if reader.query(any_gateway) else None
    if pod is None or pod.spec.host_network or not alive(pod):
        return
    namespace = pod.metadata.namespace
    labels = tuple(sorted(pod.metadata.all_labels().items()))
    selecting = {str(selection.narrowed[0]) for selection in reader.query(memberships, _SELECTIONS, namespace, labels)}
    gateways = []
    for gateway in sorted(selecting, key=lambda gateway: reader.query(_age, gateway)):
        gateway_namespace = gateway.partition("/")[0]
        if gateway_namespace == namespace or not reader.query(restricted, gateway_namespace):
            gateways.append(gateway)
    holder_name, _ = holder(reader, pod)
    if not gateways:
        return
    nets, _ = pod_nets(reader, pod)
    for net in nets:
        port = port_name(holder_name, namespace, net.provider)
        lease = own_lease(reader, port, namespace, holder_name) if net.is_ovn else None
        vpc = reader.query(_subnet_vpc, lease.spec.subnet) if lease is not None else None
        serving = (gateway for gateway in gateways if vpc and reader.query(served_vpc, gateway) == vpc)
        chosen = next(serving, None)
        if chosen is not None:
            yield Member("Port_Group", group_name(chosen), "ports", Ref("Logical_Switch_Port", port))


@memoised
def _subnet_vpc(reader: Reader, name: str) -> str | None:
    """Return a subnet's VPC, even while the subnet is invalid."""
    subnet = reader.get(Subnet, name)
    if subnet is None:
        return None
    return subnet.spec.vpc or options(reader).cluster_router


def _selections(gateway: VpcEgressGateway) -> Iterator[Selection]:
    for selector in gateway.spec.selectors:
        pods = terms(selector.pod_selector) if selector.pod_selector else ()
        namespaces = terms(selector.namespace_selector) if selector.namespace_selector else ()
        yield Selection(pods, "", namespaces, (gateway.metadata.key,))


INDEXES: Final[tuple[Index | Catalogue, ...]] = (
    *catalogues(_SELECTIONS, KIND, _selections),
    Index(_BY_VPC, KIND, lambda gateway: (gateway.spec.vpc,)),
)
