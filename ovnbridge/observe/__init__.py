"""Logging, metrics and health endpoints, shared by all roles."""
