"""Validates a pod's annotations for one network and turns them into an address request."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

import msgspec

from ovnbridge.compile.addresses.ippool import namespace_pools, pool_facts
from ovnbridge.compile.bounds import list_faults
from ovnbridge.compile.lease import vip_lease, vip_owner
from ovnbridge.compile.nodes.node import node_addresses
from ovnbridge.compile.options import ROUTER_MAC, options
from ovnbridge.compile.pods.previous_cidr import borders
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.compile.workloads.namespace import namespace_subnets
from ovnbridge.compile.workloads.networks import Net, attached_subnet
from ovnbridge.compile.workloads.sticky import keeps_address, ordinal
from ovnbridge.compile.workloads.vip import vip_of
from ovnbridge.engine.engine import Reader
from ovnbridge.engine.items import Fault, annotation_fault
from ovnbridge.ipam import AddressRequest, Mode
from ovnbridge.model import address
from ovnbridge.model.crd.address import IP
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import LABEL_IP_RESERVED, annotation, router_port_name

_FAMILIES: Mapping[str, str] = {"ipv4": address.IPV4, "ipv6": address.IPV6}
_ADDRESS: Final = annotation("ip_address")
_MAC: Final = annotation("mac_address")
_CIDR: Final = annotation("cidr")


class Asked(msgspec.Struct, frozen=True):
    """A pod's network with what is known of its address.

    `wishes` are the pod's annotations about it (`nets.wishes`). `own` and `pod_type` are what the IP object says of the
    holder, `owner` is its name, `runs` says that the address has been handed to the pod.
    """

    pod: Pod
    net: Net
    wishes: Mapping[str, str]
    own: str
    pod_type: str
    owner: str
    lease: IP | None
    runs: bool


def annotation_faults(what: Asked) -> list[Fault]:
    """What is wrong with the pod's annotations about one network."""
    net, wishes, notes = what.net, what.wishes, what.pod.metadata.all_annotations()
    faults = _primary_faults(notes, wishes, what.lease) if net.primary else []
    if not wishes:
        return faults
    faults += list_faults(wishes, net.provider)
    name = annotation("ip_family", net.provider)
    family = wishes.get("ip_family", "")
    if family and family not in _FAMILIES:
        faults.append(annotation_fault(name, f"{family!r} in annotation {name} must be ipv4 or ipv6"))
    elif family:
        static = notes.get(annotation("ip_address", net.provider), "")
        other = [part for part in static.split(",") if (v := address.family(part.strip())) and f"ipv{v}" != family]
        if other:
            message = f"{', '.join(other)} is not of the family {family} that annotation {name} asks for"
            faults.append(annotation_fault(name, message))
    for suffix in ("ingress_rate", "egress_rate", "ingress_burst", "egress_burst"):
        text, name = wishes.get(suffix, ""), annotation(suffix, net.provider)
        if text and not (text.isascii() and text.isdigit()):
            faults.append(annotation_fault(name, f"{text!r} in annotation {name} must be a non-negative integer"))
    return faults


def _primary_faults(notes: Mapping[str, str], wishes: Mapping[str, str], lease: IP | None) -> list[Fault]:
    """What is wrong with what a pod says of its primary network's addresses."""
    cidr, given = notes.get(_CIDR, ""), notes.get(_ADDRESS, "")
    mac = notes.get(_MAC, "")
    faults = []
    if lease is None or (given, mac) != (lease.spec.ip_address, lease.spec.mac_address):  # else it was written here
        faults = _address_faults(given, cidr, mac)
    if not wishes:
        return faults
    gateway, name = wishes.get("north_gateway", ""), annotation("north_gateway")
    if gateway and address.host_family(gateway) is None:
        faults.append(annotation_fault(name, f"{gateway!r} in annotation {name} is not an IP address"))
    return faults + _pool_faults(wishes.get("ip_pool", ""), cidr)


def _address_faults(given: str, cidr: str, mac: str) -> list[Fault]:
    """What is wrong with the addresses that a pod is to have: `given` is one, or one of each family."""
    if given.count(",") > 1:
        return [annotation_fault(_ADDRESS, f"annotation {_ADDRESS} holds more than one address of a family")]
    faults = []
    for part in given.split(",") if given else ():
        if part and address.family(part.strip()) is None:
            faults.append(annotation_fault(_ADDRESS, f"{part!r} in annotation {_ADDRESS} is not an IP address"))
        elif part and cidr and not _inside(cidr, part.strip()):
            faults.append(annotation_fault(_ADDRESS, f"{part} in annotation {_ADDRESS} is not in cidr {cidr}"))
    faults += _twice(given, _ADDRESS)
    if mac and not address.valid_mac(mac):
        faults.append(annotation_fault(_MAC, f"{mac!r} in annotation {_MAC} is not a MAC address"))
    return faults


