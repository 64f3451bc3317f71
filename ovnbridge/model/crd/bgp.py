"""BgpConf and EvpnConf: routing configurations that egress gateways, Vpcs and Subnets refer to by name."""

from __future__ import annotations

from typing import Annotated

from ovnbridge.model.crd.base import Int32, Object, Value, doc, names


class BgpConfSpec(Value, frozen=True, kw_only=True, rename=names(local_asn="localASN", peer_asn="peerASN")):
    """The settings of the BGP sessions."""

    local_asn: Annotated[Int32, doc("Autonomous system number of the gateways.")] = 0
    peer_asn: Annotated[Int32, doc("Autonomous system number of the neighbours.")] = 0
    router_id: Annotated[str, doc("BGP identifier of the gateways, an IPv4 address; their own address when empty.")] = (
        ""
    )
    neighbours: Annotated[tuple[str, ...], doc("Addresses of the neighbours.")] = ()
    password: Annotated[str, doc("TCP MD5 password of the sessions; none when empty.")] = ""
    hold_time: Annotated[str, doc("BGP hold time, as a duration such as 90s.")] = ""
    keepalive_time: Annotated[str, doc("Interval between keepalives, a duration such as 30s.")] = ""
    connect_time: Annotated[str, doc("Interval between connection attempts, a duration such as 10s.")] = ""
    ebgp_multi_hop: Annotated[bool, doc("Whether neighbours may be more than one hop away.")] = False
    graceful_restart: Annotated[bool, doc("Whether neighbours keep the routes while a gateway restarts.")] = False


class BgpConf(Object, frozen=True, kw_only=True):
    """A BGP configuration for egress gateways."""

    spec: BgpConfSpec = BgpConfSpec()


class EvpnConfSpec(Value, frozen=True, kw_only=True):
    """The EVPN settings."""

    vni: Annotated[Int32, doc("VXLAN network identifier.")] = 0
    route_targets: Annotated[tuple[str, ...], doc("Route targets that are imported and exported.")] = ()


class EvpnConf(Object, frozen=True, kw_only=True):
    """An EVPN configuration for egress gateways, or for one Vpc or Subnet."""

    spec: EvpnConfSpec = EvpnConfSpec()
