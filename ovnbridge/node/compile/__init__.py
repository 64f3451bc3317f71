"""Computes the desired rows of this node's Open vSwitch and kernel from the World. Pure.

Each feature is a module that exports `FEATURE` (see `engine/feature.py`) and is listed in `BUILT_IN`. `rows` has the
row constructors, and `node/dataplane/machine.py` runs the units. This package must not import the controller's
`compile`.
"""

from __future__ import annotations

from typing import Final

from ovnbridge.engine.feature import Feature, Features
from ovnbridge.engine.messages import MESSAGES
from ovnbridge.node.compile import (
    before_kube_proxy,
    databases,
    egress_gateway,
    evpn,
    external_gateway,
    flow_export,
    forwarding,
    left_to_ovn,
    local_endpoints,
    machines,
    many_routers,
    mirror,
    nat_gateway,
    node_ports,
    outgoing,
    own_ports,
    probes,
    provider_network,
    routes,
    service,
    service_address,
    service_senders,
    shared_vlan,
    stops,
    subnets,
    switch,
    tunnel,
    underlay_addresses,
    untranslated,
    vpc_services,
)
from ovnbridge.node.compile.access import feature as access

BUILT_IN: Final[tuple[Feature, ...]] = (
    Feature(name="messages", kinds=(MESSAGES,)),
    switch.FEATURE,
    stops.FEATURE,
    tunnel.FEATURE,
    routes.FEATURE,
    subnets.FEATURE,
    outgoing.FEATURE,
    untranslated.FEATURE,
    local_endpoints.FEATURE,
    egress_gateway.FEATURE,
    forwarding.FEATURE,
    databases.FEATURE,
    evpn.FEATURE,
    provider_network.FEATURE,
    shared_vlan.FEATURE,
    many_routers.FEATURE,
    external_gateway.FEATURE,
    probes.FEATURE,
    mirror.FEATURE,
    flow_export.FEATURE,
    nat_gateway.FEATURE,
    node_ports.FEATURE,
    service_address.FEATURE,
    service_senders.FEATURE,
    underlay_addresses.FEATURE,
    vpc_services.FEATURE,
    own_ports.FEATURE,
    left_to_ovn.FEATURE,
    access.FEATURE,
    machines.FEATURE,
)

FEATURES: Final = Features((*BUILT_IN, before_kube_proxy.FEATURE))
"""The features of a node with kube-proxy."""
WITHOUT_KUBE_PROXY: Final = Features((*BUILT_IN, service.FEATURE, node_ports.REJECTION))
"""The features of a node that replaces kube-proxy."""
