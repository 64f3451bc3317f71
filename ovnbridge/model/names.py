"""The annotation keys, labels and OVN row names that must match Kube-OVN's, and a few of ovnbridge's own."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import Final

from ovnbridge.former import former_names
from ovnbridge.model.numbers import is_whole

OVN_PROVIDER: Final = "ovn"
VERSION_MISMATCH: Final = "ovnbridge.io/ovn-version-mismatch"
"""Annotation of a Node, set by its agent while the versions of its ovn-controller and of northd differ."""
FINALIZER: Final = "kubeovn.io/kube-ovn-controller"

LABEL_SUBNET: Final = "ovn.kubernetes.io/subnet"
LABEL_NODE_NAME: Final = "ovn.kubernetes.io/node-name"
LABEL_IP_RESERVED: Final = "ovn.kubernetes.io/ip_reserved"

MAX_LABEL_LENGTH: Final = 63
"""Maximum length of a label's value, and of its name after the slash."""
MAX_NAME_LENGTH: Final = 253
"""Maximum length of an object's name."""

INTERFACE_SUFFIX: Final = "interface"
"""Suffix of the pod annotation that names the interface of a provider, if the provider's name does not."""

U2O_GATEWAY: Final = "u2o-gateway"
"""Suffix of the pod annotation with the U2O addresses that the pod's default routes use."""

NODE_ALLOCATED: Final = "ovn.kubernetes.io/allocated"
ROUTER_NODES: Final = "ovnbridge.io/router-nodes"
"""Annotation of an underlay Subnet: the nodes that may host its router port, the preferred one first."""
DEFAULT_ROUTE: Final = "ovnbridge.io/default-route"
MIGRATES_FROM: Final = "ovnbridge.io/migrates-from"
MIGRATES_TO: Final = "ovnbridge.io/migrates-to"
MIGRATED_TO: Final = "ovnbridge.io/migrated-to"
HANDOVER_SERVER: Final = "ovnbridge.io/handover-server"
ENCRYPTS: Final = "ovn.kubernetes.io/encrypts_tunnels"
"""Annotation of a Node that is ready for IPsec: it has keys, kernel support and a running daemon."""
ISOLATION: Final = "ovnbridge.io/isolation"
"""Annotation of a Vpc: `true` keeps hosts of physical networks from routing into it, and `false` lets them."""
DEFAULT_ISOLATION: Final = "ovnbridge.io/default-isolation"
"""Annotation of the default Vpc: the value for each Vpc without `ISOLATION`. A new installation has `true`."""
ROUTED_VPCS: Final = "ovnbridge.io/routed-vpcs"
"""Annotation of the default Vpc: the VPCs without NAT that an upgrade left routed, comma-separated."""
ROUTED_FROM_NODES: Final = "ovnbridge.io/routed-from-nodes"
"""Annotation of a custom VPC's overlay Subnet: `true` if the nodes' routes lead to its pods."""
MANY_ROUTERS: Final = "ovnbridge.io/many-routers"
"""Annotation of an external Subnet: `true` if OVN cannot flood a frame to all its routers."""
FOREIGN_EIPS: Final = "ovnbridge.io/foreign-eips"
"""Annotation of an underlay Subnet: the IPv6 CIDRs of its VLAN for which its router ports must not answer."""
RULES_REJECTED: Final = "NetworkRulesRejected"
"""Condition of a Node: its kernel rejects rows of the agent's nftables table."""
PLUGIN_NOT_FOUND: Final = "NetworkPluginNotFound"
"""Condition of a Node: its container runtime does not find the CNI plug-in."""
POD_MTU: Final = "ovnbridge.io/pod-mtu"
"""Annotation of a Node: the MTU of its overlay pods, unless their subnet sets one."""
OWN_EIPS: Final = "ovnbridge.io/default-vpc-eips"
"""Annotation of the join Subnet: the comma-separated EIPs that nodes reach through `ovn0`."""
REMOVED_TRANSLATIONS: Final = "ovnbridge.io/removed-translations"
"""Annotation of the join Subnet: the translations of EIPs whose connections the agents end."""
HOST_PORT_PODS: Final = "ovnbridge.io/host-port-pods"
"""Annotation of a centralized Subnet: the comma-separated addresses or CIDRs of its pods with a TCP `hostPort`."""
HOST_ADDRESSES: Final = "ovnbridge.io/host-addresses"
"""Annotation of a Node: its addresses on physical networks, with their prefix lengths."""
LISTENING_PORTS: Final = "ovnbridge.io/listening-ports"
"""Annotation of a Node: the ports of its own processes that a tenant has chosen or could choose, as `TCP/31000`."""
MAX_LISTENING_PORTS: Final = 256
NON_TUNNEL_IPS: Final = "ovnbridge.io/non-tunnel-ips"
"""Annotation with the comma-separated InternalIPs that are not tunnel endpoints.

An agent sets it on its Node. The controller sets it on the join Subnet, with the addresses of all nodes.
"""


def is_ovn(provider: str) -> bool:
    """Return whether a provider's subnets are OVN switches rather than IPAM-only. An empty provider means OVN."""
    return provider in ("", OVN_PROVIDER) or provider.endswith(f".{OVN_PROVIDER}")


@lru_cache(maxsize=4096)
def annotation(suffix: str, provider: str = OVN_PROVIDER) -> str:
    """Return the annotation key `<provider>.kubernetes.io/<suffix>`."""
    return f"{provider}.kubernetes.io/{suffix}"


