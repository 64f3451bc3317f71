"""Compiles a Subnet into its finalizer, spec defaults, IPAM range, logical switch and router connection."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

import msgspec

from ovnbridge.compile import deletion, priorities
from ovnbridge.compile.indexes import IPS_BY_SUBNET
from ovnbridge.compile.options import ROUTER_MAC, Options, external_id, options, ours, router_mac
from ovnbridge.compile.ownership import acl_scope, marked_with, name_of, subnet_of, vpc_scope
from ovnbridge.compile.policies import node_access, subnet_acls
from ovnbridge.compile.policies.node_access import OWN_NODE_ACL
from ovnbridge.compile.policies.tiers import NODE_ACCESS
from ovnbridge.compile.rows import marked, router_policy, router_port, uplink_port
from ovnbridge.compile.services import hairpin
from ovnbridge.compile.services.service import extra_load_balancers_of_switch, node_load_balancers
from ovnbridge.compile.subnets import conflicts
from ovnbridge.compile.subnets import view as subnets
from ovnbridge.compile.subnets.foreign import ids_for_neutron, is_external
from ovnbridge.compile.subnets.spec import DISTRIBUTED, NO_EFFECT, SubnetProblem, accepted_spec, default_spec, described
from ovnbridge.compile.subnets.view import DELAYED, SubnetView, checked, closing, clusters_own, leaving
from ovnbridge.compile.subnets.vlan import Waiting
from ovnbridge.compile.switches import dhcp, host_ports, localnet, multicast, router_nodes
from ovnbridge.compile.switches.boundary import acls as boundary
from ovnbridge.compile.vpcs import cluster_access, network_limits
from ovnbridge.compile.vpcs.evpn import rows as evpn_rows
from ovnbridge.compile.vpcs.load_balancers import eip_balancers, shards
from ovnbridge.compile.vpcs.mtu import port_limit
from ovnbridge.compile.workloads.vip import balanced
from ovnbridge.engine.admission import CONFLICT, CREATE, DELETE, FORBIDDEN, Caution, Check, Denial, Request
from ovnbridge.engine.diff import ActualRow
from ovnbridge.engine.feature import Fact, Feature, Kind
from ovnbridge.engine.items import Event, Fault, Finalizer, Hold, Item, Pool, Row, Spec, warning
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.engine.stored import StoredRow
from ovnbridge.ipam import SubnetFacts
from ovnbridge.model import address
from ovnbridge.model.cluster_access import CLUSTER_ACCESS
from ovnbridge.model.crd.address import IP
from ovnbridge.model.crd.applied import applied_fields
from ovnbridge.model.crd.ovn_nat import OvnEip
from ovnbridge.model.crd.subnet import Subnet, SubnetSpec
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.interconnection import is_transit_switch
from ovnbridge.model.kube import Node
from ovnbridge.model.names import FINALIZER, abridged, router_port_name, switch_router_port_name
from ovnbridge.model.ovn import Key, Ref
from ovnbridge.model.resource import IP as IP_RESOURCE
from ovnbridge.model.resource import NODE, OVN_EIP, SUBNET

_APPLIED_IN_MEMORY = frozenset({"excludeIps", "gatewayNode", "enableEcmp"})
"""Fields whose defaults only the controller needs. It does not write them while a GitOps tool manages them."""


def _subnet(reader: Reader, name: str) -> Iterator[Item]:
    """Compile a Subnet's pool and rows. An invalid or waiting Subnet keeps the rows that it has."""
    subnet = reader.query(described, name)
    if subnet is None:
        return
    opts = options(reader)
    if reader.query(leaving, name):
        yield Finalizer("Subnet", name, FINALIZER, present=False)
        return
    view = reader.query(checked, name)
    if view is DELAYED:
        return
    if isinstance(view, SubnetProblem | Waiting):
        yield from _keep_rows(name, subnet.spec.vpc or opts.cluster_router)
    if isinstance(view, SubnetProblem):
        yield warning("Subnet", name, view.reason, view.fault)
    if isinstance(view, Waiting):
        yield from _write_defaults(name, subnet, opts)  # Apply defaults even while the Vlan is not ready.
    spec = reader.query(accepted_spec, name)
    if not isinstance(view, SubnetView) or not isinstance(spec, SubnetSpec):
        return
    yield Finalizer("Subnet", name, FINALIZER)
    # The kubelet's probes cannot tell two pods with one address apart, if they meet on a node.
    avoids_twins = reader.query(cluster_access.has_access, view.vpc)
    is_closing = reader.query(closing, name)
    config = SubnetFacts(name, view.cidr_block, view.gateway, view.exclude_ips, is_closing, avoids_twins)
    yield Pool(name, config)
    yield from _write_defaults(name, subnet, opts)
    if view.is_ovn:
        yield from _rows(reader, view, spec, opts)


