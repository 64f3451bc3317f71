"""Compiles localnet ports to the physical network, and virtual ports for addresses that move between pods."""

from __future__ import annotations

from collections.abc import Iterator

from ovnbridge.compile.bounds import listed
from ovnbridge.compile.indexes import PODS_BY_ADDRESS_PAIR, VIPS_BY_ADDRESS
from ovnbridge.compile.lease import lease_of
from ovnbridge.compile.rows import switch_port
from ovnbridge.compile.subnets.view import SubnetView, subnet_view
from ovnbridge.compile.workloads.holder import alive, holder, is_holder
from ovnbridge.compile.workloads.networks import allocated_providers
from ovnbridge.compile.workloads.tenancy import extra_address_problem
from ovnbridge.compile.workloads.vip import allowed_pairs, vip_of
from ovnbridge.engine.items import Item, Row
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Index
from ovnbridge.model import address
from ovnbridge.model.crd.subnet import SubnetSpec
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import (
    OVN_PROVIDER,
    annotated_providers,
    annotation,
    localnet_port_name,
    port_name,
    vip_port_name,
)
from ovnbridge.model.ovn import Value


def port(view: SubnetView) -> Row:
    """Return the localnet port of an underlay subnet."""
    columns: dict[str, Value] = {
        "type": "localnet",
        "addresses": frozenset({"unknown"}),
        "options": {"network_name": view.network},
        "tag": view.tag if 1 <= view.tag <= 4095 else None,
    }
    networks = {f"ipv{address.family(cidr)}_network": cidr for cidr, _ in view.pairs()}
    return switch_port(localnet_port_name(view.name), view.name, columns, networks)


def virtual_ports(reader: Reader, view: SubnetView, spec: SubnetSpec) -> Iterator[Item]:
    """Yield a virtual port for each address in `spec.vips`, with the pods that may use it as its parents."""
    for vip in dict.fromkeys(spec.vips):
        name = vip_port_name(view.name, vip)
        parents = reader.query(_virtual_parents, view.name, vip)
        values = {"virtual-ip": vip}
        if parents:
            values["virtual-parents"] = ",".join(parents)
        yield switch_port(name, view.name, {"type": "virtual", "options": values})


@memoised
def _virtual_parents(reader: Reader, subnet: str, vip: str) -> tuple[str, ...]:
    """Return the sorted ports in a subnet whose pods list an address in `port_vips`, or its Vip in `aaps`."""
    ports = set()
    view = reader.query(subnet_view, subnet)
    for key in sorted({*reader.by("pod-port-vips", vip), *_pods_with_address_pair(reader, subnet, vip)}):
        pod = reader.get(Pod, key)
        if pod is None:
            continue
        given = dict(_port_vips(pod))
        namespace = pod.metadata.namespace
        holder_name, _ = holder(reader, pod)
        pairs = allowed_pairs(reader, pod.metadata.annotation(annotation("aaps")), namespace, subnet)
        is_permitted = view is not None and not extra_address_problem(reader, namespace, view, (vip,))
        for provider in {OVN_PROVIDER, *given, *allocated_providers(pod.metadata.all_annotations())}:
            if vip in pairs or (is_permitted and vip in given.get(provider, ())):
                owner = port_name(holder_name, namespace, provider)
                lease = lease_of(reader, owner)
                if lease is not None and lease.spec.subnet == subnet and alive(pod) and is_holder(reader, pod, lease):
                    ports.add(owner)
    return tuple(sorted(ports))


def _pods_with_address_pair(reader: Reader, subnet: str, wanted: str) -> Iterator[str]:
    """Yield the pods whose `aaps` annotation names a Vip with this address."""
    for name in reader.by(VIPS_BY_ADDRESS, f"{subnet}|{wanted}"):
        vip = vip_of(reader, name)
        if vip is not None:
            yield from reader.by(PODS_BY_ADDRESS_PAIR, f"{vip.spec.namespace}/{name}")


def _port_vips(pod: Pod) -> Iterator[tuple[str, list[str]]]:
    """Yield the provider and addresses of each `<provider>.kubernetes.io/port_vips` annotation of a pod."""
    annotations = pod.metadata.all_annotations()
    for provider in annotated_providers("port_vips", annotations):
        given = listed(annotations[annotation("port_vips", provider)])
        yield provider or OVN_PROVIDER, [address.shortest(text) for text in given]


def _by_port_vip(pod: Pod) -> set[str]:
    hosts: set[str] = set()
    for _, vips in _port_vips(pod):
        hosts.update(filter(None, vips))
    return hosts


INDEXES = (Index("pod-port-vips", "Pod", _by_port_vip),)
