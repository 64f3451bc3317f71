"""The topology as a tree of objects with links between its roots. Pure.

The roots are VPCs, provider networks and gateways. They contain subnets and EIPs, and subnets contain workloads and
nodes. An item's `id` has the form that the doctor's findings use, `Kind key`.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from ovnbridge.compile.policies.matches import INGRESS
from ovnbridge.compile.policies.network_policy import directions
from ovnbridge.compile.subnets.view import SubnetView
from ovnbridge.compile.tenants import holders
from ovnbridge.compile.vpcs import cluster_access
from ovnbridge.compile.vpcs.attachments import attached_subnets
from ovnbridge.console.viewer import Viewer
from ovnbridge.model.cluster_access import EXPORTED_TO, entries
from ovnbridge.model.crd.tenant_access import PublicAddress, PublicAddressSpec, TenantVPN, VpnPeerStatus
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.flows.workload import workload_of
from ovnbridge.model.kube import LabelSelector, Pod
from ovnbridge.model.names import node_port_name
from ovnbridge.model.public_objects import holder_of
from ovnbridge.model.service import cluster_addresses, outer_addresses
from ovnbridge.model.tenant_objects import vpc_name
from ovnbridge.operations.findings import Facts, Finding
from ovnbridge.operations.paths.topology import Topology
from ovnbridge.operations.policy.selectors import Selector
from ovnbridge.operations.translations import RULES, of_object

_OTHER_NETWORKS: Final = "Networks outside OVN"
_IPTABLES_RULES: Final = ("IptablesFIPRule", "IptablesDnatRule", "IptablesSnatRule")
_CLUSTER_POLICIES: Final = ("AdminNetworkPolicy", "BaselineAdminNetworkPolicy", "ClusterNetworkPolicy", "SecurityGroup")
_MAX_RULES: Final = 20


class Replica(msgspec.Struct, frozen=True):
    """One pod of a workload."""

    name: str
    addresses: tuple[str, ...]
    node: str


class Item(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One object. `findings` are positions in `Graph.findings`, and `details` are pairs of a label and a value."""

    id: str
    kind: str
    name: str
    namespace: str = ""
    parent: str = ""
    summary: str = ""
    details: tuple[tuple[str, str], ...] = ()
    pods: tuple[Replica, ...] = ()
    findings: tuple[int, ...] = ()
    selects: tuple[str, ...] = ()
    """The ids of the workloads that a Service or a NetworkPolicy selects."""


class Link(msgspec.Struct, frozen=True):
    """A connection between two roots."""

    source: str
    target: str
    label: str


class Graph(msgspec.Struct, frozen=True):
    """The topology. A parent precedes its children. `others` are the Services and policies, which are not drawn."""

    items: tuple[Item, ...]
    links: tuple[Link, ...]
    findings: tuple[Finding, ...]
    others: tuple[Item, ...] = ()
    warnings: tuple[str, ...] = ()


def graph(topology: Topology, facts: Facts, findings: Sequence[Finding]) -> Graph:
    """Return the topology of the whole cluster."""
    subnets = {name: topology.subnet(name) for name in sorted(topology.state.world.keys("Subnet"))}
    roots = {name: _root(view) for name, view in subnets.items()}
    items = [
        *_vpcs(topology),
        *_provider_networks(facts, roots),
        *_gateways(facts),
        *(_subnet(name, view, facts) for name, view in subnets.items()),
        *_ovn_eips(topology, facts),
        *_tenant_connections(topology),
        *_iptables_eips(facts),
        *_nodes(topology),
        *_workloads(topology, facts),
    ]
    known = {item.id for item in items}
    # An object may name a parent that does not exist. It stays visible, together with the finding about that.
    for index, item in enumerate(items):
        if item.parent and item.parent not in known:
            items[index] = replace(item, parent="")
    links = (link for link in _links(topology, facts, subnets, roots) if link.source != link.target)
    between_known = (link for link in links if link.source in known and link.target in known)
    drawn = tuple(dict.fromkeys(between_known))
    return _with_findings(items, drawn, findings, list(_services_and_policies(facts, items)))