def _pool_faults(text: str, cidr: str) -> list[Fault]:
    """What is wrong with a list of addresses in annotation ip_pool; an IPPool's name is checked where it is used."""
    if not text or not is_list(text):
        return []
    name = annotation("ip_pool")
    wrong = [part for group in text.split(";") for part in group.split(",") if not address.host_family(part.strip())]
    if wrong:
        message = f"{', '.join(map(repr, wrong))} in annotation {name} is not an IP address"
        return [annotation_fault(name, message)]
    doubled = [fault for group in groups(text) for fault in _twice(group, name)]
    if doubled:
        return doubled
    outside = [g for g in groups(text) if cidr and not any(_inside(cidr, part) for part in g.split(","))]
    return [annotation_fault(name, f"{group} in annotation {name} is not in cidr {cidr}") for group in outside]


def _twice(group: str, name: str) -> list[Fault]:
    """What is wrong with addresses for one interface, which has one of each family."""
    if "," not in group:
        return []
    families = [version for part in group.split(",") if (version := address.family(part.strip()))]
    if len(set(families)) == len(families):
        return []
    return [annotation_fault(name, f"{group} in annotation {name} holds more than one address of a family")]


def _inside(cidr: str, text: str) -> bool:
    try:
        return address.contains(cidr, text.partition("/")[0])
    except ValueError:
        return False


def is_list(text: str) -> bool:
    """Whether annotation ip_pool lists addresses; otherwise it names an IPPool."""
    return ";" in text or "," in text or address.host_family(text.strip()) is not None


def groups(text: str) -> tuple[str, ...]:
    """The entries of a list of addresses: each one address, or `v4,v6`."""
    text = text.strip()
    if ";" in text:
        return tuple(",".join(p.strip() for p in g.split(",")) for g in text.split(";") if g.strip())
    parts = [part.strip() for part in text.split(",") if part.strip()]
    if len(parts) == 2 and {address.host_family(part) for part in parts} == {4, 6}:
        return (",".join(parts),)
    return tuple(parts)


def asked(reader: Reader, what: Asked) -> AddressRequest | str | None:
    """The pod's request. A text says why there can be none; None: its namespace is not known yet.

    What a pod that runs holds is not exchanged any more, whatever its annotations and its subnet become.
    """
    pod, net, lease = what.pod, what.net, what.lease
    if what.runs and lease is not None:
        return _held(what, lease)
    vip = what.wishes.get("vip", "") if net.primary else ""
    if vip:
        return _from_vip(reader, what, vip)
    pool = what.wishes.get("ip_pool", "").strip()
    named = "" if not pool or is_list(pool) else pool
    if named and not what.runs and reader.query(pool_facts, named) is None:
        return f"ippool {named} does not exist or is not valid"
    subnets = _subnets(reader, what, named)
    if not subnets:
        unbound = f"provider {net.subnet_provider} is not bound to any subnet: set spec.provider of a Subnet to it"
        return None if net.primary else f"NoSubnet: {unbound}"
    static = _static(what, pool if not named else "")
    if isinstance(static, str):
        return static
    mac = _wished(what, "mac_address", net.mac)
    problem = mac_problem(reader, subnets, mac) if lease is None and net.is_ovn else ""
    if problem:
        return problem
    return AddressRequest(
        subnets=subnets,
        addresses=static,
        family=_FAMILIES.get(what.wishes.get("ip_family", ""), ""),
        mac=mac if net.is_ovn and address.valid_mac(mac) else "",
        want_mac=net.is_ovn,
        # Whoever has an address does not care when nodes come and go.
        skip=skipped(reader, subnets) if lease is None else frozenset(),
        mode=Mode.RUN if what.runs else Mode.TAKE,
        pool=named,
        pools=() if pool or not net.primary else reader.query(namespace_pools, pod.metadata.namespace),
        pod=what.own,
        namespace=pod.metadata.namespace,
        node=pod.spec.node_name,
        pod_type=what.pod_type,
    )