def _rows(reader: Reader, view: SubnetView, spec: SubnetSpec, opts: Options) -> Iterator[Item]:
    """Yield the rows of a valid OVN subnet. Keep the existing ones while its VPC is missing."""
    if reader.get(Vpc, view.vpc) is None:
        yield from _keep_rows(view.name, view.vpc)
        return
    has_access = cluster_access.is_served(view) and reader.query(cluster_access.has_access, view.vpc)
    if view.nat_outgoing and view.vpc != opts.cluster_router and not has_access:
        advice = f"use an OvnSnatRule or a gateway for its egress, or annotate the Vpc with {CLUSTER_ACCESS}=true"
        message = f"natOutgoing has no effect in vpc {view.vpc}: {advice}"
        yield warning("Subnet", view.name, NO_EFFECT, Fault("spec.natOutgoing", message, yields=True))
    yield _switch(reader, view, spec, opts)
    if view.needs_router:
        yield from _uplink(reader, view, spec, opts)
    if view.vlan:
        yield localnet.port(view)
    yield from localnet.virtual_ports(reader, view, spec)
    yield from multicast.querier(reader, view, spec)
    yield from subnet_acls.rows(reader, view, spec)
    yield from boundary.drops(reader, view)
    yield from hairpin.rows(reader, view)
    if has_access:
        yield from node_access.link_acls(reader, view)
    yield from dhcp.subnet_rows(reader, view, spec, opts)
    if spec.enable_dhcp and network_limits.any_has_limits(reader):
        yield dhcp.answers_acl(view.name)
    if faults := tuple(dhcp.subnet_faults(spec)):
        yield warning("Subnet", view.name, "InvalidDHCPOptions", *faults)


def _keep_rows(name: str, vpc: str) -> Iterator[Hold]:
    yield Hold(name)
    yield Hold(vpc_scope(vpc))


def _write_defaults(name: str, subnet: Subnet, opts: Options) -> Iterator[Item]:
    wanted = default_spec(name, subnet.spec, opts)
    if wanted != subnet.spec:
        before = msgspec.to_builtins(subnet.spec)
        after = msgspec.to_builtins(wanted)
        untouched = applied_fields(subnet.metadata) & _APPLIED_IN_MEMORY
        fields = sorted({*before, *after} - untouched)
        changed = {field: after.get(field) for field in fields if before.get(field) != after.get(field)}
        if changed:
            yield Spec("Subnet", name, changed)
    if wanted.gateway_type == DISTRIBUTED and subnet.spec.gateway_node and not wanted.gateway_node:
        message = f"gatewayNode {subnet.spec.gateway_node} has no effect on a distributed gateway"
        yield Event("Subnet", name, "Normal", "ChangeToDistributedGw", message)


def _switch(reader: Reader, view: SubnetView, spec: SubnetSpec, opts: Options) -> Row:
    """Return the Logical_Switch row, with the load balancers that apply to the subnet's ports."""
    lbs: tuple[str, ...] = ()
    if view.name == opts.node_switch:
        lbs = tuple(reader.query(node_load_balancers))
    if view.enable_lb and opts.enable_lb:
        lbs = (*opts.load_balancer_names(view.vpc), *shards(view.vpc, opts))
        lbs += tuple(extra_load_balancers_of_switch(reader, view))
    # An external switch must pass the EIPs on to the router.
    if view.needs_router and (view.enable_lb or view.name == opts.node_switch):
        lbs += tuple(balancer.name for balancer in eip_balancers(reader, view.vpc))
    return Row(
        "Logical_Switch",
        view.name,
        {
            "name": view.name,
            "external_ids": marked(),
            "load_balancer": frozenset(Ref("Load_Balancer", lb) for lb in lbs),
            "other_config": {
                **subnet_acls.switch_config(spec),
                **multicast.switch_config(reader, view, spec),
                **evpn_rows.switch_config(reader, view.name),
            },
            **network_limits.copp_column(reader, view.vpc),
        },
    )


