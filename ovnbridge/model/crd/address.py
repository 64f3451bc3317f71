"""IP, IPPool and Vip: allocated addresses, named address ranges, and addresses reserved without a pod."""

from __future__ import annotations

from sys import intern
from typing import Annotated, ClassVar, Final

from msgspec.structs import force_setattr

from ovnbridge.model.crd.base import (
    BigInt,
    Conditions,
    Object,
    Rule,
    Status,
    Value,
    doc,
    make_exact,
    names,
    shorten,
    typed,
)
from ovnbridge.model.crd.cel import (
    ADDRESS_LENGTH,
    LOWER_CASE,
    MANY,
    PAIR_LENGTH,
    RANGE,
    V4_ADDRESS,
    V6_ADDRESS,
)


class IPSpec(
    Value,
    frozen=True,
    kw_only=True,
    rename=names(container_id="containerID"),
):
    """The allocated addresses, their subnet and their holder.

    There is one per pod interface, so equal strings are shared to save memory.
    """

    _lower_case: ClassVar[tuple[str, ...]] = ("ip_address", "v6_ip_address")

    pod_name: Annotated[str, doc("Pod (or virtual machine) that holds the addresses.")] = ""
    namespace: Annotated[
        str, doc("Namespace of the holder; empty for a node, default for a subnet's own addresses.")
    ] = ""
    subnet: Annotated[str, doc("Subnet that the addresses belong to.")] = ""
    attach_subnets: Annotated[tuple[str, ...], doc("Deprecated and unused: subnets of additional addresses.")] = ()
    node_name: Annotated[str, doc("Node that the holder runs on.")] = ""
    ip_address: Annotated[
        str, doc("All addresses, IPv4 first, separated by a comma. Read v4IpAddress and v6IpAddress instead.")
    ] = ""
    v4_ip_address: Annotated[
        str, doc("IPv4 address; empty when there is none.", rules=(V4_ADDRESS,), maxLength=ADDRESS_LENGTH)
    ] = ""
    v6_ip_address: Annotated[
        str, doc("IPv6 address; empty when there is none.", rules=(LOWER_CASE, V6_ADDRESS), maxLength=ADDRESS_LENGTH)
    ] = ""
    attach_ips: Annotated[tuple[str, ...], doc("Deprecated and unused: additional addresses.")] = ()
    mac_address: Annotated[str, doc("MAC address of the interface.")] = ""
    attach_macs: Annotated[tuple[str, ...], doc("Deprecated and unused: additional MAC addresses.")] = ()
    container_id: Annotated[str, doc("Deprecated and unused: container of the interface.")] = ""
    pod_type: Annotated[
        str,
        doc(
            "Kind of owner that keeps the addresses across restarts: StatefulSet, VirtualMachine, or empty.",
            enum=["", "StatefulSet", "VirtualMachine"],
        ),
    ] = ""

    def __post_init__(self) -> None:
        """Normalise the IPv6 address, and intern the strings that many IP objects share."""
        if self.v6_ip_address or ":" in self.ip_address:
            shorten(self, "ip_address", "v6_ip_address")
        for field in ("namespace", "subnet", "node_name", "pod_type"):
            force_setattr(self, field, intern(getattr(self, field)))
        for address in (self.v4_ip_address, self.v6_ip_address):
            if self.ip_address == address:
                force_setattr(self, "ip_address", address)


class IP(Object, frozen=True, kw_only=True):
    """The record of one address allocation."""

    spec: IPSpec = IPSpec()


_POOLED: Final = typed(
    Rule(f"isCIDR(self) || {RANGE}", "must be an address, a range first..last or a CIDR"), maxLength=PAIR_LENGTH
)


class IPPoolSpec(Value, frozen=True, kw_only=True):
    """The addresses of the pool and the namespaces that use it."""

    addresses: ClassVar[tuple[str, ...]] = ("ips",)

    subnet: Annotated[str, doc("Subnet that the addresses belong to.", required=True)] = ""
    namespaces: Annotated[tuple[str, ...], doc("Namespaces whose pods get their address from this pool.")] = ()
    ips: Annotated[
        tuple[Annotated[str, _POOLED], ...],
        doc(
            "Addresses of the pool: single ones, ranges (first..last) and CIDRs, all within the subnet.",
            required=True,
            maxItems=MANY,
        ),
    ] = ()
    enable_address_set: Annotated[
        bool, doc("Maintain an OVN address set with the pool's addresses, for use in ACLs.", defaulted=True)
    ] = False