def _held(what: Asked, lease: IP) -> AddressRequest:
    """The request of a pod that runs with a lease: what it has."""
    spec, pod = lease.spec, what.pod
    addresses = address.join(spec.v4_ip_address, spec.v6_ip_address)
    return AddressRequest(
        subnets=(spec.subnet,),
        addresses=(addresses,) if addresses else (),
        mac=spec.mac_address,
        want_mac=what.net.is_ovn,
        mode=Mode.KEEP,
        pod=what.own,
        namespace=pod.metadata.namespace,
        node=pod.spec.node_name,
        pod_type=what.pod_type,
    )


def skipped(reader: Reader, subnets: Iterable[str]) -> frozenset[str]:
    """Addresses that are not given by chance: nodes', in overlay subnets of the default VPC, and those that
    running pods take for their network's own."""
    views = [reader.query(subnet_view, name) for name in subnets]
    router = options(reader).cluster_router
    found = frozenset[str]().union(*(reader.query(borders, view.name) for view in views if view is not None))
    if any(view is not None and view.vpc == router and not view.vlan for view in views):
        nodes = reader.query(node_addresses)
        return nodes | found if found else nodes
    return found


def mac_problem(reader: Reader, subnets: Iterable[str], mac: str) -> str:
    """Why nobody can have a MAC: it is none, or the gateway's. "" when they can."""
    if mac and not address.valid_mac(mac):
        return f"{mac!r} is not a MAC address"
    for name in subnets if mac else ():
        view = reader.query(subnet_view, name)
        found = reader.get(ROUTER_MAC, router_port_name(view.vpc, name)) if view is not None else None
        if found and found.lower() == mac.lower():
            return f"AddressConflict: MAC {mac} is the gateway's"
    return ""


def _subnets(reader: Reader, what: Asked, named: str) -> tuple[str, ...]:
    """Candidates, in order."""
    net, lease, notes = what.net, what.lease, what.pod.metadata.all_annotations()
    given = notes.get(annotation("logical_switch", net.provider), "") if net.is_ovn or not what.runs else ""
    stays = lease is not None and (not lease.spec.pod_type or reader.query(keeps_address, what.owner))
    if lease is not None and stays and not given:
        return (lease.spec.subnet,)
    if given:
        return (given,)
    facts = reader.query(pool_facts, named) if named else None
    if facts is not None:
        return (facts.subnet,)
    if not net.primary:
        subnet = attached_subnet(reader, net)
        return (subnet,) if subnet else ()
    return reader.query(namespace_subnets, what.pod.metadata.namespace)


def _wished(what: Asked, suffix: str, requested: str) -> str:
    """A static address or MAC: of the interface, else of the networks annotation, else of the provider."""
    notes, net = what.pod.metadata.all_annotations(), what.net
    by_interface = annotation(f"{suffix}.{net.interface}", net.attachment) if net.interface else ""
    return notes.get(by_interface, "") or requested or notes.get(annotation(suffix, net.provider), "")


def foreign_mac(what: Asked) -> str:
    """The MAC address that a pod requests for an interface of another plug-in, or "". No lease has it."""
    mac = _wished(what, "mac_address", what.net.mac)
    return mac if address.valid_mac(mac) else ""


def _static(what: Asked, pool: str) -> tuple[str, ...] | str:
    """Static addresses to try, in order; a text when the pool has none for this pod."""
    wished = _wished(what, "ip_address", what.net.ips)
    parts = [text for part in wished.split(",") if (text := part.strip().partition("/")[0])]
    if not all(map(address.host_family, parts)):
        return f"{wished!r} is not an IP address"
    if parts:
        return (",".join(map(address.canonical, parts)),)
    if not pool:
        return ()
    entries = groups(pool)
    number = ordinal(what.pod)
    if number is None:
        return entries
    if number >= len(entries):
        return f"annotation {annotation('ip_pool', what.net.provider)} has no address for ordinal {number}"
    return (entries[number],)


def _from_vip(reader: Reader, what: Asked, name: str) -> AddressRequest | str:
    """The address and MAC of a Vip, once it is this pod's."""
    vip = vip_of(reader, name)
    lease = vip_lease(vip) if vip is not None else None
    if vip is None or lease is None:
        return f"vip {name} does not exist or has no address"
    user = vip.metadata.label(LABEL_IP_RESERVED)
    if user != what.owner:
        return f"vip {name} is used by {user}" if user else f"vip {name} is being taken over"
    return AddressRequest(
        subnets=(lease.subnet,),
        addresses=(address.join(lease.v4, lease.v6),),
        mac=lease.mac,
        shares=vip_owner(name),
        pod=what.own,
        namespace=what.pod.metadata.namespace,
        node=what.pod.spec.node_name,
        pod_type=what.pod_type,
    )
