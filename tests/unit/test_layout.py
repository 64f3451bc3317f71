"""The layout of the tests: `tests/unit` mirrors the package, and test modules do not depend on each other."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
UNIT = ROOT / "tests" / "unit"


def imports_in(statements: list[ast.stmt]) -> Iterator[ast.Import | ast.ImportFrom]:
    """Yield the imports at any depth. An expression has none, and most nodes are expressions."""
    for statement in statements:
        if isinstance(statement, ast.Import | ast.ImportFrom):
            yield statement
        for block in ("body", "orelse", "finalbody", "handlers", "cases"):
            yield from imports_in(getattr(statement, block, []))


def imported_test_modules(source: str) -> list[str]:
    if "test_" not in source.replace("def test_", ""):
        return []
    names = []
    for node in imports_in(ast.parse(source).body):
        names += [getattr(node, "module", None) or "", *(alias.name for alias in node.names)]
    names = [name for name in names if name != "aiohttp.test_utils"]
    return [name for name in names if any(part.startswith("test_") for part in name.split("."))]


def test_each_form_of_import_is_recognised() -> None:
    source = "import a.test_b\nfrom test_c import d\nfrom . import test_e\nfrom tests.support import cluster"
    assert imported_test_modules(source) == ["a.test_b", "test_c", "test_e"]


@pytest.mark.exhaustive
def test_no_module_imports_a_test_module() -> None:
    """Shared code belongs in `tests/support`, or in a helper module of the one folder that uses it."""
    sources = {str(path.relative_to(ROOT)): path.read_text() for path in (ROOT / "tests").rglob("*.py")}
    assert len(sources) > 100
    assert {name: found for name, text in sources.items() if (found := imported_test_modules(text))} == {}


def calls_lab(source: str) -> bool:
    if not re.search(r"\bLab\b", source):
        return False
    calls = [node.func for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Call)]
    return any(ast.unparse(function).rpartition(".")[2] == "Lab" for function in calls)


def test_each_way_to_construct_a_lab_is_recognised() -> None:
    assert calls_lab("Lab(nodes=2)")
    assert calls_lab("ovnbridge_lab.Lab()")
    assert not calls_lab("chart_lab(); Lab.attach('name')")


def test_tests_get_their_labs_from_chart_lab() -> None:
    """A plain `Lab` has open tenancy, no port security and no webhook, which is not what users run."""
    callers = [path for path in (ROOT / "tests").rglob("*.py") if calls_lab(path.read_text())]
    assert callers == [ROOT / "tests" / "support" / "labs.py"]


def test_each_folder_of_unit_tests_is_named_after_a_package() -> None:
    folders = {path.parent.relative_to(UNIT) for path in UNIT.rglob("test_*.py")}
    assert [folder for folder in folders if not (ROOT / "ovnbridge" / folder / "__init__.py").exists()] == []


def test_each_module_has_a_plain_name() -> None:
    """An underscore marks a name that no other module uses, and a module exists to be imported."""
    modules = [path for package in ("ovnbridge", "lab") for path in (ROOT / package).rglob("*.py")]
    parts = {part for path in modules for part in path.relative_to(ROOT).with_suffix("").parts}
    assert {part for part in parts if part.startswith("_")} == {"__init__", "__main__"}


def private_imports(source: str) -> list[str]:
    imports = [node for node in imports_in(ast.parse(source).body) if isinstance(node, ast.ImportFrom)]
    imported = [alias.name for node in imports for alias in node.names]
    return [name for name in imported if name.startswith("_") and not name.startswith("__")]


@pytest.mark.exhaustive
def test_no_module_imports_a_private_name() -> None:
    """ruff's PLC2701 allows that within one top-level package."""
    assert private_imports("from a import _b, c, __version__") == ["_b"]
    modules = [path for package in ("ovnbridge", "lab") for path in (ROOT / package).rglob("*.py")]
    assert {path: names for path in modules if (names := private_imports(path.read_text()))} == {}


def test_each_file_that_a_comment_or_a_page_names_exists() -> None:
    folders = ("bench", "docs", "image", "lab", "ovnbridge", "tests", "tools")
    files = [path for folder in folders for path in (ROOT / folder).rglob("*") if path.suffix in (".py", ".md")]
    files += [*ROOT.glob("*.py"), ROOT / "CONTRIBUTING.md"]
    endings = {"/".join(path.parts[start:]) for path in files for start in range(len(path.parts))}
    named = {(path, name) for path in files for name in re.findall(r"`([\w/]+\.py)`", path.read_text())}
    assert len(named) > 100
    assert {(str(path.relative_to(ROOT)), name) for path, name in named if name not in endings} == set()
