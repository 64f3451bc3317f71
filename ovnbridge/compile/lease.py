"""Reads IP leases from the objects that record them, and builds the IP objects for new leases.

A lease's owner is the name of its IP object, or `kind/name` for an object that records its own address.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.ipam import AddressRequest, Lease
from ovnbridge.model.address import canonical, host_family, join, split, valid_mac
from ovnbridge.model.crd.address import IP, IPSpec, Vip
from ovnbridge.model.crd.nat_gateway import IptablesEIP
from ovnbridge.model.crd.ovn_nat import OvnEip
from ovnbridge.model.names import (
    LABEL_IP_RESERVED,
    LABEL_NODE_NAME,
    LABEL_SUBNET,
    MAX_LABEL_LENGTH,
    MCAST_PREFIX,
    OVN_PROVIDER,
    U2O_PREFIX,
    label_value,
    node_port_name,
    port_name,
)
from ovnbridge.model.nat_gateway import binding_of

GRANT: Final = "Grant"
"""World table: an allocation that is not yet written to its existing object. Key: owner."""
STICKY: Final = "Sticky"
"""World table: the `podType` of each lease that can outlive its pod. Key: owner."""
RESERVATION: Final = "Reservation"
"""World table: user-created IP objects that are not allocated yet. Key: owner."""
EDITED: Final = "Edited"
"""World table: the original `IPSpec` of an edited IP object, which the controller restores. Key: owner."""
AMENDED: Final = "ovnbridge.io/amended"
"""Annotation of an IP object: the addresses that the controller last changed it to."""
STATIC_POD: Final = "ovnbridge.io/static-pod"
"""Annotation of an IP object: `true` if it belongs to a static pod."""
AWAITED: Final = "AwaitedMirrorPod"
"""World table: the IP objects of static pods that this process first saw a short time ago. Key: owner."""
POOL_USAGE: Final = "PoolUsage"
"""World table: `ipam.PoolUsage` of IPPools. Key: name."""
COUNTED: Final = "CountedRange"
"""World table: the `ipam.SubnetFacts` for which a subnet's `SubnetUsage` was computed. Key: name."""
_EXTERNAL_NETWORK: Final = "ovn-vpc-external-network"
"""The default external subnet of NAT gateways."""
OWNER_NAMESPACE: Final = "default"
"""The `spec.namespace` of the IP objects for a subnet's own addresses."""
POOL_SCOPE: Final = "ippool/"
"""Prefix that distinguishes IPPools from subnets in the names of `engine.items.Pool`."""


def vip_owner(name: str) -> str:
    """Return the lease owner for a Vip. The slash prevents collisions with the names of IP objects."""
    return f"vip/{name}"


def eip_owner(name: str) -> str:
    """Return the lease owner for an OvnEip."""
    return f"eip/{name}"


def iptables_eip_owner(name: str) -> str:
    """Return the lease owner for an IptablesEIP."""
    return f"iptables-eip/{name}"


def iptables_eip_lease(eip: IptablesEIP) -> Lease | None:
    """Return the lease in an IptablesEIP's binding. For one that Kube-OVN allocated, read its status and spec."""
    spec = eip.spec
    label = eip.metadata.label(LABEL_SUBNET)
    mac = spec.mac_address if valid_mac(spec.mac_address) else ""
    if binding := binding_of(eip):
        return Lease(binding.subnet, *split(",".join(binding.hosts)), mac)
    if not host_family(eip.status.ip):
        return None
    v4, v6 = split(canonical(eip.status.ip))
    if not v6 and host_family(spec.v6_ip) == 6:
        v6 = canonical(spec.v6_ip)
    return Lease(spec.external_subnet or label or _EXTERNAL_NETWORK, v4, v6, mac)


def eip_lease(eip: OvnEip) -> Lease | None:
    """Return the lease in an OvnEip's status. The label names the subnet, because the spec can be edited."""
    status = eip.status
    given = eip.spec.external_subnet
    label = eip.metadata.label(LABEL_SUBNET)
    texts = [text for text in (status.v4_ip, status.v6_ip) if text]
    if not texts or not all(map(host_family, texts)):
        return None
    subnet = given if label in ("", label_value(given)) else label
    mac = status.mac_address if valid_mac(status.mac_address) else ""
    return Lease(subnet, status.v4_ip, status.v6_ip, mac)


