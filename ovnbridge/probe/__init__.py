"""The pinger's network probes. `echo` and `answers` send them, `targets` lists their destinations.

Wired by `roles/pinger.py`.
"""
