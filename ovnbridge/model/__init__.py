"""The types that all layers share: Kubernetes objects, CRDs, addresses, names and OVN table descriptions.

The package does no I/O and imports no other package of ovnbridge.
"""
