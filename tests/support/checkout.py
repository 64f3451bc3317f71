"""Copies the part of the checkout that `make` needs to prepare a host."""

import shutil
from pathlib import Path

ROOT = Path(__file__).parents[2]


def copy_build_files(directory):
    directory.mkdir(parents=True, exist_ok=True)
    for name in ("Makefile", "pyproject.toml", "requirements-dev.lock", "setup.py"):
        shutil.copy(ROOT / name, directory)
    for name in ("cni-shim", "tools"):
        shutil.copytree(ROOT / name, directory / name, ignore=shutil.ignore_patterns("corpus", "__pycache__"))
    for included in ROOT.glob("*/*.mk"):
        (directory / included.parent.name).mkdir(exist_ok=True)
        shutil.copy(included, directory / included.parent.name)
    return directory
