"""`make docs` notices each way in which a page can load a file from another host."""

from __future__ import annotations

import runpy
from pathlib import Path

import pytest

remote_resources = runpy.run_path(str(Path(__file__).parents[2] / "tools/mkdocs_offline.py"))["remote_resources"]
URL = "https://files.example/a"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (f'<script defer src="{URL}"></script>', [URL]),
        (f'<link rel="stylesheet" href="{URL}">', [URL]),
        (f"<img alt='a picture' src='{URL}'>", [URL]),
        ("<iframe src=//files.example/a>", ["//files.example/a"]),
        (f'<audio src="{URL}">', [URL]),
        (f'<image xlink:href="{URL}"/>', [URL]),
        (f"@font-face {{ src: url({URL}) }}", [URL]),
        (f'@import "{URL}";', [URL]),
        ('<pre class="mermaid"><code>flowchart LR</code></pre>', ["Mermaid"]),
        ('<pre class="mermaid"></pre><script src="../assets/mermaid/mermaid.min.js"></script>', []),
        (f'<a class="source" href="{URL}">a link</a>', []),
        (f'<link rel="canonical" href="{URL}">', []),
        ('<svg xmlns="http://www.w3.org/2000/svg"><image href="../images/node.svg"/></svg>', []),
        (f"<code>curl {URL}</code>", []),
    ],
)
def test_remote_resources(text, expected):
    assert remote_resources(text) == expected
