"""Runs the commands of each page of the manual, each page in a new lab with the chart's defaults."""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
from pathlib import Path
from typing import NamedTuple

import pytest
import yaml
from cluster_harness import has_sampling, settle
from manual_pages import PAGES, ROOT, applied, blocks, commands, missing_lines
from ovnbridge_lab import Lab

from tests.support.labs import chart_lab
from tests.support.waiting import until

TUTORIAL = ROOT / "docs/tutorial.md"
GUIDES = [page for page in PAGES if page != TUTORIAL]
FUNCTIONS = """
ovnbridge() {
    if [ "$2" = examples ]; then
        "$PYTHON" -m ovnbridge "$@"
    else
        "$PYTHON" -m ovnbridge "$1" "$2" --name "$LAB" "${@:3}"
    fi
}
kubectl() { ovnbridge lab kubectl "$@"; }
"""
ONCE = {
    "curl: (28)": 28,
    "DROPPED": 2,
    "denied: ": 2,
    "0 broken connections": 0,
}
"""Output which shows that something does not happen, with the exit status of its command. That is never repeated."""
FINDINGS_STATUS = 2
"""The exit status of `status` and `doctor` when they report an error."""
CONTROLLER_FLAGS = {
    "domain-names": ["--enable-anp", "--enable-dns-name-resolver"],
    "flow-records": ["--flow-records=all"],
}


class Shell(NamedTuple):
    """Runs a page's commands in a directory, against the lab of one name."""

    lab_name: str
    directory: Path

    async def run(self, text):
        child = await asyncio.create_subprocess_exec(
            *("bash", "-ec", FUNCTIONS + text),
            cwd=self.directory,
            env={**os.environ, "PYTHON": sys.executable, "LAB": self.lab_name},
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
        )
        output, _ = await child.communicate()
        return child.returncode, output.decode()

    async def difference(self, command, expected_status):
        """Run a command. Return how its result differs from the page, or None."""
        status, output = await self.run(command.text)
        missing = missing_lines(command.shown, output)
        if status == expected_status and not missing:
            return None
        return f"$ {command.text}\n{output}\nstatus {status}, expected {expected_status}; missing lines: {missing}"

    async def check_once(self, command, expected_status=0):
        if difference := await self.difference(command, expected_status):
            pytest.fail(difference)

    async def check_eventually(self, command, expected_status):
        differences = []

        async def is_shown():
            differences.append(await self.difference(command, expected_status))
            return differences[-1] is None

        try:
            await until(is_shown, timeout=60)
        except TimeoutError:
            pytest.fail(differences[-1] if differences else f"{command.text} did not end")


def status_if_run_once(command):
    """Return the exit status of a check that must pass at its first attempt, or None for any other command."""
    for text, status in ONCE.items():
        if any(text in line for line in command.shown):
            return status
    return None


async def check(shell, lab, command):
    status = status_if_run_once(command)
    if status is not None:
        await settle(lab)
        await shell.check_once(command, status)
    elif any(line.strip().startswith("error: ") for line in command.shown):
        await shell.check_eventually(command, FINDINGS_STATUS)
    elif command.shown:
        await shell.check_eventually(command, 0)
    else:
        await shell.check_once(command)


def skip_without_sampling():
    if not has_sampling():
        pytest.skip("this OVN has no sampling: use tools/with-image-programs")


@pytest.mark.features
@pytest.mark.parametrize("page", GUIDES, ids=lambda page: page.stem)
async def test_the_commands_print_what_the_guide_shows(page):
    assert any(command.shown for command in commands(page))
    if page.stem == "flow-records":
        skip_without_sampling()
    needs_bgp = any("ovn.kubernetes.io/bgp" in example.read_text() for example in applied(page))
    flags = CONTROLLER_FLAGS.get(page.stem, [])
    async with chart_lab(nodes=2, bgp=needs_bgp, controller_args=flags, supervisors=True) as lab:
        for command in commands(page):
            await check(Shell(lab.name, ROOT), lab, command)


@pytest.mark.slow
@pytest.mark.timeout(900)
async def test_the_tutorial_works_in_an_empty_directory(tmp_path):
    """The tutorial's own commands copy the examples, start the lab and remove it."""
    skip_without_sampling()
    shell = Shell(f"tutorial{os.getpid()}", tmp_path)
    copy_examples, start_lab, *steps, remove_lab = commands(TUTORIAL)
    await shell.check_once(copy_examples)
    async with contextlib.AsyncExitStack() as cleanup:
        cleanup.push_async_callback(shell.check_once, remove_lab)
        await shell.check_once(start_lab)
        lab = await Lab.attach(shell.lab_name)
        cleanup.push_async_callback(lab.close)
        for command in steps:
            await check(shell, lab, command)


@pytest.mark.parametrize(
    ("shown", "printed", "matches"),
    [
        ("web   10.16.0.2   5s", "web 10.16.0.17 12s", True),
        ("172.31.0.40", "172.31.0.41", True),
        ("… 9.33 Mbits/sec receiver", "3.01 sec 10.1 Mbits/sec receiver", True),
        ("… 9.33 Mbits/sec receiver", "3.01 sec 19.3 Mbits/sec receiver", False),
        ("172.31.0.21", "172.31.0.210", False),
        ("172.31.0.40", "172.30.0.101", False),
        ("10.80.0.2", "10.16.0.2", False),
        ("200", "Connection timed out after 2001 milliseconds", False),
        ("curl: (28) Connection timed out", "curl: (7) Connection refused", False),
    ],
)
def test_only_the_variable_parts_of_a_line_may_differ(shown, printed, matches):
    assert (missing_lines([shown], printed) == []) is matches


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.stem)
def test_the_objects_in_a_guide_are_those_of_its_example(page):
    in_examples = [document for example in applied(page) for document in yaml.safe_load_all(example.read_text())]
    on_page = [document for block in blocks(page, "yaml") for document in yaml.safe_load_all(block)]
    assert in_examples
    assert [document for document in on_page if document not in in_examples] == []


def test_every_example_has_a_guide():
    """`make demo` runs first-light. Tests of their own apply the examples that need two clusters or DPDK."""
    unused = set((ROOT / "examples").glob("*.yaml")) - {example for page in PAGES for example in applied(page)}
    elsewhere = {"first-light", "first-light-policy", "interconnection", "vhost-user"}
    assert {example.stem for example in unused} == elsewhere