_POOL_STATUS_NAMES = names(
    v4_available_ips="v4AvailableIPs",
    v4_available_ip_range="v4AvailableIPRange",
    v4_using_ips="v4UsingIPs",
    v4_using_ip_range="v4UsingIPRange",
    v6_available_ips="v6AvailableIPs",
    v6_available_ip_range="v6AvailableIPRange",
    v6_using_ips="v6UsingIPs",
    v6_using_ip_range="v6UsingIPRange",
)


class IPPoolStatus(Status, frozen=True, kw_only=True, rename=_POOL_STATUS_NAMES):
    """The usage of the pool."""

    v4_available_ips: Annotated[BigInt, doc("Number of available IPv4 addresses.")] = 0
    v4_available_ip_range: Annotated[str, doc("Available IPv4 addresses and ranges (first-last).")] = ""
    v4_using_ips: Annotated[BigInt, doc("Number of IPv4 addresses in use.")] = 0
    v4_using_ip_range: Annotated[str, doc("IPv4 addresses and ranges (first-last) in use.")] = ""
    v6_available_ips: Annotated[BigInt, doc("Number of available IPv6 addresses.")] = 0
    v6_available_ip_range: Annotated[str, doc("Available IPv6 addresses and ranges (first-last).")] = ""
    v6_using_ips: Annotated[BigInt, doc("Number of IPv6 addresses in use.")] = 0
    v6_using_ip_range: Annotated[str, doc("IPv6 addresses and ranges (first-last) in use.")] = ""
    conditions: Annotated[Conditions, doc("Conditions of the pool.")] = ()

    def __post_init__(self) -> None:
        """Convert counts that were decoded as floats or strings to int."""
        make_exact(self, "v4_available_ips", "v4_using_ips", "v6_available_ips", "v6_using_ips")


class IPPool(Object, frozen=True, kw_only=True):
    """A named set of addresses of a subnet."""

    spec: IPPoolSpec = IPPoolSpec()
    status: IPPoolStatus = IPPoolStatus()


_VIP_NAMES = names(v4_ip="v4ip", v6_ip="v6ip")


class VipSpec(Value, frozen=True, kw_only=True, rename=_VIP_NAMES):
    """The address to reserve."""

    addresses: ClassVar[tuple[str, ...]] = ("v6_ip",)
    _lower_case: ClassVar[tuple[str, ...]] = ("v6_ip",)

    namespace: Annotated[
        str, doc("Namespace of the pods that may use the address. If this and type are empty, it has no port.")
    ] = ""
    subnet: Annotated[str, doc("Subnet that the address is taken from.", required=True)] = ""
    type: Annotated[
        str,
        doc(
            "Use of the address: switch_lb_vip (frontend of a load balancer), kube_host_vm_vip (a virtual machine "
            "in a Kubernetes host), or empty (shared by pods).",
            enum=["", "switch_lb_vip", "kube_host_vm_vip"],
        ),
    ] = ""
    v4_ip: Annotated[str, doc("IPv4 address; allocated when empty.", rules=(V4_ADDRESS,), maxLength=ADDRESS_LENGTH)] = (
        ""
    )
    v6_ip: Annotated[
        str, doc("IPv6 address; allocated when empty.", rules=(LOWER_CASE, V6_ADDRESS), maxLength=ADDRESS_LENGTH)
    ] = ""
    mac_address: Annotated[str, doc("MAC address; allocated when empty.")] = ""
    selector: Annotated[tuple[str, ...], doc("Labels (key:value) of the pods that may use the address.")] = ()
    attach_subnets: Annotated[tuple[str, ...], doc("Deprecated and unused: additional subnets.")] = ()


class VipStatus(Status, frozen=True, kw_only=True, rename=_VIP_NAMES):
    """The reserved address."""

    conditions: Annotated[Conditions, doc("Conditions of the address.")] = ()
    type: Annotated[str, doc("Use of the address, as in the spec.")] = ""
    v4_ip: Annotated[str, doc("IPv4 address reserved.")] = ""
    v6_ip: Annotated[str, doc("IPv6 address reserved.")] = ""
    mac: Annotated[str, doc("MAC address reserved.")] = ""
    selector: Annotated[tuple[str, ...], doc("Labels of the pods that may use the address.")] = ()

    def __post_init__(self) -> None:
        """Normalise the IPv6 address, which Kube-OVN copies from the spec unchanged."""
        shorten(self, "v6_ip")


class Vip(Object, frozen=True, kw_only=True):
    """An address that is reserved without a pod."""

    spec: VipSpec = VipSpec()
    status: VipStatus = VipStatus()
