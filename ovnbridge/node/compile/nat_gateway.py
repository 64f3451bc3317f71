"""Declares the watch of VpcNatGateways. `gateway/nat/agent.py` reads their plans from the World."""

from __future__ import annotations

from typing import Final

from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.model.crd.nat_gateway import VpcNatGateway
from ovnbridge.model.resource import VPC_NAT_GATEWAY

FEATURE: Final = Feature(name="nat-gateway", kinds=(Kind(VPC_NAT_GATEWAY, VpcNatGateway, optional=True),))
