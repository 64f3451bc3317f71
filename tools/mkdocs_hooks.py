"""Publishes the files outside `docs/` that the manual links to, so that a link works on GitHub and in the site."""

from __future__ import annotations

import posixpath
import re
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page

ROOT = Path(__file__).resolve().parent.parent
PUBLISHED = (
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "SECURITY.md",
    "bench/README.md",
    "charts/ovnbridge/examples/*.yaml",
    "cni-shim/README.md",
    "examples/*.yaml",
    "manifests/monitoring/*",
)
RELATIVE_LINK = re.compile(r"(?<=\]\()[\w./-]+(?=[)#])")


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Add the published files to the site, at their paths in the repository."""
    for pattern in PUBLISHED:
        for path in ROOT.glob(pattern):
            files.append(File(str(path.relative_to(ROOT)), str(ROOT), config.site_dir, config.use_directory_urls))
    return files


def on_page_markdown(markdown: str, page: Page, **_: object) -> str:
    """Rewrite links for the site, whose root holds both the contents of `docs/` and the published files."""
    in_site = posixpath.dirname(page.file.src_uri)
    in_repository = in_site if page.file.src_dir == str(ROOT) else posixpath.join("docs", in_site)

    def rewrite(link: re.Match[str]) -> str:
        target = posixpath.normpath(posixpath.join(in_repository, link[0]))
        return posixpath.relpath(target.removeprefix("docs/"), in_site or ".")

    return RELATIVE_LINK.sub(rewrite, markdown)
