"""NAT on a VPC's logical router: EIPs, the rules that use them, and the default VPC's external gateway."""
