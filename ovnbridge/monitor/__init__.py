"""Exports metrics of OVN and Open vSwitch, read from their control sockets (`control`) and databases (`query`).

`ovs` covers one node and runs in the pinger. `ovn` covers the central databases and northd.
"""
