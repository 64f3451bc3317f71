"""IPsec for the tunnels between nodes: the strongSwan configuration and the node's keys."""
