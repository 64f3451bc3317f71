"""Runs mutmut for each group in a copy of the checkout, and fails if the tests kill less than 90 % of the mutants.

`build/mutations/GROUP/survivors.diff` has the faults that no test found.
"""

from __future__ import annotations

import argparse
import ast
import difflib
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

from tests.mutations.groups import GROUPS

ROOT = Path(__file__).parents[2]
TARGET = 0.9
KILLED = (1, 3, 36, 24, -24, 152, 255)
"""mutmut's exit statuses for a failed test and for a timeout."""
TYPE_ERRORS = ("argument.removal", "argument.keyword", "assignment", "lambda")
"""These mutations leave an argument out or put None in place of a value, which mypy finds in most places."""
MISSPELLINGS = ("string.wrap", "string.lower", "string.upper")
"""These mostly change a message or break a rule's syntax. The remaining mutations change conditions and numbers."""


def prepare(group, directory):
    shutil.rmtree(directory, ignore_errors=True)
    listing = ["git", "ls-files", "--cached", "--others", "--exclude-standard"]
    files = subprocess.check_output(listing, cwd=ROOT, text=True).splitlines()
    for name in files:
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, directory / name, follow_symlinks=False)
    settings = {
        "source_paths": ["ovnbridge"],
        "only_mutate": [f"ovnbridge/{pattern}" for pattern in group.modules.split()],
        "also_copy": sorted({name.partition("/")[0] for name in files} - {"ovnbridge", "tests"}),
        "pytest_add_cli_args_test_selection": [f"tests/{path}" for path in group.tests.split()],
        "pytest_add_cli_args": [
            "-m",
            "not (slow or real_kubernetes or real_nodes)",
            "-p",
            "tests.mutations.order",
            "--tb=no",
        ],
        "disable_mutation_types": [*TYPE_ERRORS, *MISSPELLINGS],
        "use_git_change_detection": False,
    }
    with (directory / "pyproject.toml").open("a") as file:
        print(
            "[tool.mutmut]", *(f"{key} = {json.dumps(value)}" for key, value in settings.items()), sep="\n", file=file
        )


def differences(module, survivors):
    """Yield the changed lines of each survivor. mutmut writes a function's mutants beside its original."""
    functions = (
        node for node in ast.walk(ast.parse(module.read_text())) if "__mutmut_" in str(getattr(node, "name", ""))
    )
    bodies = {function.name: ast.unparse(function).splitlines()[1:] for function in functions}
    for survivor in survivors:
        name = survivor.rpartition(".")[2]
        yield survivor
        original = bodies[f"{name.rpartition('_')[0]}_orig"]
        yield from (line for line in difflib.ndiff(original, bodies[name]) if line[0] in "+-")


def measure(name):
    """Print the score of each module of a group, and return the numbers of killed and of all mutants."""
    directory = ROOT / "build" / "mutations" / name
    prepare(GROUPS[name], directory)
    command = [sys.executable, "-c", "from mutmut.__main__ import cli; cli()", "run"]
    command += ["--max-children", str(len(os.sched_getaffinity(0)))]
    with (directory / "log").open("w") as log:
        if subprocess.run(command, cwd=directory, stdout=log, stderr=log, check=False).returncode:
            sys.exit(f"mutmut failed: see {log.name}")
    killed = total = 0
    lines = []
    for results in sorted((directory / "mutants").rglob("*.py.meta")):
        if statuses := json.loads(results.read_text())["exit_code_by_key"]:
            module = results.with_suffix("")
            survivors = [mutant for mutant, status in statuses.items() if status not in KILLED]
            lines += differences(module, survivors)
            killed += len(statuses) - len(survivors)
            total += len(statuses)
            print(
                f"{len(statuses) - len(survivors):5} of {len(statuses):5}  {module.relative_to(directory / 'mutants')}"
            )
    (directory / "survivors.diff").write_text("".join(f"{line}\n" for line in lines))
    return killed, total


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("groups", nargs="*", help=f"by default all: {', '.join(GROUPS)}")
    names = parser.parse_args().groups or list(GROUPS)
    if unknown := set(names) - set(GROUPS):
        parser.error(f"no group {', '.join(unknown)}: choose among {', '.join(GROUPS)}")
    killed, total = map(sum, zip(*map(measure, names)))
    print(f"== the tests kill {killed} of {total} mutants, {killed / total:.1%}; the target is {TARGET:.0%}")
    return killed < TARGET * total


if __name__ == "__main__":
    sys.exit(main())
