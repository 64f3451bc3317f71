"""OVN and Open vSwitch as metrics: their daemons asked by `control`, their databases by queries.

`ovs` is about one node and part of the pinger, `ovn` about the central databases and northd.
"""
