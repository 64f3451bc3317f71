"""Computes the configuration of a pod interface from the request, the pod, its Subnet and the Node. Pure.

`cni/decision` calls `decide` again whenever one of these changes. It returns an `Attachment`, or `Pending` while the
controller has not annotated the pod. It raises `CniError` if the request can never succeed.

Two rules differ from Kube-OVN: the pod's UID must match the UID in the request, and addresses and gateways are paired
by IP family, not by count.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Mapping
from typing import TypeAlias

import msgspec

from ovnbridge.model.crd.codec import INVALID_JSON
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import Node, Pod
from ovnbridge.model.names import INTERFACE_SUFFIX, annotation, own_annotation
from ovnbridge.model.numbers import is_whole
from ovnbridge.node import plan
from ovnbridge.node.cni.request import INVALID_CONFIG, INVALID_POD, CniError, Request, route_problem
from ovnbridge.node.cni.result import Address
from ovnbridge.node.names import DEFAULT_INTERFACE, OVN_PROVIDER, port_name
from ovnbridge.node.plan import Route

IPAddress: TypeAlias = ipaddress.IPv4Address | ipaddress.IPv6Address
_MAX_ROUTES = 256
"""The limit for a pod's routes annotation. Routes use memory of the node's kernel."""
_STATIC_POD_UIDS = ("kubernetes.io/config.hash", "kubernetes.io/config.mirror")


class Pending(msgspec.Struct, frozen=True):
    """The configuration is not known yet. `stage` is Kube-OVN's name for the step that is waiting."""

    stage: str
    reason: str


class Attachment(msgspec.Struct, frozen=True, kw_only=True):
    """The complete configuration of a pod interface."""

    port: str
    """The name of the logical switch port, which is also the iface-id."""
    owner: str
    """The name of the pod or virtual machine that owns the port."""
    namespace: str
    pod_uid: str
    provider: str
    subnet: str
    mac: str
    addresses: tuple[Address, ...]
    """The addresses. They include the gateway if this interface has the default route."""
    gateways: tuple[str, ...] = ()
    """The next hops of the default routes. With `u2oInterconnection`, these are the interconnection addresses."""
    probes: tuple[str, ...] = ()
    """The gateways that must reply before the pod starts."""
    probe_required: bool = True
    routes: tuple[Route, ...] = ()
    mtu: int = 0
    encap_ip: str = ""
    localnet: str = ""
    """The underlay subnet whose patch port must exist before the pod starts."""
    ovn: bool = True
    """Whether ovnbridge creates the interface. If not, another plug-in does and uses ovnbridge only for IPAM."""
    underlay: bool = False
    migrating: bool = False
    of_machine: bool = False
    """Whether `owner` is a virtual machine."""
    warnings: tuple[str, ...] = ()

    @property
    def ips(self) -> tuple[str, ...]:
        """The addresses without prefix lengths."""
        return tuple(address.ip for address in self.addresses)


