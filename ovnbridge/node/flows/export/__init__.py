"""Exports the flow records of a node with their names. The agent imports this package only if an export is on."""