def _uplink(reader: Reader, view: SubnetView, spec: SubnetSpec, opts: Options) -> Iterator[Item]:
    """Yield the ports that connect the switch and the router, and the policies that allow traffic to the subnet."""
    lrp = router_port_name(view.vpc, view.name)
    lsp = switch_router_port_name(view.name, view.vpc)
    yield router_port(
        lrp,
        view.vpc,
        view.u2o_mac or router_mac(reader, lrp),
        {
            "networks": frozenset(address.with_mask(view.u2o_ip or view.gateway, view.cidr_block).split(",")),
            "options": _port_options(reader, view),
            "peer": None,
            "ipv6_ra_configs": _router_advertisement(view, spec),
        },
        reader.query(ids_for_neutron, view.vpc),
        # Clear `gateway_chassis` in case an external port had this name. The default external switch keeps it.
        members=() if view.name == opts.external_gateway_switch else ("gateway_chassis",),
    )
    yield from router_nodes.rows(reader, view, lrp)
    yield uplink_port(lsp, view.name, lrp, reader.query(balanced, view.name))
    if not view.logical and view.vpc == opts.cluster_router:
        return  # The U2O policies handle traffic to an underlay subnet of the default VPC.
    if reader.query(is_external, view.vpc):
        return  # The policy would override those of the router's owner.
    for cidr, _ in view.pairs():
        match = f"ip{address.family(cidr)}.dst == {cidr}"
        yield router_policy(view.vpc, priorities.SUBNET, match, "allow", ids={"subnet": view.name})


def _port_options(reader: Reader, view: SubnetView) -> Mapping[str, str]:
    """Return the router port's `options`. With `gateway_mtu`, a packet that is too large gets an ICMP error."""
    mtu = reader.query(port_limit, view.name)
    values = {"route_table": view.route_table, "gateway_mtu": str(mtu) if mtu else ""}
    return {name: value for name, value in values.items() if value}


def _router_advertisement(view: SubnetView, spec: SubnetSpec) -> Mapping[str, str]:
    """Return the router port's `ipv6_ra_configs`."""
    if not spec.enable_ipv6_ra or all(address.family(cidr) != 6 for cidr, _ in view.pairs()):
        return {}
    return dhcp.advertisement_options(spec)


def _check(reader: Reader, request: Request) -> Iterator[Denial]:
    """Warn that a subnet's deletion waits for its addresses, and reject a VPC's name and forbidden updates."""
    if request.operation == DELETE:
        if clusters_own(request.key, options(reader)):
            yield Denial("", f"the cluster requires subnet {request.key}", FORBIDDEN)
            return
        for kind, used in subnets.holders_of(reader, request.key).items():
            yield Caution("", deletion.in_use(f"subnet {request.key}", kind.lower(), used))
        return
    new = request.value
    if not isinstance(new, Subnet):
        return
    if request.operation == CREATE and reader.get(Vpc, request.key) is not None:
        yield Denial("metadata.name", f"the name is already used by vpc {request.key}", CONFLICT)
    if isinstance(request.old, Subnet):
        yield from _check_update(reader, request.key, request.old.spec, new.spec)


