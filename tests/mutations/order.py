"""A pytest plug-in that starts with the tests that have killed mutants of the same function or module."""

import json
import os
from collections import Counter
from pathlib import Path

import pytest

KILLS = Path("kills.jsonl").absolute()


def mutated_function():
    return os.environ.get("MUTANT_UNDER_TEST", "").rpartition("__mutmut_")[0]


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items):
    function = mutated_function()
    if not function or not KILLS.exists():
        return
    kills = [json.loads(line) for line in KILLS.read_text().splitlines()]
    module = function.rpartition(".")[0]
    in_function = Counter(test for mutated, test in kills if mutated == function)
    in_module = Counter(test for mutated, test in kills if mutated.startswith(module))
    items.sort(key=lambda item: (-in_function[item.nodeid], -in_module[item.nodeid]))


def pytest_runtest_logreport(report):
    if report.failed and mutated_function():
        with KILLS.open("a") as file:
            file.write(json.dumps([mutated_function(), report.nodeid]) + "\n")
