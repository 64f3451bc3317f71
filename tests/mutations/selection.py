"""Chooses the mutants of a run: those of changed lines, of named modules, or a sample of them."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Container, Iterable
from pathlib import Path

from tests.mutations.groups import GROUPS
from tests.mutations.mutants import Mutant, digest, mutants_of

_HUNK = re.compile(r"^@@ \S+ \+(\d+)(?:,(\d+))? @@", re.MULTILINE)
_ALL_LINES = range(1, 1_000_000)


def _git(*arguments: str) -> str:
    return subprocess.run(["git", *arguments], stdout=subprocess.PIPE, text=True, check=True).stdout


def changed_lines(package: str, commit: str) -> dict[str, Container[int]]:
    """Return the lines that differ from a commit, whether or not git knows them yet."""
    difference = _git("diff", "--unified=0", "--find-renames", "--no-prefix", "--no-ext-diff", commit, "--", package)
    changed: dict[str, Container[int]] = {}
    for part in re.split(r"(?m)^\+\+\+ ", difference)[1:]:
        path = part.partition("\n")[0].strip()
        hunks = [(int(start), int(count or 1)) for start, count in _HUNK.findall(part)]
        changed[path] = {line for start, count in hunks for line in range(start, start + count)}
    for path in _git("ls-files", "--others", "--exclude-standard", package).splitlines():
        changed[path] = _ALL_LINES
    return {path: lines for path, lines in changed.items() if path.endswith(".py")}


def named_modules(package: str, names: Iterable[str]) -> list[str]:
    """Return the files of groups, folders, modules and patterns. Raises LookupError."""
    files: list[Path] = []
    for name in names:
        for pattern in GROUPS.get(name, [name.removeprefix(f"{package}/")]):
            matches = sorted(Path(package).glob(pattern))
            if not matches:
                raise LookupError(f"{pattern} is neither in {package}/ nor one of the groups {', '.join(GROUPS)}")
            for match in matches:
                files += sorted(match.rglob("*.py")) if match.is_dir() else [match]
    return list(dict.fromkeys(str(file) for file in files if file.suffix == ".py"))


def chosen_mutants(package: str, names: list[str], commit: str) -> list[Mutant]:
    """With names and a commit, choose the changed lines of the named modules."""
    lines: dict[str, Container[int]] = dict.fromkeys(named_modules(package, names), _ALL_LINES)
    if commit:
        changed = changed_lines(package, commit)
        lines = {path: changed[path] for path in changed if path in lines or not names}
    mutants = (mutant for path in lines for mutant in mutants_of(path, Path(path).read_bytes()))
    return [mutant for mutant in mutants if any(line in lines[mutant.path] for line in mutant.lines)]


def sample(mutants: list[Mutant], percent: int) -> list[Mutant]:
    """The choice looks random, but it is the same in each run, and a larger sample includes it."""
    return [mutant for mutant in mutants if int(digest(mutant.key), 16) % 100 < percent]
