"""The program in the pods of a VpcNatGateway: failover between two replicas, and BGP."""
