"""The CNI server, which handles the container runtime's requests that the plug-in forwards.

`server` serves HTTP on a Unix socket, `request` decodes a request, `service` executes it, and `result` encodes the
reply.
"""
