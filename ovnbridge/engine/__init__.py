"""The incremental compiler from the World to desired items and row changes. It is pure: no asyncio, I/O or clock.

- `world` has the input tables.
- `engine` runs the units of `compile/` through a recording `Reader` and stores their items in a `DesiredStore`.
- `diff` compares the desired rows with an `Actual` database.
- `boundary` confines an exception to the objects that it concerns.
- `check` verifies the cached results against a recomputation.
"""
