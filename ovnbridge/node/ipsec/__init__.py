"""Encrypted tunnels: strongSwan and the node's keys."""
