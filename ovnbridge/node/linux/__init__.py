"""Blocking system calls: netlink, network namespaces and raw packets."""
