"""Declares the units of this package."""

from __future__ import annotations

from typing import Final

from ovnbridge.compile import priorities
from ovnbridge.compile.access import default_clients, endpoint_nodes, limits, offers, records, replies, sharing
from ovnbridge.compile.ownership import marked_with
from ovnbridge.compile.workloads import moving, open_endpoints
from ovnbridge.engine.feature import Feature
from ovnbridge.engine.stored import policies_at

FEATURE: Final = Feature(
    name="access-records",
    units=(
        *records.UNITS,
        *sharing.UNITS,
        *offers.UNITS,
        *default_clients.UNITS,
        replies.UNIT,
        replies.PEERS_UNIT,
        endpoint_nodes.UNIT,
        limits.UNIT,
        moving.UNIT,
    ),
    indexes=(
        *records.INDEXES,
        *sharing.INDEXES,
        *replies.INDEXES,
        *endpoint_nodes.INDEXES,
        offers.REMEMBERING,
        moving.SERVICES,
        open_endpoints.WITH_HOST_SERVICES,
    ),
    checks=(limits.CHECK,),
    owns=dict.fromkeys(("Address_Set", "Logical_Router_Policy"), marked_with(replies.MARK, replies.PEERS_MARK)),
    not_in_kube_ovn=(
        policies_at(priorities.CLUSTER_ACCESS, priorities.REPLY_TO_PEER, priorities.REPLY_TO_NODE, priorities.PLATFORM),
    ),
)
