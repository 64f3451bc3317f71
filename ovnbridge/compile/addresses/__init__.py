"""Requests to IPAM, IPPools, and the objects that have addresses of a subnet."""
