"""Nodes that are whole Debian machines, with systemd, their packaged containerd and their own network manager.

The other labs write each node's configuration themselves, so they cannot show how ovnbridge meets a host's programs.
Here the control plane runs natively, and each node boots from a disk in User-Mode Linux or in qemu.

| module | job |
|---|---|
| `roots` | installs Debian's packages into a directory, once |
| `disk` | makes such a directory a node's disk |
| `guest` | boots a disk, and runs commands in it |
| `site` | the network namespace with the switches, DHCP, a host outside and the control plane |
"""
