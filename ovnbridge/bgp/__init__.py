"""The BGP speaker: what is announced (`announce`, pure), and FRR's bgpd that announces it (`frr`, `configuration`).

Wired by `roles/speaker.py`.
"""
