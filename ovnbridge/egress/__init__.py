"""The program in the pods of a VpcEgressGateway: forwarding, failover between replicas, and BGP."""
