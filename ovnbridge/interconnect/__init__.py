"""Connects this cluster to others with OVN Interconnection (OVN-IC).

`state` computes the cluster's interconnection state, and `connector` runs `ovn-ic` and publishes that state.
"""
