"""Exports the flow records of a node with their names.

Once a second, `exporter` takes the recorder's new records. `namer` gets their names from the controller, and
`templates` formats them. A `sink` queues the result for each destination: `files` or `otlp`.
"""
