"""The path of a connection through OVN and the nodes, which `trace` and `policy` share."""
