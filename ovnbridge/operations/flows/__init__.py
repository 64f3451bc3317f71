"""Flow records for commands and the console: `flow.py` has the types, and `reader.py` opens a source of them."""
