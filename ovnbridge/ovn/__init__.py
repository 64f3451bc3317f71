"""Runs OVN and Open vSwitch: what Kube-OVN's start-db.sh, start-ovs.sh and leader checker do.

Each container of `ovn-central`, `ovs-ovn` and `ovn-controller` runs one `ovnbridge ovn …`.
It prepares a daemon's files, starts
the daemon, and looks after it from time to time. A person at night runs `ovnbridge ovn status`, `backup`, `restore` and
`recover` in the same containers. Standard library and OVN's own tools only: this has to start quickly and when all else
is broken.

`databases` says what and where; `members` who; `raft` asks servers; `presence` lets a member without data join; `store`
keeps the file; `central` and `node` make command lines; `supervise` runs one; `operate` is for people; `command` is the
command line.
"""
