"""Names the addresses and the rule of a flow record, for the readers and for the agents that export records."""
