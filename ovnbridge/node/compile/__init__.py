"""World → desired rows of this node's Open vSwitch and kernel: one module per subject, pure like the controller's.

A feature is one module that exports `FEATURE` (`engine/feature.py`) and one line in `BUILT_IN`. `rows` makes the rows;
`node/dataplane/machine.py` runs the units. Nothing here may load the controller's rules.
"""

from __future__ import annotations

from typing import Final

from ovnbridge.engine.feature import Feature, Features
from ovnbridge.node.compile import (
    databases,
    egress_gateway,
    forwarding,
    mirror,
    node_ports,
    outgoing,
    probes,
    provider_network,
    routes,
    service,
    service_address,
    service_senders,
    subnets,
    switch,
)

BUILT_IN: Final[tuple[Feature, ...]] = (
    switch.FEATURE,
    routes.FEATURE,
    subnets.FEATURE,
    outgoing.FEATURE,
    egress_gateway.FEATURE,
    forwarding.FEATURE,
    databases.FEATURE,
    provider_network.FEATURE,
    probes.FEATURE,
    mirror.FEATURE,
    node_ports.FEATURE,
    service_senders.FEATURE,
)

FEATURES: Final = Features(BUILT_IN)
"""All features of every node."""
WITHOUT_KUBE_PROXY: Final = Features((*BUILT_IN, service.FEATURE, service_address.FEATURE))
"""Those of a node that serves Services itself."""
