"""The operator commands: `plan`, `explain`, `status`, `doctor`, `trace`, `policy`, `sysdump` and `uninstall`.

Most of them load the controller's state (`controller/state.py`) once, from a live cluster or from files, and report on
a dry run. Only `uninstall` writes to the cluster.
"""
