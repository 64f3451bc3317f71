"""Join ports and chassis of nodes."""
