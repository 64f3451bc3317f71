"""Each way in which a program such as `nft`, `ip` or `tc` fails is an error for its caller."""

from __future__ import annotations

from pathlib import Path

import pytest

from ovnbridge.node.linux import commands


@pytest.mark.parametrize(
    ("command", "words"),
    [
        (("sh", "-c", "echo '[]'; echo 'no such device' >&2; exit 1"), "no such device"),
        (("sh", "-c", "echo '[]'; exit 1"), "sh"),
        (("sh", "-c", "echo '[]'; kill -KILL $$"), "sh"),
        (("sh", "-c", "echo '[{'"), "sh"),
        (("/nonexistent/nft",), "nft"),
    ],
    ids=["an error", "a silent error", "killed", "cut output", "not installed"],
)
def test_a_failed_listing_is_not_an_empty_one(command, words):
    with pytest.raises(commands.SetupError, match=words):
        commands.listing(*command)


async def test_a_program_that_does_not_end_is_killed():
    started = []
    with pytest.raises(commands.SetupError, match="no answer"):
        await commands.complete("sleep", "600", timeout=0, started=started.append)
    assert not Path(f"/proc/{started[0]}").exists()


async def test_the_status_of_a_killed_program_is_not_success():
    assert (await commands.complete("sh", "-c", "kill -KILL $$")).status == -9
