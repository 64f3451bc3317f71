"""Finds the objects whose combination loses packets (`docs/reference/limits.md`).

Each gets a router policy or a masquerade that avoids the loss, or else an event.
"""
