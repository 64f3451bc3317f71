"""Runs the commands of each page of the manual, each page in a new lab with the chart's defaults."""

from __future__ import annotations

import asyncio
import os
import re
import sys
from pathlib import Path

import pytest
import yaml
from cluster_harness import has_sampling, settle

from tests.support.labs import chart_lab
from tests.support.waiting import until

ROOT = Path(__file__).parents[2]
GUIDES = sorted(page for page in (ROOT / "docs").rglob("*.md") if "```console" in page.read_text())
SHELL = """
ovnbridge() { "$PYTHON" -m ovnbridge "$1" "$2" --name "$LAB" "${@:3}"; }
kubectl() { ovnbridge lab kubectl "$@"; }
"""
ONCE = {
    "curl: (28)": 28,
    "DROPPED": 2,
    "no ingress rule allows it": 2,
    "0 broken connections": 0,
}
"""Output which shows that something does not happen, with the exit status of its command. That is never repeated."""
each_guide = pytest.mark.parametrize("page", GUIDES, ids=lambda page: page.stem)


def blocks(page, language):
    return re.findall(rf"^```{language}\n(.*?)^```", page.read_text(), re.M | re.S)


def commands(page):
    """Yield each command with the lines that its output must contain."""
    for block in blocks(page, "console"):
        for entry in re.split(r"^\$ ", block, flags=re.M)[1:]:
            command, *expected = entry.splitlines()
            yield command, expected


def applied(page):
    return [ROOT / name for name in re.findall(r"^\$ .*kubectl apply -f (\S+)", page.read_text(), re.M)]


async def run(lab, command):
    environment = {**os.environ, "PYTHON": sys.executable, "LAB": lab.name}
    pipes = {"stdout": asyncio.subprocess.PIPE, "stderr": asyncio.subprocess.STDOUT}
    child = await asyncio.create_subprocess_exec("bash", "-ec", SHELL + command, cwd=ROOT, env=environment, **pipes)
    output, _ = await child.communicate()
    return child.returncode, output.decode()


def status_if_run_once(command, expected):
    """Return the exit status of a check that must pass at its first attempt, or None for any other command."""
    if " flows " in command:  # it only reads records of earlier drops, which arrive with a delay
        return None
    for text, status in ONCE.items():
        if any(text in line for line in expected):
            return status
    return None


async def check_once(lab, command, expected, expected_status=0):
    status, output = await run(lab, command)
    assert status == expected_status, f"{command}\nended with status {status}:\n{output}"
    assert all(line in output for line in expected), f"{command}\nprinted {output!r}, not {expected}"


async def check_eventually(lab, command, expected):
    results = []

    async def is_shown():
        status, output = await run(lab, command)
        results.append((status, output))
        return status == 0 and all(line in output for line in expected)

    try:
        await until(is_shown, timeout=60)
    except TimeoutError:
        pytest.fail(f"{command}\nended with {results[-1]}, not with status 0 and {expected}")


@pytest.mark.features
@each_guide
async def test_the_commands_print_what_the_guide_shows(page):
    assert any(expected for _, expected in commands(page))
    records_flows = page.stem == "flow-records"
    if records_flows and not has_sampling():
        pytest.skip("this OVN has no sampling: use tools/with-image-programs")
    flags = ["--flow-records=all"] if records_flows else []
    needs_bgp = any("ovn.kubernetes.io/bgp" in example.read_text() for example in applied(page))
    async with chart_lab(nodes=2, bgp=needs_bgp, controller_args=flags) as lab:
        for command, expected in commands(page):
            status = status_if_run_once(command, expected)
            if status is not None:
                await settle(lab)
                await check_once(lab, command, expected, status)
            elif expected:
                await check_eventually(lab, command, expected)
            else:
                await check_once(lab, command, expected)


@each_guide
def test_the_objects_in_a_guide_are_those_of_its_example(page):
    objects = [one for example in applied(page) for one in yaml.safe_load_all(example.read_text())]
    assert objects
    assert [one for block in blocks(page, "yaml") for one in yaml.safe_load_all(block) if one not in objects] == []


def test_every_example_has_a_guide():
    """`make demo` runs first-light. Tests of their own apply the examples that need two clusters or DPDK."""
    unused = set((ROOT / "examples").glob("*.yaml")) - {example for page in GUIDES for example in applied(page)}
    elsewhere = {"first-light", "first-light-policy", "interconnection", "vhost-user"}
    assert {example.stem for example in unused} == elsewhere
