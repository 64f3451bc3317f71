"""Checks that run inside the network namespaces of pods."""