def visible(whole: Graph, viewer: Viewer) -> Graph:
    """Return the part that a viewer may see: their objects, and the names and CIDRs of the networks around them."""
    if not viewer.is_tenant:
        return whole
    by_id = {item.id: item for item in whole.items}
    in_namespaces = [item for item in whole.items if item.namespace and viewer.sees(item.namespace)]
    subnets = {item.parent for item in in_namespaces}
    around = subnets | {by_id[name].parent for name in subnets if name}
    items = []
    for item in whole.items:
        if item.id in around:
            summary = item.summary if item.parent else ""
            items.append(Item(id=item.id, kind=item.kind, name=item.name, parent=item.parent, summary=summary))
    items += [replace(item, findings=()) for item in in_namespaces]
    known = {item.id for item in items}
    links = tuple(link for link in whole.links if link.source in known and link.target in known)
    others = [replace(item, findings=()) for item in whole.others if viewer.sees(item.namespace)]
    findings = [finding for finding in whole.findings if concerns_only(finding, viewer)]
    return _with_findings(items, links, findings, others)


def concerns_only(finding: Finding, viewer: Viewer) -> bool:
    """Return whether a viewer may see every object of a finding."""
    keys = [name.partition(" ")[2] for name in finding.objects]
    return not viewer.is_tenant or (bool(keys) and all(map(viewer.sees_key, keys)))


def _with_findings(
    items: Sequence[Item], links: tuple[Link, ...], findings: Sequence[Finding], others: Sequence[Item]
) -> Graph:
    """Attach each finding to the items that it names. A pod's findings go to its workload."""
    about: dict[str, list[int]] = {}
    for number, finding in enumerate(findings):
        for name in finding.objects:
            about.setdefault(name, []).append(number)

    def marked(item: Item) -> Item:
        names = (f"{item.kind} {_key(item)}", *(f"Pod {item.namespace}/{pod.name}" for pod in item.pods))
        numbers = {number for name in names for number in about.get(name, ())}
        return replace(item, findings=tuple(sorted(numbers))) if numbers else item

    return Graph(tuple(map(marked, items)), links, tuple(findings), tuple(map(marked, others)))


def _key(item: Item) -> str:
    return f"{item.namespace}/{item.name}" if item.namespace else item.name


def _item(kind: str, key: str, *details: tuple[str, object], **fields: Any) -> Item:
    namespace, _, name = key.rpartition("/")
    shown = tuple((label, str(value)) for label, value in details if value not in ("", None))
    return Item(id=f"{kind} {key}", kind=kind, name=name, namespace=namespace, details=shown, **fields)


def _comma_list(*texts: str) -> str:
    return ", ".join(filter(None, texts))


def _vpcs(topology: Topology) -> Iterator[Item]:
    vpcs = topology.reader.all(Vpc)
    for vpc in sorted(vpcs, key=lambda vpc: (vpc.metadata.name != topology.default_vpc, vpc.metadata.name)):
        name = vpc.metadata.name
        spec = vpc.spec
        routes = (
            ("Static route", f"{route.cidr} via {route.next_hop_ip}") for route in spec.static_routes[:_MAX_RULES]
        )
        summary = "default VPC" if name == topology.default_vpc else ""
        imports = _comma_list(*topology.reader.query(cluster_access.imports, name))
        details = ("Namespaces", _comma_list(*spec.namespaces)), ("Imported Services", imports), *routes
        yield _item("Vpc", name, *details, summary=summary)


def _provider_networks(facts: Facts, roots: dict[str, str]) -> Iterator[Item]:
    for name, network in sorted(facts.all("ProviderNetwork").items()):
        status = network.status
        nodes = ("Ready nodes", len(status.ready_nodes)), ("Nodes not ready", _comma_list(*status.not_ready_nodes))
        yield _item("ProviderNetwork", name, *nodes, summary=network.spec.default_interface)
    if _OTHER_NETWORKS in roots.values():
        yield Item(id=_OTHER_NETWORKS, kind="Networks", name="outside OVN")


def _root(view: SubnetView | None) -> str:
    """Return the root that contains a subnet, or "" for a subnet that the controller rejects."""
    if view is None:
        return ""
    if not view.is_ovn:
        return _OTHER_NETWORKS
    return f"ProviderNetwork {view.network}" if view.vlan else f"Vpc {view.vpc}"


def _subnet(name: str, view: SubnetView | None, facts: Facts) -> Item:
    if view is None:
        return _item("Subnet", name, summary="not in effect")
    usage = facts.usage.get(name)
    overlay = view.is_ovn and not view.vlan
    return _item(
        "Subnet",
        name,
        ("Gateway", view.gateway),
        ("Gateway type", view.gateway_type if overlay else ""),
        ("Gateway nodes", view.gateway_node),
        ("SNAT to the node", "yes" if view.nat_outgoing else ""),
        ("VLAN", f"{view.vlan}, tag {view.tag}" if view.vlan else ""),
        ("Provider", view.provider),
        ("Addresses in use", usage.using if usage is not None else None),
        parent=_root(view),
        summary=view.cidr_block.replace(",", ", "),
    )


