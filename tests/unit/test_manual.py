"""The manual's hand-written lists agree with the source, and the paths that the repository names exist."""

from __future__ import annotations

import re
from pathlib import Path

import yaml
from markdown.extensions.toc import slugify

from tests.support.manual_pages import blocks

ROOT = Path(__file__).parents[2]
REFERENCE = ROOT / "docs/reference"
SOURCE = "\n".join(path.read_text() for path in (ROOT / "ovnbridge").rglob("*.py"))


def test_every_environment_variable_is_documented() -> None:
    variables = set(re.findall(r"""environ(?:ment)?(?:\.get\(|\[)["']([A-Z_]+)["']""", SOURCE))
    pages = (REFERENCE / "environment.md").read_text() + (REFERENCE / "flags.md").read_text()
    assert "OVN_DB_NODES" in variables
    assert {name for name in variables if f"`{name}`" not in pages} == set()


def test_the_documented_log_messages_exist() -> None:
    cells = re.findall(r"^\| (`.*?) \|", (REFERENCE / "logs.md").read_text(), re.M)
    messages = re.findall(r"`(.*?)`", " ".join(cells))
    assert "row rejected" in messages
    assert '"{verb} failed"' in SOURCE
    assert [message for message in messages if f'"{message}"' not in SOURCE] == ["list failed", "watch failed"]


def test_the_pages_that_code_and_manifests_name_exist() -> None:
    files = [path for folder in ("charts", "examples", "manifests") for path in (ROOT / folder).rglob("*.yaml")]
    pages = set(re.findall(r"docs/[\w/-]+\.md", "\n".join([SOURCE, *(path.read_text() for path in files)])))
    assert "docs/operations/alerts.md" in pages
    assert [page for page in pages if not (ROOT / page).exists()] == []


def test_the_object_in_the_readme_is_that_of_its_example() -> None:
    (shown,) = blocks(ROOT / "README.md", "yaml")
    assert yaml.safe_load(shown) in yaml.safe_load_all((ROOT / "examples/tenant-network.yaml").read_text())


def test_the_links_of_the_readme_lead_to_files_and_headings() -> None:
    """The site does not include the README, so `make docs` does not check it."""
    links = re.findall(r"\]\(([\w./-]+)(?:#([\w-]+))?\)", (ROOT / "README.md").read_text())
    assert any(anchor for _, anchor in links)
    for path, anchor in links:
        assert (ROOT / path).is_file(), path
        if anchor:
            headings = re.findall(r"^#+ (.*)", (ROOT / path).read_text(), re.M)
            assert anchor in [slugify(heading, "-") for heading in headings], f"{path}#{anchor}"
