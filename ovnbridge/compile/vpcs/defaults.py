"""Creates what every cluster has: the default VPC, the default and join subnets, and the NB_Global options."""

from __future__ import annotations

from collections.abc import Iterator

from ovnbridge.compile import ovn_defects
from ovnbridge.compile.options import LAYOUT_ANNOTATION, UNKNOWN_KINDS, Options, options
from ovnbridge.compile.vpcs.interconnection import interconnection
from ovnbridge.engine.feature import Fact, Feature, Kind
from ovnbridge.engine.items import Annotations, Item, Member, Object, Row
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.engine.world import Index
from ovnbridge.model.address import default_gateway, protocol
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.underlay import ProviderNetwork, Vlan
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Node, ServiceCIDR
from ovnbridge.model.names import DEFAULT_ISOLATION, ENCRYPTS, ROUTED_VPCS, annotation
from ovnbridge.model.ovn import Value
from ovnbridge.model.resource import NODE, PROVIDER_NETWORK, SERVICE_CIDR, SUBNET, VLAN, VPC

UNDERLAY = "vlan"
"""The `--network-type` of a cluster whose default subnet is an underlay."""
_BACKOFF = "northd-backoff-interval-ms"
"""An option of NB_Global, and the World table of its present value, which an administrator may have chosen."""
_ENCRYPTED = "EncryptedTunnels"
"""World table: the current value of `NB_Global.ipsec`."""
_ENCRYPTING = "nodes-by-encryption"


def _cluster(reader: Reader, key: str) -> Iterator[Item]:
    if reader.get(Options, key) is None:
        return
    opts = options(reader)
    yield from _objects(opts)
    yield from _nb_global(reader, opts)


def _objects(opts: Options) -> Iterator[Item]:
    """Yield the default Vpc, the join subnet and the default subnet. Existing ones are not replaced."""
    # The default Vpc of an upgraded cluster exists without the annotation, so its routed setups keep working.
    annotations = {DEFAULT_ISOLATION: "true", ROUTED_VPCS: ""}
    if opts.large:
        annotations[LAYOUT_ANNOTATION] = opts.nb_layout
    metadata = {"name": opts.cluster_router, "annotations": annotations}
    vpc_body = {**_body("Vpc", opts.cluster_router, {}), "metadata": metadata}
    yield Object("Vpc", opts.cluster_router, vpc_body)
    layout = {LAYOUT_ANNOTATION: annotations.get(LAYOUT_ANNOTATION)}
    yield Annotations("Vpc", opts.cluster_router, layout)
    gateway = default_gateway(opts.node_switch_cidr, opts.node_switch_gateway)
    yield Object(
        "Subnet",
        opts.node_switch,
        _body(
            "Subnet",
            opts.node_switch,
            {
                "vpc": opts.cluster_router,
                "default": False,
                "provider": "ovn",
                "cidrBlock": opts.node_switch_cidr,
                "gateway": gateway,
                "excludeIps": gateway.split(","),
                "protocol": protocol(opts.node_switch_cidr),
                "disableInterConnection": True,
            },
        ),
    )
    gateway = default_gateway(opts.default_cidr, opts.default_gateway)
    yield Object(
        "Subnet",
        opts.default_ls,
        _body(
            "Subnet",
            opts.default_ls,
            {
                "vpc": opts.cluster_router,
                "default": True,
                "provider": "ovn",
                "cidrBlock": opts.default_cidr,
                "gateway": gateway,
                "excludeIps": list(opts.default_exclude_ips) or gateway.split(","),
                "protocol": protocol(opts.default_cidr),
                "natOutgoing": True,
                "gatewayType": "distributed",
                "enableLb": opts.enable_lb,
                "disableGatewayCheck": not opts.default_gateway_check,
                "private": False,
                **_underlay_spec(opts),
            },
        ),
    )
    if opts.network_type == UNDERLAY:
        yield from _underlay(opts)