def _gateways(facts: Facts) -> Iterator[Item]:
    for name, gateway in sorted(facts.all("VpcNatGateway").items()):
        details = ("Subnet", gateway.spec.subnet), ("Replicas", gateway.spec.replicas or None)
        yield _item("VpcNatGateway", name, *details, summary=gateway.status.lan_ip or gateway.spec.lan_ip)
    for key, gateway in sorted(facts.all("VpcEgressGateway").items()):
        status = gateway.status
        details = ("Internal addresses", _comma_list(*status.internal_ips)), ("Replicas", gateway.spec.replicas)
        yield _item("VpcEgressGateway", key, *details, summary=_comma_list(*status.external_ips))


def _ovn_eips(topology: Topology, facts: Facts) -> Iterator[Item]:
    """Yield each OvnEip inside the VPC whose rules use it, or else inside its external subnet."""
    vpcs = {}
    for kind in RULES:
        for rule in facts.all(kind).values():
            vpcs[rule.spec.ovn_eip] = rule.status.vpc
    for name, eip in sorted(facts.all("OvnEip").items()):
        if holder_of(eip) is not None:
            continue
        rules = (("Translation", text) for text in of_object(topology.state, "OvnEip", name)[:_MAX_RULES])
        parent = f"Vpc {vpcs[name]}" if vpcs.get(name) else f"Subnet {eip.spec.external_subnet}"
        details = ("Type", eip.spec.type), ("External subnet", eip.spec.external_subnet), *rules
        eip_addresses = _comma_list(eip.status.v4_ip, eip.status.v6_ip)
        yield _item("OvnEip", name, *details, parent=parent, summary=eip_addresses)


def _tenant_connections(topology: Topology) -> Iterator[Item]:
    """Yield each PublicAddress and TenantVPN inside its network, in place of its OvnEip."""
    reader = topology.reader
    resources: list[PublicAddress | TenantVPN] = [*reader.all(PublicAddress), *reader.all(TenantVPN)]
    for resource in sorted(resources, key=lambda one: one.metadata.key):
        details = [(one.type, f"{one.status}: {one.message or one.reason}") for one in resource.status.conditions]
        if isinstance(resource, PublicAddress):
            addresses = resource.status.addresses
            details += _target_details(resource.spec)
        else:
            addresses = resource.status.endpoints
            details += map(_peer_detail, resource.status.peers[:_MAX_RULES])
        parent = f"Vpc {vpc_name(holders.network_key(reader, resource))}"
        yield _item(
            type(resource).__name__, resource.metadata.key, *details, parent=parent, summary=_comma_list(*addresses)
        )


def _target_details(spec: PublicAddressSpec) -> Iterator[tuple[str, str]]:
    if spec.target is not None:
        yield "Target", f"{spec.target.kind} {spec.target.name}"
        yield "Ports", _comma_list(*(f"{one.protocol.lower()}/{one.port}" for one in spec.ports)) or "all"


def _peer_detail(peer: VpnPeerStatus) -> tuple[str, str]:
    handshake = f"last handshake {peer.last_handshake}" if peer.last_handshake else "no handshake"
    return "Peer", _comma_list(peer.name, *peer.addresses, handshake)


def _iptables_eips(facts: Facts) -> Iterator[Item]:
    rules: dict[str, list[tuple[str, str]]] = {}
    for kind in _IPTABLES_RULES:
        for name, rule in sorted(facts.all(kind).items()):
            rules.setdefault(rule.spec.eip, []).append((kind, name))
    for name, eip in sorted(facts.all("IptablesEIP").items()):
        details = ("External subnet", eip.spec.external_subnet), *rules.get(name, [])[:_MAX_RULES]
        yield _item("IptablesEIP", name, *details, parent=f"VpcNatGateway {eip.spec.nat_gw_dp}", summary=eip.status.ip)


def _nodes(topology: Topology) -> Iterator[Item]:
    for name, end in topology.nodes.items():
        port = topology.ports.get(node_port_name(name))
        parent = f"Subnet {port.switch}" if port is not None else ""
        yield _item("Node", name, parent=parent, summary=_comma_list(*end.addresses))


