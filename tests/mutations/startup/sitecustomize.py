"""Python imports this in each process that a test starts while its lines are recorded."""

import os
import runpy

_lines = runpy.run_path(os.path.join(os.path.dirname(__file__), "..", "lines.py"))
_lines["report_to_test"]()
