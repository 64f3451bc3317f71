"""Records flows on one node: takes OVN's ACL samples from ovs-vswitchd, keeps them, and serves or exports them.

Start with `recorder`. The docstring of `ovnbridge.operations.flows` shows the whole path of a record.
"""
