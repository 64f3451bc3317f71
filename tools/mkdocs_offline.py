"""Makes the manual's site work without the internet, and fails its strict build if a page would load a remote file.

The pages have their diagrams as Mermaid source, which GitHub draws too. The theme fetches Mermaid from another host
unless the page has loaded it already. So the site includes the script, and each page with a diagram loads it.
"""

from __future__ import annotations

import logging
import re
import subprocess
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page
from mkdocs.utils import get_relative_url

MERMAID_FOLDER = "assets/mermaid"
MERMAID_SCRIPT = f"{MERMAID_FOLDER}/mermaid.min.js"
DIAGRAM = '<pre class="mermaid">'

_REMOTE_URL = r"""["']?((?:https?:)?//[^\s"')>]+)"""
_LOADED_BY_TAG = re.compile(
    r"""<(?!a\s|link rel="canonical")\w+[^<>]*?[\s:](?:src|srcset|href|data|poster)=""" + _REMOTE_URL
)
_LOADED_BY_STYLE = re.compile(r"(?:url\(|@import )\s*" + _REMOTE_URL)

log = logging.getLogger("mkdocs.hooks.offline")


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Add Mermaid and its licence to the site."""
    fetched = subprocess.run([Path(__file__).with_name("mermaid")], stdout=subprocess.PIPE, text=True, check=True)
    for path in Path(fetched.stdout.strip()).iterdir():
        files.append(File.generated(config, f"{MERMAID_FOLDER}/{path.name}", abs_src_path=str(path)))
    return files


def on_page_content(html: str, page: Page, **_: object) -> str:
    """Load Mermaid on a page with a diagram. The script has 3.5 MB, so the other pages do without it."""
    if DIAGRAM not in html:
        return html
    return f'{html}\n<script src="{get_relative_url(MERMAID_SCRIPT, page.url)}"></script>'


def on_post_build(config: MkDocsConfig) -> None:
    """Warn of each remote file that a page, a style sheet or a picture of the site would load."""
    site = Path(config.site_dir)
    for path in sorted(site.rglob("*")):
        if path.suffix in {".html", ".css", ".svg"}:
            for resource in remote_resources(path.read_text(encoding="utf-8")):
                log.warning("%s loads %s from another host: put that file into docs/", path.relative_to(site), resource)


def remote_resources(text: str) -> list[str]:
    """Return what a browser would fetch from other hosts to show this HTML, CSS or SVG. It fetches no hyperlink."""
    resources = _LOADED_BY_TAG.findall(text) + _LOADED_BY_STYLE.findall(text)
    if DIAGRAM in text and MERMAID_SCRIPT not in text:
        resources.append("Mermaid")
    return resources
