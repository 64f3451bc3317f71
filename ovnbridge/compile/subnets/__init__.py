"""Validation of Subnets, Vlans and ProviderNetworks, and the view of a Subnet that other features read."""
