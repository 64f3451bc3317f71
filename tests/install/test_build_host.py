"""The build finds a mirror in each kind of apt sources, and names what a host lacks. Nothing is downloaded."""

from __future__ import annotations

import importlib
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
OWN = "https://mirror.example/debian"
VENDOR = {"sources.list.d/a-vendor.list": "deb https://vendor.example/debian bookworm main\n"}


def stanza(address, suites="bookworm bookworm-updates"):
    return f"Types: deb\nURIs: {address}\nSuites: {suites}\nComponents: main\n"


SOURCES = {
    "installer": ({"sources.list": f"#deb http://old.example/debian sid main\ndeb {OWN}/ bookworm main\n"}, OWN),
    "container": ({"sources.list.d/debian.sources": stanza(OWN)}, OWN),
    "another file name": ({"sources.list.d/company.sources": stanza(OWN)}, OWN),
    "cloud image": (
        {"sources.list.d/debian.sources": stanza("mirror+file://ETC/list"), "list": f"# near\n\n{OWN}\tpriority:1\n"},
        OWN,
    ),
    "disabled": ({"sources.list.d/debian.sources": stanza(OWN) + "Enabled: no\n"}, None),
    "Ubuntu": ({"sources.list.d/ubuntu.sources": stanza("http://mirror.example/ubuntu", "noble noble-updates")}, None),
}


@pytest.fixture(autouse=True)
def _image_modules(monkeypatch):
    monkeypatch.syspath_prepend(ROOT / "image")


@pytest.mark.skipif(shutil.which("apt-get") is None, reason="needs apt")
@pytest.mark.parametrize(("files", "expected"), SOURCES.values(), ids=SOURCES)
def test_the_mirror_is_the_hosts_or_debians_default(files, expected, tmp_path, monkeypatch):
    (tmp_path / "sources.list.d").mkdir()
    for name, text in {**files, **VENDOR, "apt.conf": 'Dir::Etc "ETC";\n'}.items():
        (tmp_path / name).write_text(text.replace("ETC", str(tmp_path)))
    monkeypatch.setenv("APT_CONFIG", str(tmp_path / "apt.conf"))
    monkeypatch.delenv("DEBIAN_MIRROR", raising=False)
    archive = importlib.import_module("debian_archive")
    assert archive.mirror("debian") == (expected or f"{archive.DEFAULT_MIRROR}/debian")


def test_go_must_be_able_to_switch_its_toolchain(tmp_path, monkeypatch):
    require_go = importlib.import_module("cni_plugins").require_go
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(SystemExit, match=r"has no Go\. Run `apt-get install golang-go`"):
        require_go()
    go = tmp_path / "go"
    go.write_text("#!/bin/sh\necho go version go1.19.8 linux/amd64\n")
    go.chmod(0o755)
    with pytest.raises(SystemExit, match=r"Go 1\.21 or newer, and this host has go1\.19.*bookworm-backports"):
        require_go()
    go.write_text("#!/bin/sh\necho go version go1.21.0 linux/amd64\n")
    require_go()


def check_host(*prefix, **settings):
    command = [*prefix, ROOT / "tools/check-host", "lab"]
    done = subprocess.run(command, env=os.environ | settings, capture_output=True, text=True)
    assert done.returncode == 1
    return done.stderr


def test_all_missing_prerequisites_are_named_at_once():
    report = check_host(PYTHON="absent-python", CC="absent-cc")
    assert "absent-python is not Python 3.11 or newer" in report
    assert "apt-get install gcc libc6-dev" in report
    assert ("The lab needs root" in report) == (os.geteuid() != 0)


def test_a_python_without_ensurepip_is_named(tmp_path):
    (tmp_path / "ensurepip.py").write_text("raise ImportError")
    assert "apt-get install python3-venv" in check_host(PYTHON=sys.executable, PYTHONPATH=str(tmp_path))


@pytest.mark.root
@pytest.mark.skipif(shutil.which("apt-get") is None, reason="needs apt")
def test_no_package_is_installed_while_usr_is_read_only():
    script = 'mount --bind -o ro /usr /usr && exec "$0" --only absent-package'
    command = ["unshare", "--mount", "sh", "-c", script, ROOT / "tools/system-packages"]
    done = subprocess.run(command, capture_output=True, text=True)
    assert (done.returncode, done.stdout) == (1, "")
    assert "Outside it, run: tools/system-packages --only absent-package" in done.stderr


@pytest.mark.root
def test_an_unprivileged_container_is_named():
    assert "--privileged" in check_host("setpriv", "--bounding-set=-sys_admin", "--inh-caps=-sys_admin")
