"""The scenario `tenants`: many VPCs with NAT on one external subnet."""
