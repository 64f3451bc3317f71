"""Runs the commands of each page of the manual, in a lab that is set up as the guides' first page describes."""

from __future__ import annotations

import asyncio
import os
import re
import sys
from pathlib import Path

import pytest
import pytest_asyncio
import yaml
from cluster_harness import has_sampling
from ovnbridge_lab import Lab

from tests.support.waiting import until

ROOT = Path(__file__).parents[2]
GUIDES = sorted(page for page in (ROOT / "docs").rglob("*.md") if "```console" in page.read_text())
SHELL = """
ovnbridge() { "$PYTHON" -m ovnbridge "$1" "$2" --name "$LAB" "${@:3}"; }
kubectl() { ovnbridge lab kubectl "$@"; }
"""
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


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab():
    async with Lab(nodes=2, bgp=True) as lab:
        yield lab


async def run(lab, command):
    environment = {**os.environ, "PYTHON": sys.executable, "LAB": lab.name}
    pipes = {"stdout": asyncio.subprocess.PIPE, "stderr": asyncio.subprocess.STDOUT}
    child = await asyncio.create_subprocess_exec("bash", "-ec", SHELL + command, cwd=ROOT, env=environment, **pipes)
    output, _ = await child.communicate()
    return child.returncode, output.decode()


@pytest.mark.slow
@pytest.mark.asyncio(loop_scope="module")
@each_guide
async def test_the_commands_print_what_the_guide_shows(lab, page):
    if page.stem != "flow-records":
        await follow(lab, page)
    elif has_sampling():
        async with Lab(nodes=2, controller_args=["--flow-records=all"]) as own:
            await follow(own, page)
    else:
        pytest.skip("this OVN has no sampling: use tools/with-image-programs")


async def follow(lab, page):
    assert any(expected for _, expected in commands(page))
    for command, expected in commands(page):
        if not expected:
            status, output = await run(lab, command)
            assert status == 0, f"{command}\n{output}"
            continue
        outputs = []

        async def shown(command=command, expected=expected, outputs=outputs):
            outputs.append((await run(lab, command))[1])
            return all(line in outputs[-1] for line in expected)

        try:
            await until(shown, timeout=60)
        except TimeoutError:
            pytest.fail(f"{command}\nprinted {outputs[-1:]}, not {expected}")


@each_guide
def test_the_objects_in_a_guide_are_those_of_its_example(page):
    objects = [one for example in applied(page) for one in yaml.safe_load_all(example.read_text())]
    assert objects
    assert [one for block in blocks(page, "yaml") for one in yaml.safe_load_all(block) if one not in objects] == []


def test_every_example_has_a_guide():
    """`make demo` runs first-light, and test_interconnection.py applies the example that needs two clusters."""
    unused = set((ROOT / "examples").glob("*.yaml")) - {example for page in GUIDES for example in applied(page)}
    assert {example.stem for example in unused} == {"first-light", "first-light-policy", "interconnection"}
