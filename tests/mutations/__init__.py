"""Measures how many one-line faults of the product the tests find. `__main__.py` explains how."""
