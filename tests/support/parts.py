"""A pytest plug-in that selects the tests of a part of tests/parts.toml: `pytest --part=test-cluster`."""

from __future__ import annotations

import functools
import re
import tomllib
from pathlib import Path
from typing import NamedTuple

import pytest
from hypothesis import is_hypothesis_test
from ovnbridge_lab.options import DEFAULT_DATAPATH

ROOT = Path(__file__).parents[2]
QUICK = ("short", "exhaustive", "features")
LONG = ("slow", "real")
_KINDS_BY_NAME = {"quick": QUICK, "long": LONG, "all": QUICK + LONG}
COLLECTED = pytest.StashKey[list[pytest.Item]]()
"""The tests of a run, before a part has selected among them."""


class Case(NamedTuple):
    """What the parts know about a test."""

    file: str
    name: str
    markers: frozenset[str]

    @classmethod
    def of(cls, item):
        file, _, name = item.nodeid.partition("::")
        markers = {marker.name for marker in item.iter_markers()}
        # Hypothesis adds this marker itself, but only after a part has made its selection.
        if is_hypothesis_test(item.obj):
            markers.add("hypothesis")
        return cls(file, name, frozenset(markers))

    @property
    def kind(self):
        if self.markers & {"real_kubernetes", "real_nodes"}:
            return "real"
        if "slow" in self.markers:
            return "slow"
        if "features" in self.markers:
            return "features"
        if "packets" in self.markers:
            return "short"
        if self.markers & {"daemons", "ovn"}:
            return "features"
        return "exhaustive" if "exhaustive" in self.markers else "short"


def _is_below(file, paths):
    return any(f"{file}/".startswith(f"{path}/") for path in paths)


class Part:
    """One entry of the table."""

    def __init__(self, name, table):
        self._entry = entry = table[name]
        self.paths = entry.get("paths", ["tests"])
        self.is_in_ci = entry.get("ci", False)
        self.datapath = entry.get("datapath", "userspace")
        self.kinds = {kind for word in entry.get("kinds", ()) for kind in _KINDS_BY_NAME.get(word, [word])}
        left_to_others = [path for other in entry.get("leaves_to", ()) for path in table[other]["paths"]]
        self.ignored = [*entry.get("ignore", ()), *left_to_others]

    def selects(self, case):
        entry = self._entry
        return bool(
            case.kind in self.kinds
            and _is_below(case.file, self.paths)
            and not _is_below(case.file, self.ignored)
            and ("marker" not in entry or entry["marker"] in case.markers)
            and re.search(entry.get("matching", ""), case.name)
            and not re.search(entry.get("not_matching", "(?!)"), case.name)
        )

    def runs(self, case):
        """Whether the part selects a test, and has the datapath without which the test skips."""
        other_datapath = "kernel" if self.datapath == "userspace" else "userspace"
        return other_datapath not in case.markers and self.selects(case)


@functools.cache
def parts():
    table = tomllib.loads((ROOT / "tests" / "parts.toml").read_text())
    return {name: Part(name, table) for name in table}


def why_not_run(case):
    """Return what is wrong if no job runs a test as its markers ask, or else ""."""
    if not any(part.runs(case) for part in parts().values()):
        return "no part runs it"
    if case.kind in QUICK and not any(part.is_in_ci and part.selects(case) for part in parts().values()):
        return "it is not marked as slow, but no part of CI selects it"
    if case.kind in QUICK and "oldest_ovn" in case.markers and not parts()["test-oldest-ovn"].selects(case):
        return "test-oldest-ovn lacks its file"
    return ""


def add_option(parser):
    parser.addoption("--part", choices=list(parts()), metavar="NAME", help="run this part of tests/parts.toml")


def _chosen(config):
    return parts().get(config.getoption("part"))


def pytest_configure(config):
    if (part := _chosen(config)) and config.args_source is not pytest.Config.ArgsSource.ARGS:
        config.args = [str(ROOT / path) for path in part.paths]


def pytest_report_header(config):
    return f"part: {config.getoption('part')}, on the {DEFAULT_DATAPATH} datapath" if _chosen(config) else []


def pytest_ignore_collect(collection_path, config):
    part = _chosen(config)
    return (part and any(collection_path == ROOT / path for path in part.ignored)) or None


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    config.stash[COLLECTED] = list(items)
    if part := _chosen(config):
        is_selected = {item: part.selects(Case.of(item)) for item in items}
        config.hook.pytest_deselected(items=[item for item in items if not is_selected[item]])
        items[:] = [item for item in items if is_selected[item]]