def decide(
    request: Request, pod: Pod | None, subnets: Mapping[str, Subnet], node: Node | None, *, mtu: int
) -> Attachment | Pending:
    """Compute the configuration of the interface. Raises CniError if the request can never succeed."""
    fallback = _provider_subnet(request, subnets)
    if pod is None:
        return Pending("get-pod", f"pod {request.pod_key} is not known on this node")
    if request.pod_uid and not _same_pod(pod, request.pod_uid):
        return Pending("get-pod", f"pod {request.pod_key} has uid {pod.metadata.uid}, not {request.pod_uid}")
    if pod.metadata.deleting and pod.status.phase in ("Succeeded", "Failed"):
        raise CniError(INVALID_POD, f"pod {request.pod_key} has ended", stage="get-pod")
    prefix = request.provider
    several = _has_long_name(request, pod)
    annotation_prefix = f"{prefix}.{request.interface}" if several else prefix

    def value(name: str) -> str:
        return pod.metadata.annotation(annotation(name, annotation_prefix))

    ip = value("ip_address")
    cidr = value("cidr")
    mac = value("mac_address")
    mac_only = not ip and not cidr and bool(mac)
    # before allocation, these annotations may have a user's request
    if value("allocated") != "true" or not (ip or mac_only):
        return Pending("wait-address", f"no address allocated to pod {request.pod_key} provider {request.provider}")
    try:
        addresses = () if mac_only else _addresses(ip, cidr)
        gateways = () if mac_only else _family_match(value("gateway"), addresses)
        mac = _mac(mac) if mac or not request.address_only else ""  # with IPAM only, the main plug-in chooses the MAC
    except ValueError as error:
        return Pending("parse-address", f"invalid address annotations of pod {request.pod_key}: {error}")
    ovn = prefix.endswith(OVN_PROVIDER) and not request.address_only
    default_route = pod.metadata.annotation(annotation("default_route", prefix))
    is_default = default_route == "true" or (default_route != "false" and request.interface == DEFAULT_INTERFACE)
    routed = pod.metadata.annotation(annotation("routed", prefix)) == "true"
    if is_default and prefix.endswith(OVN_PROVIDER) and not routed and not mac_only:
        return Pending("wait-route", f"route is not ready for pod {request.pod_key} provider {request.provider}")
    subnet = subnets.get(value("logical_switch")) or fallback
    machine = value("virtualmachine")
    owner = machine or request.pod
    attachment = Attachment(
        port=port_name(owner, request.namespace, prefix, request.interface if several else ""),
        owner=owner,
        namespace=request.namespace,
        pod_uid=pod.metadata.uid,
        provider=prefix,
        subnet=subnet.metadata.name if subnet else value("logical_switch"),
        mac=mac,
        addresses=_with_gateways(addresses, gateways) if is_default else addresses,
        gateways=gateways if is_default else (),
        ovn=ovn,
        mtu=mtu,
        migrating=bool(pod.metadata.annotation("kubevirt.io/migrationJobName")),
        of_machine=bool(machine),
    )
    extra, warnings = _routes(pod.metadata.annotation(annotation("routes", prefix)), request)
    attachment = msgspec.structs.replace(attachment, routes=extra, warnings=warnings)
    if not ovn or (subnet is None and not attachment.subnet):
        return attachment
    if subnet is None:
        return Pending("get-subnet", f"subnet {attachment.subnet} of pod {request.pod_key} is not known yet")
    activation = pod.metadata.annotation(annotation("activation_strategy", prefix))
    return _in_subnet(
        attachment,
        subnet,
        node,
        gateways=gateways,
        provider_network=value("provider_network"),
        check=not attachment.migrating and not activation,
    )


def _has_long_name(request: Request, pod: Pod) -> bool:
    """Return whether the interface's annotations and port name end in its name, as when it shares an attachment."""
    meta = pod.metadata
    long_name = f"{request.provider}.{request.interface}"
    if meta.annotation(annotation("allocated", long_name)) == "true":
        return True
    if with_short_name := meta.annotation(own_annotation(INTERFACE_SUFFIX, request.provider)):
        return with_short_name != request.interface
    return annotation("ip_address", long_name) in meta.all_annotations()


def _in_subnet(
    attachment: Attachment,
    subnet: Subnet,
    node: Node | None,
    *,
    gateways: tuple[str, ...],
    provider_network: str,
    check: bool,
) -> Attachment | Pending:
    """Add the settings that come from the Subnet: gateway check, MTU, tunnel address and underlay."""
    spec = subnet.spec
    underlay = bool(spec.vlan) and not spec.logical_gateway
    interconnection: tuple[str, ...] = ()
    if spec.u2o_interconnection:
        wanted = {address.version for address in attachment.addresses}
        interconnection = tuple(ip for ip in _split(subnet.status.u2o_interconnection_ip) if _version(ip) in wanted)
        if not interconnection and attachment.addresses:
            return Pending("u2o-address", f"subnet {subnet.metadata.name} has no interconnection address yet")
    mtu = attachment.mtu
    if spec.mtu > 0:
        mtu = spec.mtu
    elif provider_network and not spec.logical_gateway and not spec.u2o_interconnection:
        mtu = _provider_network_mtu(node, provider_network)
    encap_ip = _encap_ip(node, spec.node_network) if spec.node_network else ""
    return msgspec.structs.replace(
        attachment,
        gateways=(interconnection or attachment.gateways) if attachment.gateways else (),
        probes=(interconnection + gateways) if check else (),
        probe_required=not spec.disable_gateway_check,
        mtu=mtu,
        encap_ip=encap_ip,
        localnet=subnet.metadata.name if underlay else "",
        underlay=underlay,
    )


def connected_routes(attachment: Attachment) -> tuple[Route, ...]:
    """Return the routes for the CNI result, in order: connected, default, additional."""
    if not attachment.ovn:
        return attachment.routes
    connected = tuple(
        Route(dst=str(ipaddress.ip_network(address.cidr, strict=False))) for address in attachment.addresses
    )
    defaults = tuple(
        Route(dst="::/0" if _version(gateway) == 6 else "0.0.0.0/0", gw=gateway) for gateway in attachment.gateways
    )
    return connected + defaults + attachment.routes


