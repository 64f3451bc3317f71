"""Tells the units in which subnet a local pod is, and with which addresses.

A tenant can write any annotation on its running pod, at least until the controller restores it. So no unit takes these
facts from annotations. The CNI request checks them against the IP object (`cni/verify.py`), and records them on the
pod's port in Open vSwitch, where they outlast the agent.

The ports of Kube-OVN, and of releases up to 0.4.0, record only the addresses. For those, the annotations count if the
annotated subnet contains these addresses.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model import address
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import annotation
from ovnbridge.node.compile.subnets import is_in_private_vpc
from ovnbridge.node.names import POD_MAC, POD_SUBNET, configures, has_finished, is_default_link, owners, provider_of

PORTS_OF: Final = "pod-ports"
"""The index of ports by `namespace/name` of their pod or virtual machine."""


class Interface(NamedTuple):
    """A connected interface of a pod. `subnet` is "" if it is not known, and `is_primary` means `eth0`."""

    subnet: str
    addresses: tuple[str, ...]
    mac: str
    is_primary: bool


@memoised
def interfaces(reader: Reader, key: str) -> tuple[Interface, ...]:
    """Return the interfaces of a pod that has not finished."""
    pod = reader.get(Pod, key)
    if pod is None or has_finished(pod):
        return ()
    found = []
    for owner in sorted(owners([pod])):
        for name in reader.by(PORTS_OF, owner):
            port = reader.get("PodPort", name)
            if port is not None and (owner == key or configures(pod, port.ids)):
                found.append(of_port(reader, pod, name, port.ids))
    return tuple(found)


def of_port(reader: Reader, pod: Pod, name: str, ids: Mapping[str, str]) -> Interface:
    """Return the interface behind one of a pod's ports."""
    addresses = tuple(map(address.shortest, filter(address.host_family, ids.get("ip", "").split(","))))
    if POD_SUBNET in ids:
        return Interface(ids[POD_SUBNET], addresses, ids.get(POD_MAC, ""), is_default_link(name))
    provider = provider_of(ids)
    subnet = pod.metadata.annotation(annotation("logical_switch", provider))
    mac = pod.metadata.annotation(annotation("mac_address", provider))
    is_plausible = not addresses or any(is_in_subnet(reader, subnet, host) for host in addresses)
    return Interface(subnet if is_plausible else "", addresses, mac, is_default_link(name))


def private_subnet(reader: Reader, key: str) -> str:
    """Return the subnet of a pod's `eth0` if its addresses mean nothing outside its VPC, otherwise ""."""
    subnets = (interface.subnet for interface in reader.query(interfaces, key) if interface.is_primary)
    return next((subnet for subnet in subnets if reader.query(is_in_private_vpc, subnet)), "")


def is_in_subnet(reader: Reader, subnet: str, host: str) -> bool:
    """Return whether a Subnet exists, and contains an address."""
    return address.valid_and_contains(reader.query(_cidr_block, subnet), host)


@memoised
def _cidr_block(reader: Reader, name: str) -> str:
    subnet = reader.get(Subnet, name)
    return subnet.spec.cidr_block if subnet is not None else ""
