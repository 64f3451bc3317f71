"""Collects all tests, and prints each one's id and markers as JSON: `python -m tests.support.list_tests`."""

from __future__ import annotations

import json
import sys

import pytest


class Listing:
    def pytest_collection_finish(self, session):
        self.tests = [
            {
                "id": item.nodeid,
                "markers": [marker.name for marker in item.iter_markers()],
                "features": [name for marker in item.iter_markers("packets") for name in marker.args],
            }
            for item in session.items
        ]


if __name__ == "__main__":
    listing = Listing()
    status = pytest.main(["tests", "--collect-only", "-qqq", "-p", "no:cacheprovider"], plugins=[listing])
    print(json.dumps(listing.tests))
    sys.exit(status)
