"""The pinger's network probes. `echo` and `answers` send them, `targets` lists destinations, and `rounds` runs them.

`roles/pinger.py` connects these parts. `attempts`, `sample` and `abandoned` run in the pods of `verify` and `migrate`.
"""
