"""The cost of each path through the kernel datapath, and what a busy tenant leaves to its neighbours."""
