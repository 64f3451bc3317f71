"""Load balancers for Services and load-balancer rules, and DNS in a VPC."""