def _provider_subnet(request: Request, subnets: Mapping[str, Subnet]) -> Subnet | None:
    """Return the first Subnet, by name, of a secondary network's provider. Raises CniError if there is none."""
    if request.provider == OVN_PROVIDER:
        return None
    bare = request.provider.removesuffix(f".{request.interface}")
    for name in sorted(subnets):
        if subnets[name].spec.provider in (request.provider, bare):
            return subnets[name]
    message = f"no address allocated to pod {request.pod_key}: provider {request.provider} is not bound to any subnet"
    raise CniError(INVALID_CONFIG, message, stage="provider")


def _same_pod(pod: Pod, uid: str) -> bool:
    """Return whether the runtime's UID identifies this pod.

    A static pod's UID is in an annotation of its mirror pod.
    """
    if uid == pod.metadata.uid:
        return True
    return any(pod.metadata.annotation(name) == uid for name in _STATIC_POD_UIDS)


def _split(text: str) -> tuple[str, ...]:
    return tuple(part.strip() for part in text.split(",") if part.strip())


def _version(ip: str) -> int:
    return ipaddress.ip_address(ip).version


def _addresses(ip: str, cidr: str) -> tuple[Address, ...]:
    networks = {}
    for part in _split(cidr):
        network = ipaddress.ip_network(part, strict=False)
        networks[network.version] = network
    addresses = []
    for part in _split(ip):
        address = ipaddress.ip_address(part)
        if address.version not in networks:
            raise ValueError(f"{part} has no network in {cidr!r}")
        addresses.append(Address(ip=str(address), cidr=str(networks[address.version])))
    return tuple(addresses)


def _family_match(gateway: str, addresses: Iterable[Address]) -> tuple[str, ...]:
    """Return the gateways of the assigned IP families, in the canonical form that the neighbour table uses."""
    wanted = {address.version for address in addresses}
    return tuple(str(ip) for ip in map(ipaddress.ip_address, _split(gateway)) if ip.version in wanted)


def _with_gateways(addresses: tuple[Address, ...], gateways: tuple[str, ...]) -> tuple[Address, ...]:
    """Give each address the gateway of its family, or none if that family has no gateway."""
    by_family = {_version(gateway): gateway for gateway in gateways}
    return tuple(
        Address(ip=address.ip, cidr=address.cidr, gateway=by_family.get(address.version, "")) for address in addresses
    )


def _mac(text: str) -> str:
    """Return a MAC address in lower case. Raises ValueError unless it is six colon-separated octets."""
    octets = text.lower().split(":")
    is_hexadecimal = all(digit in "0123456789abcdef" for digit in "".join(octets))
    if len(octets) != 6 or any(len(octet) != 2 for octet in octets) or not is_hexadecimal:
        raise ValueError(f"invalid MAC address {text!r}")
    return ":".join(octets)


def _routes(text: str, request: Request) -> tuple[tuple[Route, ...], tuple[str, ...]]:
    """Return the routes of the request and of the annotation, and a warning for each invalid route that is skipped."""
    try:
        annotated = msgspec.json.decode(text, type=tuple[Route, ...]) if text else ()
    except INVALID_JSON as error:
        raise CniError(INVALID_POD, "invalid routes", str(error), stage="parse-routes") from None
    if len(annotated) > _MAX_ROUTES:
        message = f"{len(annotated)} routes exceed the limit of {_MAX_ROUTES}"
        raise CniError(INVALID_POD, "invalid routes", message, stage="parse-routes")
    warnings = []
    valid = []
    for route in annotated:
        if problem := route_problem(route):
            warnings.append(f"route {route.dst or 'default'} via {route.gw}: {problem}")
        else:
            valid.append(route)
    return tuple(dict.fromkeys((*request.routes, *valid))), tuple(warnings)


def _provider_network_mtu(node: Node | None, provider_network: str) -> int:
    """Read the MTU from the Node's label. Raises CniError unless it is a positive integer."""
    text = node.metadata.label(f"{provider_network}.provider-network.kubernetes.io/mtu") if node else ""
    if not is_whole(text, 1):
        waits = f"it is not ready on this node: see `kubectl describe provider-network {provider_network}`"
        cause = f"label is {text!r}" if text else waits
        raise CniError(INVALID_POD, f"failed to get MTU of provider network {provider_network}: {cause}", stage="mtu")
    return int(text)


def _encap_ip(node: Node | None, network: str) -> str:
    ip = plan.node_networks(node).get(network, "")
    if not ip:
        details = f"node network {network} not found: add it to annotation {annotation('node_networks')} of the Node"
        raise CniError(INVALID_POD, "failed to get encap IP for node network", details, stage="encap-ip")
    return ip
