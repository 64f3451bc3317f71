"""What the controller, the agents and the readers of flow records agree on."""
