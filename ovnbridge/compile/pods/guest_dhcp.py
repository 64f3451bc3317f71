"""Gives a virtual machine by DHCP what a pod gets from its node, and keeps policies away from its requests.

Each port of a machine has its own DHCPv4 options: the host name, the search list, the nodes' MTU, and a router on one
interface only. An option that the Subnet or the machine sets takes precedence.

OVN answers a request after the egress ACLs of the client, and forwards a packet that it cannot answer. So the switch
allows the requests of its guests above all policies, and delivers them to no port. OVN itself exempts its replies,
router solicitations and router advertisements.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.options import options
from ovnbridge.compile.ownership import marked_with
from ovnbridge.compile.pods.guest import interface_in
from ovnbridge.compile.rows import acl, address_set
from ovnbridge.compile.subnets.view import SubnetView
from ovnbridge.compile.switches.dhcp import ACL_MARK, HIGHEST, SERVER_ID, answers_acl
from ovnbridge.compile.vpcs.mtu import on_every_node
from ovnbridge.compile.workloads.holder import virtual_machine
from ovnbridge.compile.workloads.networks import Net, pod_nets
from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Item, Member
from ovnbridge.engine.reader import Reader
from ovnbridge.engine.stored import with_id
from ovnbridge.model import address
from ovnbridge.model.kube import Pod
from ovnbridge.model.kubevirt import VirtualMachineInstance
from ovnbridge.model.names import annotation
from ovnbridge.model.ovn import Ref


def _requests(view: SubnetView, version: int) -> str:
    if version == 6:
        return "ip6.dst == ff02::1:2 && udp.src == 546 && udp.dst == 547"
    return f"ip4.dst == {{255.255.255.255, {SERVER_ID}, {_gateway(view)}}} && udp.src == 68 && udp.dst == 67"


def _gateway(view: SubnetView) -> str:
    return address.split(view.gateway)[0]


def request_acls(view: SubnetView, version: int, mac: str) -> Iterator[Item]:
    """Yield the rows that let a guest reach OVN's server of one IP version. A subnet's guests share them."""
    subnet = view.name
    name = f"dhcp_clients.{subnet.replace('-', '_')}.v{version}"
    ids = {ACL_MARK: subnet}
    yield address_set(name, {**ids, "ls": subnet})
    yield Member("Address_Set", name, "addresses", mac)
    switch = Ref("Logical_Switch", subnet)
    match = f"{_requests(view, version)} && eth.src == ${name}"
    yield acl(switch, "from-lport", HIGHEST, match, "allow", ids=ids)
    yield acl(switch, "from-lport", HIGHEST - 1, match, "allow", ids=ids, options={"apply-after-lb": "true"})
    yield acl(switch, "to-lport", HIGHEST, match, "drop", ids=ids)
    yield answers_acl(subnet)


def defaults(reader: Reader, pod: Pod, net: Net, view: SubnetView) -> dict[str, str]:
    """Return the DHCPv4 options of a launcher's guest in one network. An empty value removes an option."""
    namespace = pod.metadata.namespace
    name = virtual_machine(pod)
    instance = reader.get(VirtualMachineInstance, f"{namespace}/{name}")
    domain = options(reader).cluster_domain
    host_name = (instance.spec.hostname if instance else "") or name.partition(".")[0]
    values = {
        "hostname": json.dumps(host_name[:63]),
        "domain_search_list": json.dumps(f"{namespace}.svc.{domain},svc.{domain},{domain}"),
    }
    if mtu := on_every_node(reader, view):
        values["mtu"] = str(mtu)
    if net.provider != _default_provider(reader, pod, instance):
        values["router"] = ""
        values["server_id"] = _gateway(view)  # Renewals go there, and the interface reaches only its own subnet.
    return values


def _default_provider(reader: Reader, pod: Pod, instance: VirtualMachineInstance | None) -> str:
    """Return the network of the guest's default route: the annotated one, or else the first that the guest has."""
    nets, _ = pod_nets(reader, pod)
    connected = [net for net in nets if interface_in(instance, net).name]
    connected.sort(key=lambda net: bool(net.interface))  # KubeVirt names every interface but the default one.
    asked = {net.provider: pod.metadata.annotation(annotation("default_route", net.provider)) for net in connected}
    chosen = [provider for provider, value in asked.items() if value == "true"]
    willing = [provider for provider, value in asked.items() if value != "false"]
    return next(iter(chosen or willing), "")


FEATURE: Final = Feature(
    name="guest-dhcp",
    owns={"Address_Set": marked_with(ACL_MARK)},
    not_in_kube_ovn=(with_id(ACL_MARK),),
)
