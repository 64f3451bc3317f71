"""`ovnbridge migrate`: replaces a running Kube-OVN with ovnbridge, and restores it.

`check.py` reads the cluster and gives a verdict. `start.py` and `rollback.py` are lists of steps. `saved.py` keeps the
backup, and records which steps are done.
"""