def _check_update(reader: Reader, name: str, old: SubnetSpec, new: SubnetSpec) -> Iterator[Denial]:
    if bool(old.cidr_block) != bool(new.cidr_block):
        yield Denial("spec.cidrBlock", "cidrBlock cannot be added to or removed from an existing subnet")
    if added := set(conflicts.tenants_under(reader, new)).difference(conflicts.tenants_under(reader, old)):
        yield Denial("spec.cidrBlock", conflicts.over_tenant(new, min(added)), CONFLICT)
    router = options(reader).cluster_router
    if new.vpc != old.vpc and not (old.vpc == "" and new.vpc == router):
        if old.vlan and new.vlan:  # This is how an underlay subnet joins a VPC. Its pods stay on their VLAN.
            yield Caution("spec.vpc", f"the subnet leaves vpc {old.vpc or router}, and loses its Services and routes")
        else:
            yield Denial("spec.vpc", f"an overlay subnet cannot change its vpc; this one is in {old.vpc or router}")
    used = reader.by(IPS_BY_SUBNET, name)
    if used and old.vlan and old.u2o_interconnection and not new.u2o_interconnection:
        message = f"running pods keep the U2O address as their gateway: recreate those of ip {abridged(used)}"
        yield Caution("spec.u2oInterconnection", message)
    if used and new.gateway != old.gateway and new.gateway != _default_gateway(old):
        yield Denial("spec.gateway", f"the gateway cannot change while addresses are in use by ip {abridged(used)}")


def _default_gateway(spec: SubnetSpec) -> str:
    """Return the gateway that the controller's defaulting writes to this spec."""
    try:
        return address.default_gateway(spec.cidr_block, spec.gateway)
    except ValueError:
        return spec.gateway


def _own_switch(row: ActualRow) -> bool:
    return ours(row) and not is_transit_switch(name_of(row)) and name_of(row) != "ovn-external"


def _own_acl(row: ActualRow) -> bool:
    return ours(row) and row.parent is not None and row.parent[0] == "Logical_Switch"


def _named_subnet(row: ActualRow, _: Key) -> tuple[str, ...]:
    """Return the subnet in a row's external_ids. A subnet's name is the hold scope of all its rows."""
    return (subnet_of(row),)


def _linked_subnet(row: ActualRow, _: Key) -> tuple[str, ...]:
    if row.columns.get("peer"):  # A peering port. The remote VPC may have a subnet's name.
        return ()
    return (name_of(row).removeprefix(router_port_name(external_id(row, "lr"), "")),)


_KUBE_OVN_ACLS = (1000, 1001, 1900, 2100)
"""The priorities of a private subnet's ACLs, of `allowEWTraffic`, and of the gateway's ACLs."""


def _is_added_acl(row: StoredRow) -> bool:
    """Return whether a switch's ACL is neither from `spec.acls` nor one that Kube-OVN derives from the Subnet."""
    is_for_nodes = row.priority == NODE_ACCESS and "{" not in row.match and row.name != OWN_NODE_ACL
    is_in_kube_ovn = "subnet" in row.ids or row.priority in _KUBE_OVN_ACLS or is_for_nodes
    return row.is_acl_of(lambda parent: parent.table == "Logical_Switch") and not is_in_kube_ovn


FEATURE = Feature(
    name="subnet",
    kinds=(Kind(SUBNET, Subnet), Kind(IP_RESOURCE, IP), Kind(OVN_EIP, OvnEip), Kind(NODE, Node)),
    units=(Unit("subnet", "Subnet", _subnet), host_ports.UNIT),
    indexes=(*subnets.INDEXES, *conflicts.INDEXES, *host_ports.INDEXES),
    # A `switch_lb_vip` uses its router port's MAC address, which Kube-OVN may have chosen.
    facts=(Fact("Logical_Router_Port", ROUTER_MAC, lambda uuid, key, row: (str(key), row.get("mac"))), *dhcp.FACTS),
    owns={"Logical_Switch": _own_switch, "ACL": _own_acl, "DHCP_Options": marked_with("ls")},
    scopes={
        "Logical_Switch": lambda row, _: (name_of(row),),
        "ACL": lambda _, parent: (str(parent), acl_scope(str(parent))),
        "Logical_Router_Port": _linked_subnet,
        "Logical_Switch_Port": _named_subnet,
        "Logical_Router_Policy": _named_subnet,
        "Port_Group": _named_subnet,
        "Address_Set": _named_subnet,
        "DHCP_Options": _named_subnet,
    },
    checks=(Check("Subnet", _check),),
    not_in_kube_ovn=(_is_added_acl,),
)
