"""The BGP speaker. `announce` computes the prefixes; `frr` and `configuration` make FRR's bgpd advertise them.

`evpn` adds the routes of VPCs and subnets in an EVPN fabric. `roles/speaker.py` connects these parts.
"""
