"""Reads and validates the ConfigMap `ovn-external-gw-config`, which gives the default VPC an external gateway."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Annotated, Final

import msgspec

from ovnbridge.compile.bounds import listed
from ovnbridge.compile.options import options, options_of
from ovnbridge.engine.items import Fault
from ovnbridge.engine.option import Option
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model import address
from ovnbridge.model.kube import ConfigMap

NAME: Final = "ovn-external-gw-config"
_SWITCH: Final = "enable-external-gw"
_KEYS: Final = (_SWITCH, "type", "external-gw-nodes", "external-gw-nic", "external-gw-addr", "nic-ip", "nic-mac")
_INTERFACE: Final = re.compile(r"[^/\s]{1,15}")


class GatewayOptions(msgspec.Struct, frozen=True):
    """The controller's flags for external gateways."""

    external_gateway_config_ns: Annotated[str, Option(f"namespace of the ConfigMap {NAME}")] = "kube-system"
    external_gateway_net: Annotated[
        str, Option("physical network of the default external switch, unless a Subnet with a Vlan defines the switch")
    ] = "external"
    external_gateway_vlanid: Annotated[int, Option("VLAN ID on that physical network; 0 for untagged")] = 0
    gateway_failover_interval: Annotated[
        int,
        Option(
            "interval in ms of the BFD probes between gateway nodes; a node is down after three lost probes;"
            " 0 leaves OVN's setting unchanged"
        ),
    ] = 400
    gateway_retry_interval: Annotated[
        int,
        Option(
            "time in ms after which a VPC with enableBfd tries the next gateway node, while its session with the"
            " external gateway is down; it must exceed the time that OVN needs to move a port (ovnbridge only)"
        ),
    ] = 3000
    gateways_per_vpc: Annotated[
        int,
        Option(
            "number of ready gateway nodes that can have a VPC's external ports; each of them installs the VPC's"
            " OpenFlow rules; 0 for all gateway nodes (ovnbridge only)"
        ),
    ] = 3


class GatewayConfig(msgspec.Struct, frozen=True, kw_only=True):
    """The valid entries of the ConfigMap. `networks` have prefix lengths, and `gateways` is (IPv4, IPv6)."""

    key: str
    enabled: bool
    distributed: bool = False
    nodes: tuple[str, ...] = ()
    interface: str = ""
    networks: tuple[str, ...] = ()
    mac: str = ""
    gateways: tuple[str, str] = ("", "")
    faults: tuple[Fault, ...] = ()
    """Invalid values. The gateway stays as it is while there are any."""
    unknown_keys: tuple[str, ...] = ()


def config_key(reader: Reader) -> str:
    """Return the World key of the ConfigMap."""
    return f"{options_of(reader, GatewayOptions).external_gateway_config_ns}/{NAME}"


@memoised
def gateway_config(reader: Reader) -> GatewayConfig | None:
    """Return the content of the ConfigMap, or None if it does not exist."""
    key = config_key(reader)
    config_map = reader.get(ConfigMap, key)
    if config_map is None:
        return None
    data = {name: text.strip() for name, text in (config_map.data or {}).items()}
    if data.get(_SWITCH) == "false" or not options(reader).enable_eip_snat:
        return GatewayConfig(key=key, enabled=False)
    faults = tuple(Fault(f"data[{name}]", f"{name} in ConfigMap {key}: {why}") for name, why in _problems(data))
    invalid_fields = {fault.field for fault in faults}
    valid = {name: text for name, text in data.items() if f"data[{name}]" not in invalid_fields}
    gateways = ",".join(entry.partition("/")[0] for entry in listed(valid.get("external-gw-addr", "")))
    return GatewayConfig(
        key=key,
        enabled=True,
        distributed=valid.get("type") == "distributed",
        nodes=tuple(listed(valid.get("external-gw-nodes", ""))),
        interface=valid.get("external-gw-nic", ""),
        networks=tuple(map(address.shortest, listed(valid.get("nic-ip", "")))),
        mac=valid.get("nic-mac", "").lower(),
        gateways=address.split(address.shortest(gateways)) if gateways else ("", ""),
        faults=faults,
        unknown_keys=tuple(sorted(data.keys() - set(_KEYS))),
    )


def enabled_config(reader: Reader) -> GatewayConfig | None:
    """Return the content of the ConfigMap if it enables the gateway."""
    config = reader.query(gateway_config)
    return config if config is not None and config.enabled else None


def _problems(data: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Yield each invalid key of the external gateway's ConfigMap, with the remedy."""
    if data.get(_SWITCH, "true") != "true":
        yield _SWITCH, "write true or false"
    if data.get("type", "") not in ("", "centralized", "distributed"):
        yield "type", "write centralized or distributed"
    interface = data.get("external-gw-nic")
    if interface and not _INTERFACE.fullmatch(interface):
        yield "external-gw-nic", "write the name of a network interface"
    mac = data.get("nic-mac")
    if mac and not address.valid_mac(mac):
        yield "nic-mac", "write a MAC address"
    networks = list(listed(data.get("nic-ip", "")))
    gateways = list(listed(data.get("external-gw-addr", "")))
    if not _one_for_each_family(networks) or not all("/" in entry for entry in networks):
        yield "nic-ip", "write an address with its prefix length, at most one for each family"
    elif networks and _one_for_each_family(gateways):
        for entry in gateways:
            gateway = entry.partition("/")[0]
            if not address.contains(address.normalise(",".join(networks)), gateway):
                yield "external-gw-addr", f"{gateway} is not in the network of nic-ip"
    if not _one_for_each_family(gateways):
        yield "external-gw-addr", "write an address, at most one for each family"


def _one_for_each_family(entries: list[str]) -> bool:
    families = [address.family(entry) for entry in entries]
    return None not in families and len(set(families)) == len(families)
