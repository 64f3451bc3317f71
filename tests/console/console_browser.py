"""Starts consoles and a headless Chromium, and fails a test for anything that a page logs or loads from elsewhere."""

from __future__ import annotations

import asyncio
import contextlib
import os
import shlex
import shutil
import signal
import sys
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from urllib.parse import urlsplit

from playwright.async_api import Browser, Page, async_playwright, expect

expect.set_options(timeout=30_000)


@contextlib.asynccontextmanager
async def console(*arguments: str) -> AsyncIterator[str]:
    """Run `ovnbridge ARGUMENTS` during the block, and provide the address that it prints."""
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-m", "ovnbridge", *arguments, stdout=asyncio.subprocess.PIPE, start_new_session=True
    )
    try:
        address = (await asyncio.wait_for(process.stdout.readline(), 200)).decode().strip()
        assert address.startswith("http://127.0.0.1:"), address
        yield address
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGINT)  # as Ctrl-C does
        await process.wait()


@contextlib.asynccontextmanager
async def chromium(directory: Path, prefix: Sequence[str] = ()) -> AsyncIterator[Browser]:
    """Start Debian's Chromium. `prefix` is a command that runs it in a network namespace."""
    assert shutil.which("chromium"), "chromium is not installed: run `make test-console`"
    program = directory / "chromium"
    program.write_text(f'#!/bin/sh\nexec {shlex.join([*prefix, "chromium"])} "$@"\n')
    program.chmod(0o755)
    async with async_playwright() as playwright:
        no_other_host = "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"
        browser = await playwright.chromium.launch(executable_path=program, args=[no_other_host])
        try:
            yield browser
        finally:
            await browser.close()


@contextlib.asynccontextmanager
async def opened(browser: Browser, address: str, **options) -> AsyncIterator[Page]:
    """Open a page with cookies of its own."""
    context = await browser.new_context(ignore_https_errors=True, viewport={"width": 1440, "height": 860}, **options)
    page, problems = await context.new_page(), []
    page.on("pageerror", lambda error: problems.append(str(error)))
    page.on("dialog", lambda dialog: problems.append(f"dialog: {dialog.message}"))
    # Chromium logs violations of the content security policy as errors, and also each rejected request.
    page.on(
        "console",
        lambda output: output.type == "error" and "status of 4" not in output.text and problems.append(output.text),
    )
    page.on("request", lambda sent: urlsplit(sent.url).netloc != urlsplit(address).netloc and problems.append(sent.url))
    await page.goto(address)
    try:
        yield page
    finally:
        await context.close()
    assert problems == []
