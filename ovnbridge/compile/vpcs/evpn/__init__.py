"""Joins a VPC to a VRF of an EVPN fabric, or a subnet to one of its segments. `model/evpn.py` shows the other roles.

`owners` decides which object gets a VNI, and `gateways` which nodes serve it. `rows` yields the rows of NB, `records`
the annotations for the speakers, and `status` the condition.
"""
