"""The layout of the tests: `tests/unit` mirrors the package, and test modules do not depend on each other."""

from __future__ import annotations

import ast
from pathlib import Path

ROOT = Path(__file__).parents[2]
UNIT = ROOT / "tests" / "unit"


def imported_test_modules(source: str) -> list[str]:
    names = []
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import | ast.ImportFrom):
            names += [getattr(node, "module", None) or "", *(alias.name for alias in node.names)]
    names = [name for name in names if name != "aiohttp.test_utils"]
    return [name for name in names if any(part.startswith("test_") for part in name.split("."))]


def test_each_form_of_import_is_recognised() -> None:
    source = "import a.test_b\nfrom test_c import d\nfrom . import test_e\nfrom tests.support import cluster"
    assert imported_test_modules(source) == ["a.test_b", "test_c", "test_e"]


def test_no_module_imports_a_test_module() -> None:
    """Shared code belongs in `tests/support`, or in a helper module of the one folder that uses it."""
    sources = {str(path.relative_to(ROOT)): path.read_text() for path in (ROOT / "tests").rglob("*.py")}
    assert len(sources) > 100
    assert {name: found for name, text in sources.items() if (found := imported_test_modules(text))} == {}


def test_each_folder_of_unit_tests_is_named_after_a_package() -> None:
    folders = {path.parent.relative_to(UNIT) for path in UNIT.rglob("test_*.py")}
    assert [folder for folder in folders if not (ROOT / "ovnbridge" / folder / "__init__.py").exists()] == []
