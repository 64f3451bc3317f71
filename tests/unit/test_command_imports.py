"""The command imports only what the user has asked for."""

from __future__ import annotations

import argparse
import subprocess
import sys
from importlib.metadata import entry_points

import pytest

from ovnbridge.summaries import BY_ENTRY_POINT


def imported_by(*arguments):
    command = [sys.executable, "-X", "importtime", "-m", "ovnbridge", *arguments]
    lines = subprocess.run(command, capture_output=True, text=True, check=True).stderr.splitlines()
    return {line.rpartition("|")[2].strip() for line in lines}


@pytest.mark.parametrize("arguments", ["--help", "--version", "ovn --help"])
def test_no_library_of_the_roles_is_imported(arguments):
    modules = imported_by(*arguments.split())
    assert "ovnbridge.cli" in modules
    assert not modules & {"asyncio", "aiohttp", "structlog", "ovnbridge.features"}


@pytest.mark.parametrize("name", BY_ENTRY_POINT)
def test_the_help_lists_the_commands_that_an_entry_point_adds(name):
    commands = argparse.ArgumentParser().add_subparsers()
    entry_points(group="ovnbridge.commands")[name].load()(commands)
    assert list(commands.choices) == list(BY_ENTRY_POINT[name])
