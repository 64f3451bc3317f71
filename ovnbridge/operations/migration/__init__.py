"""`ovnbridge migrate`: replaces a running Kube-OVN with ovnbridge, and restores it.

`check.py` reads the cluster and gives a verdict. `start.py` and `rollback.py` are lists of steps. `saved.py` keeps the
backup, and records which steps are done. `losses.py` and `closing.py` decide what Kube-OVN may get back. `traffic.py`
tests the running pods, and `proof.py` new ones.
"""
