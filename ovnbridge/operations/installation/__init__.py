"""Finds an installed Kube-OVN or ovnbridge, and prepares it for its successor. `uninstall` and `migrate` use this."""
