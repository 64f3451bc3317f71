"""Requests to IPAM, IPPools, and the objects that hold addresses of a subnet."""
