"""Steps of the image's build that must not depend on the host. `tools/compare-builds` checks the whole image."""

from __future__ import annotations

import importlib
import os
import re
import sys
import time
import zipfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
WHEEL = {
    "tool.py": "",
    "tool-1.dist-info/METADATA": "Metadata-Version: 2.1\nName: tool\nVersion: 1\n",
    "tool-1.dist-info/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
    "tool-1.dist-info/entry_points.txt": "[console_scripts]\ntool = tool:main\n",
    "tool-1.dist-info/RECORD": "tool.py,,\n",
}


@pytest.fixture
def module(monkeypatch):
    monkeypatch.syspath_prepend(ROOT / "image")
    return importlib.import_module


@pytest.mark.parametrize("architecture", ["amd64", "arm64"])
@pytest.mark.parametrize("group", ["image", "image-dpdk"])
def test_the_committed_lock_has_each_listed_package(group, architecture):
    section = (ROOT / "image/debian.lock").read_text().partition(f"[{group} {architecture}]\n")[2].partition("\n\n")[0]
    listed = re.sub("#.*", "", (ROOT / "image/packages").read_text()).split()
    assert {line.split()[0] for line in section.splitlines()} >= {*listed, "ovn", "openvswitch"}, "run `make lock`"


def test_a_wheel_gives_one_layer_from_any_directory_at_any_time(module, tmp_path):
    digests = set()
    for modified, directory in enumerate((tmp_path / "one", tmp_path / "another")):
        directory.mkdir()
        with zipfile.ZipFile(directory / "tool-1-py3-none-any.whl", "w") as wheel:
            for name, text in WHEEL.items():
                wheel.writestr(name, text)
        site = directory / "site"
        module("python_packages").install(module("debian_archive").host_processor(), directory, site)
        os.utime(site / "tool.py", (modified, modified))
        digests.add(module("oci").write_layer(directory / "layer", site).digest)
        # A script starts with the path of the host's Python, and RECORD would have its hash.
        assert "bin/tool" not in (site / "tool-1.dist-info/RECORD").read_text()
    assert len(digests) == 1


def test_markers_are_those_of_the_image(module):
    lock = (
        "old==1 ; python_full_version < '3.13' \\\n    --hash=sha256:a\n"
        "arm==2 ; platform_machine == 'aarch64' \\\n    --hash=sha256:b \\\n    --hash=sha256:c\n"
    )
    lines = module("python_packages").requirements_of_image(lock, module("debian_archive").PROCESSORS["arm64"])
    assert [line.split() for line in lines] == [["arm==2", "--hash=sha256:b", "--hash=sha256:c"]]


def test_a_directory_is_made_once_and_has_nothing_of_a_failed_attempt(module, tmp_path):
    make_once = module("cache").make_once
    attempts = []

    def fail(directory):
        (directory / "half").touch()
        sys.exit("interrupted")

    def fill(directory):
        attempts.append(directory)
        time.sleep(0.1)  # the other builds arrive meanwhile
        (directory / "whole").touch()

    with pytest.raises(SystemExit):
        make_once(tmp_path / "result", fail)
    with ThreadPoolExecutor() as pool:
        seen = list(pool.map(lambda _: os.listdir(make_once(tmp_path / "result", fill)), range(3)))
    assert seen == [["whole"]] * 3
    assert len(attempts) == 1
