"""Runs the OVN and Open vSwitch daemons, replacing Kube-OVN's start-db.sh, start-ovs.sh and leader checker.

Each container of `ovn-central`, `ovs-ovn` and `ovn-controller` runs one `ovnbridge ovn …` command, which prepares a
daemon's files, starts it and checks it periodically. Operators run `ovnbridge ovn status`, `backup`, `restore` and
`recover` in the same containers. These commands use only the standard library, python-ovs and OVN's tools, because they
must start quickly and work during an outage.

- `databases`, `members`: the files and ports of the databases, and the addresses of the Raft members.
- `raft`, `presence`, `store`: Raft status, the join handshake, and the database files.
- `central`, `node`, `controller`, `supervise`: the daemons of each container, and the loop that runs one.
- `control`: the client of the daemons' control sockets. The roles use it too.
- `one_container`, `leader_labels`, `own_image`: what manifests and programs written for Kube-OVN expect.
- `operate`, `command`: the operator commands and the command line.
- `remotes`: the database addresses for the roles. The supervisors do not import it.
"""
