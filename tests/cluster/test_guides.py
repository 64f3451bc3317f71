"""Runs the commands of each page of the manual, in a lab with the chart's defaults."""

from __future__ import annotations

import contextlib
import itertools
import os

import pytest
import yaml
from cluster_harness import has_sampling, settle
from ovnbridge_lab import Lab, demo

from tests.support.labs import forked_python
from tests.support.manual_pages import PAGES, ROOT, applied, blocks, commands, missing_lines
from tests.support.manual_shell import Shell, check
from tests.support.shared_labs import SUPERVISED

TUTORIAL = ROOT / "docs/tutorial.md"
GUIDES = [page for page in PAGES if page != TUTORIAL]
CONTROLLER_FLAGS = {
    "domain-names": ["--enable-anp", "--enable-dns-name-resolver"],
    "flow-records": ["--flow-records=all"],
}


def skip_without_sampling():
    if not has_sampling():
        pytest.skip("this OVN has no sampling: use tools/with-image-programs")


async def follow(page, steps, shell, lab):
    """Before a page cleans up, the doctor has nothing to warn of, unless the page is about such a finding."""
    steps = list(steps)
    cleanup = list(itertools.takewhile(lambda step: step.text.startswith("kubectl delete"), reversed(steps)))
    for step in steps[: len(steps) - len(cleanup)]:
        await check(shell, step, lambda: settle(lab))
    if page.stem != "troubleshooting":
        await shell.check_eventually(steps[0]._replace(text="kubectl ko doctor", shown=["0 errors, 0 warnings…"]), 0)
    for step in reversed(cleanup):
        await check(shell, step, lambda: settle(lab))


@pytest.mark.features
@pytest.mark.parametrize("page", GUIDES, ids=lambda page: page.stem)
async def test_the_commands_print_what_the_guide_shows(page):
    assert any(command.shown for command in commands(page))
    if page.stem == "flow-records":
        skip_without_sampling()
    needs_bgp = any("ovn.kubernetes.io/bgp" in example.read_text() for example in applied(page))
    flags = CONTROLLER_FLAGS.get(page.stem, [])
    evpn = "leaf" if page.stem == "evpn" else ""
    has_machines = any("kubevirt install" in command.text for command in commands(page))
    installs_crds = has_machines or any(example.stem.endswith("-crd") for example in applied(page))
    async with SUPERVISED.borrow(alone=installs_crds, bgp=needs_bgp, evpn=evpn, controller_args=flags) as lab:
        await follow(page, commands(page), Shell(lab.name, ROOT, python=forked_python()), lab)


@pytest.mark.features
async def test_the_demo_passes(capsys):
    skip_without_sampling()
    async with SUPERVISED.borrow(bgp=False, evpn="", controller_args=CONTROLLER_FLAGS["flow-records"]) as lab:
        assert await demo.show(lab, 120), capsys.readouterr().out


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
        await follow(TUTORIAL, steps, shell, lab)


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
    """`make demo` runs the example demo. Tests of their own apply the examples that need two clusters or DPDK."""
    unused = set((ROOT / "examples").glob("*.yaml")) - {example for page in PAGES for example in applied(page)}
    elsewhere = {"demo", "first-light", "first-light-policy", "interconnection", "vhost-user"}
    assert {example.stem for example in unused} == elsewhere
