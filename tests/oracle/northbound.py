"""The rows that Kube-OVN writes to OVN NB for a set of objects.

`switches`, `egress`, `ports` and `routers` produce the rows of each subject, this module the global ones. Values have
the form of `nb.json`: strings, numbers, maps, and lists for sets.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from tests.oracle import egress, pods, ports, routers, subnets, switches, vpcs
from tests.oracle.rows import Row, row
from tests.oracle.world import Drawn, World, name


def rows(world: World, drawn: Drawn) -> list[Row]:
    """All rows, for a world that `kube_ovn_objects.reconciled` made."""
    found: list[Row] = [*_global(world), *_balancers(world)]
    for vpc in world.of("vpcs"):
        found += [
            *routers.router(vpc, world),
            *routers.peerings(vpc, drawn),
            *routers.static_routes(vpc, world),
            *routers.policy_routes(vpc),
        ]
        found += [
            *routers.overlay_cidrs(vpc, world),
            *routers.bfd_port(vpc, world, drawn),
            *routers.externals(vpc, world),
        ]
    for subnet in filter(subnets.is_ovn, world.of("subnets")):
        found += [
            *switches.switch(subnet, world),
            *switches.uplink(subnet, world, drawn),
            *switches.localnet(subnet, world),
            *switches.dhcp(subnet, drawn, world),
        ]
        found += [
            *switches.private(subnet, world),
            *switches.user_acls(subnet),
            *switches.virtual(subnet, world),
            *switches.querier(subnet),
        ]
        found += [
            *egress.allow(subnet, world),
            *egress.u2o(subnet, world),
            *egress.u2o_without_balancers(subnet, world),
        ]
        found += [*egress.distributed(subnet, world), *egress.centralized(subnet, world)]
    found += egress.further(world)
    for node in world.nodes():
        found += [*ports.node(node, world)]
    for pod in [*pods.served(world), *world.gone]:
        for net in pods.nets(pod, world):
            if subnets.is_ovn(net.subnet):
                found += [*ports.port(pod, net, drawn, world)]
    found += [r for vip in world.of("vips") for r in ports.vip(vip, world)]
    found += [r for pool in world.of("ippools") for r in ports.pool(pool)]
    return found


def _global(world: World) -> Iterator[Row]:
    flags = world.flags
    options = {"use_ct_inv_match": "false"}
    options |= {"ls_dnat_mod_dl_dst": str(flags.ls_dnat_mod_dl_dst).lower()}
    options |= {"ls_ct_skip_dst_lport_ips": str(flags.ls_ct_skip_dst_lport_ips).lower()}
    if flags.node_local_dns_ip:
        options["node_local_dns_ip"] = flags.node_local_dns_ip
    if flags.skip_conntrack_dst_cidrs:
        options["skip_conntrack_ipcidrs"] = flags.skip_conntrack_dst_cidrs
    if any(map(vpcs.external_subnets, world.of("vpcs"))) and len(routers.gateway_chassis(world)) > 1:
        options |= {"bfd-min-rx": "400", "bfd-min-tx": "400"}  # docs/reference/differences.md
    yield Row("NB_Global", {"options": options})


def _balancers(world: World) -> Iterator[Row]:
    for vpc in world.of("vpcs") if world.flags.enable_lb else ():
        for called, protocol in vpcs.eip_balancers(name(vpc), world).items():
            options = {"prefer_local_backend": str(world.flags.enable_ovn_lb_prefer_local).lower()}
            options |= {
                "hairpin_snat_ip": "169.254.169.5 fd69::5",
                **({} if "-eipservices-" in called else {"ct_flush": "true"}),
            }
            yield row("Load_Balancer", name=called, protocol=protocol, options=options)
        for kind, called in vpcs.balancer_names(name(vpc), world).items():
            protocol, _, session = kind.partition("-")
            options = {"prefer_local_backend": str(world.flags.enable_ovn_lb_prefer_local).lower()}
            columns: dict[str, Any] = {"protocol": protocol, "options": options}
            if session:
                columns["selection_fields"] = ["ip_src", "ipv6_src"]
                options["affinity_timeout"] = "10800"
            elif protocol == "udp":
                options["ct_flush"] = "true"
            yield row("Load_Balancer", name=called, **columns)
