"""The BGP speaker. `announce` computes the prefixes; `frr` and `configuration` make FRR's bgpd advertise them.

`roles/speaker.py` connects these parts.
"""
