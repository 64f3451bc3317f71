"""The manual's site in headless Chromium, which reaches no other host (`make test-console`)."""

from __future__ import annotations

import functools
import threading
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from console_browser import chromium, opened
from playwright.async_api import expect

pytestmark = pytest.mark.slow
SITE = Path(__file__).parents[2] / "build/site"


@pytest.fixture
def address():
    handler = functools.partial(SimpleHTTPRequestHandler, directory=SITE)
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"http://127.0.0.1:{server.server_port}/"
        server.shutdown()


async def test_every_diagram_is_drawn_without_another_host(address, tmp_path):
    """The theme replaces each `pre` with a `div` once Mermaid has drawn it. `opened` fails for a remote request."""
    diagrams = {path: path.read_text().count('<pre class="mermaid">') for path in sorted(SITE.rglob("index.html"))}
    assert any(diagrams.values()), "the site is not built: run `make docs`"
    async with chromium(tmp_path) as browser, opened(browser, address) as page:
        for path, count in diagrams.items():
            if count:
                await page.goto(f"{address}{path.relative_to(SITE)}")
                await expect(page.locator("div.mermaid"), str(path)).to_have_count(count)