def _underlay_spec(opts: Options) -> dict[str, object]:
    """Return the default subnet's additional spec fields for `--network-type=vlan`."""
    if opts.network_type != UNDERLAY:
        return {}
    spec: dict[str, object] = {"vlan": opts.default_vlan_name}
    if opts.default_logical_gateway:
        spec["logicalGateway"] = True
    if opts.default_u2o_interconnection:
        spec["u2oInterconnection"] = True  # Subnet validation rejects this together with logicalGateway.
    return spec


def _underlay(opts: Options) -> Iterator[Item]:
    spec: dict[str, object] = {"defaultInterface": opts.default_interface_name}
    if opts.default_exchange_link_name:
        spec["exchangeLinkName"] = True
    name = opts.default_provider_name
    yield Object("ProviderNetwork", name, _body("ProviderNetwork", name, spec))
    spec = {"id": opts.default_vlan_id, "provider": name}
    yield Object("Vlan", opts.default_vlan_name, _body("Vlan", opts.default_vlan_name, spec))


def _body(kind: str, name: str, spec: dict[str, object]) -> dict[str, object]:
    return {"apiVersion": "kubeovn.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def _can_encrypt(reader: Reader) -> bool:
    """Return whether IPsec is already enabled, or every node with a chassis is ready for it."""
    if reader.get(_ENCRYPTED, ""):
        return True
    return bool(reader.by(_ENCRYPTING, "able")) and not reader.by(_ENCRYPTING, "unable")


def _by_encryption(node: Node) -> tuple[str, ...]:
    annotations = node.metadata.all_annotations()
    if annotation("chassis") not in annotations:
        return ()
    return ("able",) if ENCRYPTS in annotations else ("unable",)


def _nb_global(reader: Reader, opts: Options) -> Iterator[Item]:
    """Yield the controller's columns and options of NB_Global. All other content of the row is left unchanged."""
    columns: dict[str, Value] = {"ipsec": opts.encrypted and _can_encrypt(reader)}
    columns.update(ovn_defects.global_columns(reader))
    connected = reader.query(interconnection)
    if connected is not None and connected.zone:
        columns["name"] = connected.zone
    yield Row("NB_Global", (), columns)
    wanted = {
        "ls_dnat_mod_dl_dst": str(opts.ls_dnat_mod_dl_dst).lower(),
        # Before OVN 26.03.2, stateful ACLs would otherwise also drop the packets to the hosts of an EVPN segment.
        "use_ct_inv_match": "false",
        "ls_ct_skip_dst_lport_ips": str(opts.ls_ct_skip_dst_lport_ips).lower(),
    }
    if opts.skip_conntrack_dst_cidrs:
        wanted["skip_conntrack_ipcidrs"] = opts.skip_conntrack_dst_cidrs
    if opts.node_local_dns_ip:
        wanted["node_local_dns_ip"] = opts.node_local_dns_ip
    if opts.large:  # ovn-northd then pauses after each run, and handles more changes in the next one.
        wanted[_BACKOFF] = reader.get(_BACKOFF, "") or "200"
    for name, value in wanted.items():
        yield Member("NB_Global", (), "options", name, entry=value)


FEATURE = Feature(
    name="cluster",
    kinds=(
        Kind(VPC, Vpc),
        Kind(SUBNET, Subnet),
        Kind(VLAN, Vlan),
        Kind(PROVIDER_NETWORK, ProviderNetwork),
        Kind(NODE, Node),
        Kind(SERVICE_CIDR, ServiceCIDR, optional=True),
    ),
    units=(Unit("cluster", "Options", _cluster),),
    indexes=(Index(_ENCRYPTING, "Node", _by_encryption),),
    facts=(
        Fact("NB_Global", _ENCRYPTED, lambda uuid, key, row: ("", row.get("ipsec"))),
        Fact("NB_Global", _BACKOFF, lambda uuid, key, row: ("", (row.get("options") or {}).get(_BACKOFF))),
    ),
    not_in_kube_ovn=(),
    tables=(UNKNOWN_KINDS, "Schema"),
)
