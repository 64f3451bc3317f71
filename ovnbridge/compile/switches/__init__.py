"""The logical switch of a Subnet, and the Subnet's status."""
