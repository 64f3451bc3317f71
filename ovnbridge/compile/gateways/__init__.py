"""Gateways that run in pods: VpcNatGateway and VpcEgressGateway."""