@lru_cache(maxsize=4096)
def own_annotation(suffix: str, provider: str) -> str:
    """Return the key `<provider>.ovnbridge.io/<suffix>` of a pod annotation that Kube-OVN does not have."""
    return f"{provider}.ovnbridge.io/{suffix}"


def annotated_providers(suffix: str, annotations: Mapping[str, str]) -> tuple[str, ...]:
    """Return the providers that have an annotation `<provider>.kubernetes.io/<suffix>`."""
    return _providers(annotation(suffix, ""), tuple(annotations))


@lru_cache(maxsize=4096)  # pods of one template have the same annotations
def _providers(ending: str, names: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(name.removesuffix(ending) for name in names if name.endswith(ending))


def port_name(pod: str, namespace: str, provider: str = OVN_PROVIDER) -> str:
    """Return the name of the switch port and IP object of a pod's interface."""
    name = f"{pod}.{namespace}"
    return name if provider == OVN_PROVIDER else f"{name}.{provider}"


def node_port_name(node: str) -> str:
    """Return the name of a node's port on the join switch."""
    return f"node-{node}"


def router_port_name(router: str, subnet: str) -> str:
    """Return the name of a router's port to a subnet."""
    return f"{router}-{subnet}"


def bfd_port_name(router: str) -> str:
    """Return the name of a router's BFD port, which is also the name of its HA chassis group."""
    return f"bfd@{router}"


def switch_router_port_name(subnet: str, router: str) -> str:
    """Return the name of a switch's port to a router."""
    return f"{subnet}-{router}"


U2O_PREFIX: Final = "u2o-interconnection."
MCAST_PREFIX: Final = "mcast-querier."
"""Name prefixes of a subnet's own IP objects, which do not block its deletion."""


def u2o_owner(vpc: str, subnet: str) -> str:
    """Return the name of the IP object for a router's address in an underlay subnet."""
    return f"{U2O_PREFIX}{vpc}.{subnet}"


def mcast_owner(subnet: str) -> str:
    """Return the name of the IP object and switch port of a subnet's multicast querier."""
    return f"{MCAST_PREFIX}{subnet}"


def localnet_port_name(subnet: str) -> str:
    """Return the name of a subnet's localnet port."""
    return f"localnet.{subnet}"


def vip_port_name(subnet: str, vip: str) -> str:
    """Return the name of the virtual port for an address in `spec.vips`."""
    return f"{subnet}-vip-{vip}"


def vip_object_port_name(vip: str, namespace: str, vip_type: str, provider: str = OVN_PROVIDER) -> str:
    """Return the name of a Vip's switch port, or "" if it has none."""
    if vip_type in ("switch_lb_vip", "kube_host_vm_vip"):
        return port_name(vip, namespace, provider)
    return vip if namespace else ""


@lru_cache(maxsize=8192)  # All pods share a few group names.
def set_name(text: str) -> str:
    """Return a valid port group or address set name, with dots instead of dashes."""
    return text.replace("-", ".")


def named_set(owner: str, rest: str) -> str:
    """Return a port group or address set name that starts with the name of a subnet or VPC.

    Kubernetes allows a leading digit and OVN does not, so such a name gets a leading underscore. No Kubernetes name has
    one.
    """
    return set_name(f"_{owner}.{rest}" if is_whole(owner[:1]) else f"{owner}.{rest}")


@lru_cache(maxsize=8192)
def node_group(node: str) -> str:
    """Return the name of the port group of all pods on a node."""
    return set_name(node_port_name(node))


@lru_cache(maxsize=8192)
def subnet_node_group(subnet: str, node: str) -> str:
    """Return the name of the port group of a distributed subnet's pods on a node."""
    return named_set(subnet, node)


def security_group_name(name: str) -> str:
    """Return the name of a security group's port group."""
    return set_name(f"ovn.sg.{name}")


def security_group_set(name: str, version: int) -> str:
    """Return the name of the address set of a security group's members."""
    return f"{security_group_name(name)}.associated.v{version}"


def overlay_set(vpc: str, version: int) -> str:
    """Return the name of the address set of a VPC's overlay CIDRs in one family."""
    return named_set(vpc, f"u2o_overlay_cidrs.ip{version}")


def distributed_group(node: str) -> str:
    """Return the name of the port group of a node's pods in all distributed subnets (`--gateway-groups=node`).

    Its underscore cannot occur in a Kubernetes name, so it collides with no other group.
    """
    return set_name(f"distributed_gateway.{node}")


def label_value(text: str) -> str:
    """Return a label value of at most 63 characters. A longer text is truncated and gets a hash suffix."""
    if len(text) <= MAX_LABEL_LENGTH:
        return text
    return f"{text[:54]}-{hashlib.sha256(text.encode()).hexdigest()[:8]}"


def acl_name(text: str) -> str:
    """Truncate an ACL name to 63 characters."""
    return text if len(text) <= 63 else f"{text[:60]}..."


def abridged(names: Sequence[str], shown: int = 3) -> str:
    """Format the first names of a list for a message, followed by the number of the others."""
    more = len(names) - shown
    return ", ".join(names[:shown]) + (f" and {more} more" if more > 0 else "")


former_names(__name__, LONGEST_LABEL="MAX_LABEL_LENGTH", LONGEST_NAME="MAX_NAME_LENGTH")
