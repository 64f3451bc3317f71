"""Measures with mutmut how many one-line faults the tests find in the modules that admit or deny."""
