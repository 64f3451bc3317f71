"""`ovnbridge upgrade check`: names the objects of a running cluster that this release treats differently.

`from_0_3.py` and `from_0_4.py` list the changes. `tools/generate_references.py` writes the manual's tables from them.
"""
