"""`plan` and `explain`: what the controller or a node agent would write, and why."""
