"""The read-only web console: `ovnbridge console` and `--role=console`.

The server takes snapshots with the code of the operator commands, and filters each answer for its viewer. The page's
sources are in `web/`, and `static/` has their build.
"""
