"""An emulated run takes many minutes, so each failure is printed when it happens."""

from __future__ import annotations

import sys


def pytest_runtest_logreport(report):
    if report.failed:
        print(f"\n{report.longreprtext[-2500:]}", file=sys.stderr, flush=True)
