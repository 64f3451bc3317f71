"""Compiles Python modules with the image's interpreter, which runs from its directory on the host.

The bytes of a .pyc file depend on what the interpreter has compiled before. So one process compiles all files in the
order of their names, and sees neither the host's environment nor the checkout's path.
"""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path
from typing import Final

PYTHON: Final = "3.13"
STANDARD_LIBRARY: Final = f"usr/lib/python{PYTHON}"
NOT_COMPILED: Final = r"/(idlelib|lib2to3|test|tests)/"
"""The modules that nothing in the image imports."""


def compile_python(interpreter: Path, root: Path, *folders: str) -> None:
    """Compile folders below `root`. `interpreter` is a root for the host's architecture."""
    (loader,) = interpreter.glob("usr/lib/*-linux-gnu/ld-linux-*")
    python: list[str | Path] = [loader, "--library-path", loader.parent, interpreter / f"usr/bin/python{PYTHON}"]
    options = ["-q", "-f", "-p", "/", "--invalidation-mode", "unchecked-hash", "-x", NOT_COMPILED]
    done = subprocess.run(
        [*python, "-B", "-P", "-S", "-m", "compileall", *options, *folders],
        cwd=root,
        env={"PYTHONHASHSEED": "0"},
        stdout=subprocess.DEVNULL,
    )
    if done.returncode not in (0, 1):  # 1: some test files of packages are not valid Python
        sys.exit(f"image/build.py: compileall failed with status {done.returncode}")
