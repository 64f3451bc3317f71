"""The ConfigMap `ovn-external-gw-config` → the external switch, and the bridges of the gateway nodes.

`vpcs/external.py` attaches the default VPC's router. A Subnet with the name of the switch takes precedence over the
flags, and its ProviderNetwork over `external-gw-nic`. The controller never changes the label of a gateway node.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.nodes import gateway_config
from ovnbridge.compile.nodes.chassis import is_gateway
from ovnbridge.compile.nodes.gateway_config import GatewayOptions, enabled_config
from ovnbridge.compile.options import Options, options, options_of, unknown
from ovnbridge.compile.ownership import port_scope
from ovnbridge.compile.rows import marked, switch_port
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.vpcs import attachments, external, next_hops
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Annotations, Event, Hold, Item, Row, warning
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.model.external_gateway import BRIDGE, NEXT_HOP, ExternalBridge, to_text
from ovnbridge.model.kube import ConfigMap, Node
from ovnbridge.model.names import localnet_port_name, router_port_name
from ovnbridge.model.ovn import Ref, Value
from ovnbridge.model.resource import CONFIG_MAP, NODE

_REASON: Final = "InvalidExternalGatewayConfig"


def _switch(reader: Reader, key: str) -> Iterator[Item]:
    """Compile the external switch of the ConfigMap, and its localnet port, where no Subnet provides them."""
    if reader.get(Options, key) is None:
        return
    opts = options(reader)
    gateway_options = options_of(reader, GatewayOptions)
    name = opts.external_gateway_switch
    subnet = reader.query(described, opts.external_gateway_switch)
    localnet = localnet_port_name(name)
    if enabled_config(reader) is None:
        if unknown(reader, "ConfigMap") or name in reader.query(attachments.attached_subnets, opts.cluster_router):
            yield Hold(port_scope(router_port_name(opts.cluster_router, name)))
            yield Hold(Ref("Logical_Switch", name))
            yield Hold(Ref("Logical_Switch_Port", localnet))
        return
    if subnet is None:
        yield Row("Logical_Switch", name, {"name": name, "external_ids": marked()})
    if subnet is None or not subnet.spec.vlan:
        vlan = gateway_options.external_gateway_vlanid
        columns: dict[str, Value] = {
            "type": "localnet",
            "addresses": frozenset({"unknown"}),
            "options": {"network_name": gateway_options.external_gateway_net},
            "tag": vlan if 0 < vlan < 4096 else None,
        }
        yield switch_port(localnet, name, columns)


def _config_map_events(reader: Reader, key: str) -> Iterator[Item]:
    """Yield the events of the ConfigMap. The condition is on the default Vpc, because a ConfigMap has no status."""
    config_map = reader.get(ConfigMap, key)
    if config_map is None or config_map.metadata.name != gateway_config.NAME:
        return
    config = reader.query(gateway_config.gateway_config)
    ignored = ""
    if config is None or key != config.key:
        ignored = f"the controller reads {gateway_config.config_key(reader)}: see --external-gateway-config-ns"
    elif not options(reader).enable_eip_snat and (config_map.data or {}).get("enable-external-gw") != "false":
        ignored = "the controller runs with --enable-eip-snat=false"
    if ignored or config is None:
        yield Event("ConfigMap", key, "Warning", _REASON, f"this ConfigMap has no effect, because {ignored}")
        return
    if config.unknown_keys:
        yield Event(
            "ConfigMap", key, "Warning", _REASON, f"unknown keys have no effect: {', '.join(config.unknown_keys)}"
        )
    if faults := (*config.faults, *reader.query(external.node_faults)):
        yield warning("ConfigMap", key, _REASON, *faults)


def _node_annotations(reader: Reader, name: str) -> Iterator[Item]:
    """Yield the annotations that configure a node's agent."""
    node = reader.get(Node, name)
    if node is None:
        return
    values: dict[str, str | None] = {}
    config = enabled_config(reader)
    if not unknown(reader, "ConfigMap") and not (config is not None and config.faults):
        bridge = reader.query(_bridge) if reader.query(is_gateway, name) else None
        values[BRIDGE] = to_text(bridge) if bridge is not None else None
    hop = reader.query(next_hops.of_node, name)
    if not isinstance(hop, str):
        values[NEXT_HOP] = to_text(hop) if hop is not None else None
    wanted = {key: text for key, text in values.items() if text or node.metadata.annotation(key)}
    if wanted:
        yield Annotations("Node", name, wanted)


@memoised
def _bridge(reader: Reader) -> ExternalBridge | None:
    """Return the bridge that each gateway node needs."""
    config = enabled_config(reader)
    gateway_options = options_of(reader, GatewayOptions)
    if config is None or not config.interface or external.has_provider_network(reader):
        return None
    return ExternalBridge(
        gateway_options.external_gateway_net, config.interface, gateway_options.external_gateway_vlanid
    )


FEATURE: Final = Feature(
    name="external-gateway",
    kinds=(Kind(CONFIG_MAP, ConfigMap, fields=f"metadata.name={gateway_config.NAME}"), Kind(NODE, Node)),
    units=(
        Unit("external-switch", "Options", _switch),
        Unit("external-gateway-config", "ConfigMap", _config_map_events),
        Unit("external-gateway-node", "Node", _node_annotations),
    ),
    options=GatewayOptions,
    not_in_kube_ovn=(),
)