@memoised
def eip_addresses(reader: Reader, name: str) -> Lease | None:
    """Return an OvnEip's addresses, including those that its status does not record yet."""
    eip = reader.get(OvnEip, name)
    if eip is None:
        return None
    granted: Lease | None = reader.get(GRANT, eip_owner(name))
    return eip_lease(eip) or granted


def vip_subnet(vip: Vip) -> str:
    """Return a Vip's subnet. Once the Vip is allocated, its subnet label takes precedence over an edited spec."""
    label = vip.metadata.label(LABEL_SUBNET)
    return vip.spec.subnet if label in ("", label_value(vip.spec.subnet)) else label


def vip_lease(vip: Vip) -> Lease | None:
    """Return the lease in a Vip's status. Return None if it is missing or malformed, so that it is allocated again."""
    status = vip.status
    texts = [text for text in (status.v4_ip, status.v6_ip) if text]
    if not texts or not all(map(host_family, texts)):
        return None
    return Lease(vip_subnet(vip), status.v4_ip, status.v6_ip, status.mac)


def ip_object(reader: Reader, name: str) -> IP | None:
    """Return the IP object with this name, or None if it is missing or the allocator is deleting it (`Ended`)."""
    ip = reader.get("IP", name)
    return ip if isinstance(ip, IP) else None


def lease_of(reader: Reader, owner: str) -> IP | None:
    """Return the allocated IP object with this name, or None. Edits of immutable fields are ignored."""
    ip = ip_object(reader, owner)
    if ip is None or not addressed(ip):
        return None
    return unedited(ip, reader.get(EDITED, owner))


def own_lease(reader: Reader, owner: str, namespace: str, name: str) -> IP | None:
    """Return the allocated IP object with this name if it belongs to this pod, or with no namespace, to this node."""
    ip = lease_of(reader, owner)
    if ip is None or ip.spec.namespace != namespace or ip.spec.pod_name != name:
        return None
    return ip


def others_lease(reader: Reader, owner: str, namespace: str, name: str) -> str:
    """Return an error if the IP object with this name belongs to another pod or node, otherwise "".

    Names can contain dots and so can collide. Pod `node-db1` in namespace `prod` and node `db1.prod` map to the same
    name. So can a pod's secondary interface and another pod.
    """
    ip = reader.get("IP", owner)  # An `Ended` lease still occupies the name.
    if ip is None or (ip.spec.namespace, ip.spec.pod_name) == (namespace, name):
        return ""
    other = f"node {ip.spec.pod_name}"
    if ip.spec.namespace:
        other = f"pod {ip.spec.namespace}/{ip.spec.pod_name}"
    return f"the port name {owner} is already used by {other}: rename one of them"


def unedited(ip: IP, before: object) -> IP:
    """Return the IP object with its original spec, if `before` (from the table `EDITED`) has one."""
    return msgspec.structs.replace(ip, spec=before) if isinstance(before, IPSpec) else ip


def identity(ip: IP) -> tuple[str, ...]:
    """Return the immutable fields of an IP object."""
    spec = ip.spec
    return (spec.subnet, spec.pod_name, spec.pod_type, spec.mac_address, spec.v4_ip_address, spec.v6_ip_address)


def addressed(ip: IP) -> bool:
    """Return whether an IP object is a complete lease, rather than a pending reservation or a malformed object."""
    return readable(ip) and not by_hand(ip)


def occupies(ip: IP) -> bool:
    """Return whether an IP object's addresses are unavailable to other owners.

    This covers leases, and objects that represent hosts outside the cluster, with or without a MAC address. The latter
    have no namespace, or have a `podType`, which makes Kube-OVN load them as leases at startup.
    """
    if addressed(ip):
        return True
    outside = not claimable(ip) and bool(ip.spec.pod_type or not ip.spec.namespace)
    return outside and any(map(host_family, _addresses(ip)))


def claimable(ip: IP) -> bool:
    """Return whether a unit could claim this IP object's name: for a pod's interface, a node, a subnet or a Service."""
    name = ip.metadata.name
    spec = ip.spec
    if name.startswith((U2O_PREFIX, MCAST_PREFIX)) or (spec.namespace and name == spec.pod_name):
        return True
    return of_pod(ip) if spec.namespace else name == node_port_name(spec.node_name)


