"""Provider networks: the bridge and the physical interface of each."""
