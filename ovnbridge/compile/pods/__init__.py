"""Ports and annotations of pods."""
