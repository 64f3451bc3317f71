"""Declares the units that report known limits."""

from __future__ import annotations

from typing import Final

from ovnbridge.compile.limits import datapaths, machines, replies, rules, services, subnets
from ovnbridge.compile.ownership import marked_with
from ovnbridge.compile.workloads.moving import SERVICES
from ovnbridge.engine.feature import Feature
from ovnbridge.engine.stored import with_id

FEATURE: Final = Feature(
    name="known-limits",
    units=(machines.UNIT, services.UNIT, *rules.UNITS, *subnets.UNITS),
    indexes=(replies.INDEX, subnets.INDEX, SERVICES),
    facts=(replies.FACT, datapaths.FACT),
    owns={"Logical_Router_Policy": marked_with(replies.REPLIES_MARK)},
    not_in_kube_ovn=(with_id(replies.REPLIES_MARK),),
)
