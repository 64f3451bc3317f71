#!/usr/bin/env python3
"""Turn tests/parts.toml into tests/parts.mk and the list in CONTRIBUTING.md, or print the jobs of a workflow."""

from __future__ import annotations

import argparse
import json
import re
import sys
import tomllib
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
Parts = Mapping[str, Mapping[str, Any]]
_LIST = re.compile(r"^\| target \| in CI \| what it runs \|\n(\|.*\n)*", re.MULTILINE)


def _names(parts: Parts, *, ci: bool) -> list[str]:
    return [name for name, part in parts.items() if part.get("ci", False) == ci]


def _rules(parts: Parts) -> Iterator[str]:
    yield "# Generated from tests/parts.toml by `make references`."
    yield f"CI_PARTS := {' '.join(_names(parts, ci=True))}"
    yield f"SCHEDULED_PARTS := {' '.join(_names(parts, ci=False))}"
    for name, part in parts.items():
        commands = part.get("commands", ["$(PYTEST_PART)"])
        yield ""
        if "datapath" in part:
            yield f"{name}: DATAPATH := {part['datapath']}"
        if "$(PYTEST_EACH_PATH)" in commands:
            yield f"{name}: PATHS := {' '.join(part['paths'])}"
        yield f"{name}: {' '.join(part.get('needs', ['test-tools']))}"
        yield from (f"\t@{command}" for command in commands)


def _list(parts: Parts) -> Iterator[str]:
    yield "| target | in CI | what it runs |"
    yield "|---|---|---|"
    for name, part in parts.items():
        remark = "; needs micromamba" if "micromamba" in part.get("downloads", ()) else ""
        yield f"| `{name}` | {'yes' if part.get('ci') else ''} | {part['about']}{remark} |"


def _texts(parts: Parts) -> dict[Path, str]:
    guide = ROOT / "CONTRIBUTING.md"
    listing = "\n".join(_list(parts)) + "\n"
    return {
        ROOT / "tests" / "parts.mk": "\n".join(_rules(parts)) + "\n",
        guide: _LIST.sub(lambda _: listing, guide.read_text("utf-8")),
    }


def main() -> int:
    """Write the files, or with `--check`, return 1 if one is out of date."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="write nothing; fail when a file is stale")
    parser.add_argument("--jobs", choices=("ci", "scheduled"), help="print a workflow's matrix as JSON")
    options = parser.parse_args()
    parts = tomllib.loads((ROOT / "tests" / "parts.toml").read_text("utf-8"))
    if options.jobs:
        names = _names(parts, ci=options.jobs == "ci")
        print(json.dumps([{"part": name, "downloads": parts[name].get("downloads", [])} for name in names]))
        return 0
    status = 0
    for path, text in _texts(parts).items():
        if not options.check:
            path.write_text(text, "utf-8")
        elif path.read_text("utf-8") != text:
            print(f"stale: {path}; run `make references`", file=sys.stderr)
            status = 1
    return status


if __name__ == "__main__":
    raise SystemExit(main())
