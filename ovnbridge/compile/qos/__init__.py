"""Bandwidth limits that span nodes."""
