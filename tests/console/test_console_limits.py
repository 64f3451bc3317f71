"""The console's table of sessions is bounded, and it follows a renewed certificate."""

from __future__ import annotations

import asyncio

from ovnbridge.console import role
from ovnbridge.console.access import Sessions
from tests.support.virtual_time import in_virtual_time


def test_only_the_newest_sessions_are_kept():
    sessions = Sessions()
    cookies = [sessions.open(f"token-{number}") for number in range(3000)]
    assert [sessions.token(cookie) for cookie in cookies] == [""] * 1976 + [f"token-{n}" for n in range(1976, 3000)]


@in_virtual_time
async def test_each_renewed_certificate_is_loaded_once_and_a_bad_one_is_tried_again(monkeypatch, tmp_path):
    on_disk = ["first", "second", "second", "half-written", "half-written", "third", "first"]
    attempts = []

    def load(_, pair):
        attempts.append(pair)
        if pair == "half-written":
            raise role.CertificateError("the key does not match")

    monkeypatch.setattr(role, "read_key_pair", lambda _: on_disk.pop(0))
    monkeypatch.setattr(role, "load_key_pair", load)
    task = asyncio.create_task(role._reload(None, tmp_path, "first"))
    await asyncio.sleep(7 * 30 + 1)
    task.cancel()
    assert attempts == ["second", "half-written", "half-written", "third", "first"]