def _workloads(topology: Topology, facts: Facts) -> Iterator[Item]:
    """Yield one item for each workload and subnet. A workload with ports in two subnets appears in both."""
    pods: dict[tuple[str, str, str], list[Replica]] = {}
    for port in topology.ports.values():
        pod = facts.all("Pod").get(port.owner) if port.kind == "pod" else None
        if isinstance(pod, Pod):
            kind, name = workload_of(pod)
            place = (f"{pod.metadata.namespace}/{name}", kind, port.switch)
            pods.setdefault(place, []).append(Replica(pod.metadata.name, port.addresses, port.node))
    for (key, kind, subnet), replicas in sorted(pods.items()):
        pods_by_name = tuple(sorted(replicas, key=lambda pod: pod.name))
        item = _item(kind, key, parent=f"Subnet {subnet}", pods=pods_by_name)
        yield replace(item, id=f"{item.id} in {subnet}")


def _services_and_policies(facts: Facts, items: Sequence[Item]) -> Iterator[Item]:
    """Yield Services and policies with the workloads that they select. One pod represents its workload."""
    workloads: dict[str, list[tuple[str, dict[str, str]]]] = {}
    for item in items:
        if item.pods:
            pod = facts.all("Pod")[f"{item.namespace}/{item.pods[0].name}"]
            workloads.setdefault(item.namespace, []).append((item.id, dict(pod.metadata.all_labels())))

    def selected(namespace: str, selector: LabelSelector) -> tuple[str, ...]:
        matches = Selector.of(selector).matches
        return tuple(name for name, labels in workloads.get(namespace, ()) if matches(labels))

    for key, service in sorted(facts.all("Service").items()):
        spec = service.spec
        selector = LabelSelector(match_labels=service.spec.selector)
        ports = _comma_list(*(f"{port.protocol.lower()}/{port.port}" for port in spec.ports or ()))
        addresses = _comma_list(*cluster_addresses(service), *outer_addresses(service))
        selects = selected(service.metadata.namespace, selector) if spec.selector else ()
        shared_with = _comma_list(*entries(service.metadata.annotation(EXPORTED_TO)))
        details = ("Type", spec.type), ("Ports", ports), ("Shared with", shared_with)
        yield _item("Service", key, *details, summary=addresses, selects=selects)
    for key, policy in sorted(facts.all("NetworkPolicy").items()):
        isolates = _comma_list(*("ingress" if way is INGRESS else "egress" for way, _ in directions(policy)))
        selects = selected(policy.metadata.namespace, policy.spec.pod_selector or LabelSelector())
        yield _item("NetworkPolicy", key, ("Isolates", isolates), selects=selects)
    for kind in _CLUSTER_POLICIES:
        yield from (_item(kind, name) for name in sorted(facts.all(kind)))


def _links(
    topology: Topology, facts: Facts, subnets: dict[str, SubnetView | None], roots: dict[str, str]
) -> Iterator[Link]:
    yield from _vpc_links(topology, facts, roots)
    for name, view in subnets.items():
        if view is not None and view.vlan and view.needs_router:
            yield Link(f"Vpc {view.vpc}", roots[name], f"routes {name}")
    yield from _gateway_links(topology, facts, roots)


def _vpc_links(topology: Topology, facts: Facts, roots: dict[str, str]) -> Iterator[Link]:
    vpcs = facts.all("Vpc")
    for name, vpc in sorted(vpcs.items()):
        for peering in vpc.spec.vpc_peerings:
            other = vpcs.get(peering.remote_vpc)
            if other is None or all(reverse.remote_vpc != name for reverse in other.spec.vpc_peerings):
                yield Link(f"Vpc {name}", f"Vpc {peering.remote_vpc}", "peering, declared on one side only")
            elif name < peering.remote_vpc:
                yield Link(f"Vpc {name}", f"Vpc {peering.remote_vpc}", "peering")
        if topology.reader.query(cluster_access.has_access, name):
            yield Link(f"Vpc {name}", f"Vpc {topology.default_vpc}", "cluster access")
        for subnet in topology.reader.query(attached_subnets, name):
            yield Link(f"Vpc {name}", roots.get(subnet, ""), f"attached to {subnet}")


def _gateway_links(topology: Topology, facts: Facts, roots: dict[str, str]) -> Iterator[Link]:
    for name, gateway in sorted(facts.all("VpcNatGateway").items()):
        yield Link(f"Vpc {gateway.spec.vpc}", f"VpcNatGateway {name}", gateway.spec.subnet)
        for subnet in gateway.status.external_subnets or gateway.spec.external_subnets:
            yield Link(f"VpcNatGateway {name}", roots.get(subnet, ""), subnet)
    for key, gateway in sorted(facts.all("VpcEgressGateway").items()):
        spec = gateway.spec
        yield Link(f"Vpc {spec.vpc or topology.default_vpc}", f"VpcEgressGateway {key}", "egress")
        yield Link(f"VpcEgressGateway {key}", roots.get(spec.external_subnet, ""), spec.external_subnet)