def readable(ip: IP) -> bool:
    """Return whether an IP object's addresses are well formed and include a MAC, which only IPAM-only networks omit."""
    v4 = ip.spec.v4_ip_address
    v6 = ip.spec.v6_ip_address
    mac = ip.spec.mac_address
    if (v4 and host_family(v4) != 4) or (v6 and host_family(v6) != 6) or (mac and not valid_mac(mac)):
        return False
    return bool(mac or ((v4 or v6) and _of_other_cni(ip)))


def _of_other_cni(ip: IP) -> bool:
    """Return whether an IP object belongs to an IPAM-only network, and so has no MAC address."""
    provider = ip.metadata.name.removeprefix(port_name(ip.spec.pod_name, ip.spec.namespace))
    return of_pod(ip) and bool(provider) and OVN_PROVIDER not in provider.split(".")[2:]


def of_pod(ip: IP) -> bool:
    """Return whether an IP object's name is a port name of the pod in its spec."""
    owner = ip.metadata.name
    primary = port_name(ip.spec.pod_name, ip.spec.namespace)
    if not (ip.spec.namespace and ip.spec.pod_name):
        return False
    return owner == primary or owner.startswith(f"{primary}.")


def by_hand(ip: IP) -> bool:
    """Return whether a user created this IP object for a pod, and no controller has allocated it yet.

    An allocated object has a finalizer, or has the controller's labels and `ipAddress` in addition to the per-family
    fields.
    """
    meta = ip.metadata
    spec = ip.spec
    if not spec.namespace:
        return False
    has_host = spec.v4_ip_address or spec.v6_ip_address
    label = meta.label(LABEL_IP_RESERVED)
    if label == "false":
        return not (has_host or spec.mac_address)
    has_labels = meta.label(LABEL_SUBNET) or (label == "true" and spec.ip_address)
    is_allocated = meta.finalizers or (has_labels and (spec.ip_address or not has_host))
    return not (is_allocated and readable(ip))


def reserved(ip: IP) -> bool:
    """Return whether an IP object is a reservation, which is kept when its pod is deleted."""
    return ip.metadata.label(LABEL_IP_RESERVED) == "true" or by_hand(ip)


def lease_value(ip: IP) -> Lease:
    """Return the lease that an IP object records."""
    return Lease(ip.spec.subnet, *_addresses(ip), ip.spec.mac_address)


def _addresses(ip: IP) -> tuple[str, str]:
    """Return an IP object's IPv4 and IPv6 address. A user-created object may set only `ipAddress`."""
    spec = ip.spec
    if spec.v4_ip_address or spec.v6_ip_address:
        return spec.v4_ip_address, spec.v6_ip_address
    return split(spec.ip_address) if spec.ip_address else ("", "")


def lease_text(lease: Lease) -> str:
    """Return `MAC v4 v6`, which is the value of the annotation `AMENDED` and the address of a switch port."""
    return " ".join(filter(None, (lease.mac, lease.v4, lease.v6)))


def address_columns(lease: Lease) -> frozenset[str]:
    """Return the `addresses` column of a lease's switch port: the single element `MAC v4 v6`."""
    return frozenset((lease_text(lease),))


def ip_body(
    owner: str, request: AddressRequest, lease: Lease, owner_reference: dict[str, Any] | None
) -> dict[str, Any]:
    """Return the IP object that records a new lease."""
    labels = {
        LABEL_SUBNET: label_value(lease.subnet),
        LABEL_NODE_NAME: label_value(request.node),
        LABEL_IP_RESERVED: "false",
    }
    if len(lease.subnet) <= MAX_LABEL_LENGTH:
        labels[lease.subnet] = ""
    metadata: dict[str, Any] = {"name": owner, "labels": labels}
    if owner_reference is not None:
        metadata["ownerReferences"] = [owner_reference]
    return {
        "apiVersion": "kubeovn.io/v1",
        "kind": "IP",
        "metadata": metadata,
        "spec": {
            "podName": request.pod,
            "namespace": request.namespace,
            "subnet": lease.subnet,
            "attachSubnets": [],
            "nodeName": request.node,
            "ipAddress": join(lease.v4, lease.v6),
            "v4IpAddress": lease.v4,
            "v6IpAddress": lease.v6,
            "attachIps": [],
            "macAddress": lease.mac,
            "attachMacs": [],
            "containerID": "",
            "podType": request.pod_type,
        },
    }
