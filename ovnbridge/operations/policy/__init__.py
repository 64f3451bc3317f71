"""`policy check`, `matrix` and `diff`."""
