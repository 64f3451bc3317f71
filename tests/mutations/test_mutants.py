"""Which faults the operators make, and which lines a run chooses."""

from __future__ import annotations

import ast
import subprocess
from pathlib import Path

import pytest

from tests.mutations import selection
from tests.mutations.groups import GROUPS
from tests.mutations.mutants import Mutant, mutants_of

ROOT = Path(__file__).parents[2]


def mutated(source: str) -> set[str]:
    mutants = mutants_of("module.py", source.encode())
    return {ast.unparse(ast.parse(mutant.applied_to(source.encode()))) for mutant in mutants}


@pytest.mark.parametrize(
    ("source", "faults"),
    [
        ("x = a if b < c else d", {"x = a if True else d", "x = a if False else d", "x = a if b <= c else d"}),
        ("x = a and (not b)", {"x = a", "x = not b"}),
        ("x = 7", {"x = 8"}),
        ("x = a - b", {"x = a"}),
        ("x = 'ä', 'b'", {"x = ('ä',)", "x = ('b',)"}),
        ("x = 'word'", {"x = 'wordX'"}),
        ("x = f'{a}:{b}'", {"x = f':{b}'", "x = f'{a}:'"}),
        ("x = f(a, b, key=c)", {"x = f(a, b)", "x = f(b, a, key=c)"}),
        ("x = a.strip()", {"x = a"}),
        ("x = {**a, **b}", {"x = {**a}", "x = {**b}", "x = {**b, **a}"}),
        ("a.close()", {"pass"}),
        ("def f(a: 'T'):\n    'Text.'\n    log.info('text', n=1)", set()),
    ],
)
def test_the_faults_of_each_operator(source: str, faults: set[str]) -> None:
    assert mutated(source) == faults


def test_a_key_lasts_until_its_own_function_changes() -> None:
    def last(source: str) -> Mutant:
        return list(mutants_of("module.py", source.encode()))[-1]

    key = last("def f(a):\n    return 1").key
    assert last("LIMIT = 1\ndef f(a):\n    return 1").key == key
    assert last("def f(b):\n    return 1").key != key


def test_a_commit_chooses_the_changed_lines_and_the_new_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("shop").mkdir()
    Path("shop/old.py").write_text("A = 1\nB = 2\nC = 3\n")
    for words in ("init -q", "add .", "-c user.name=a -c user.email=a@example.org commit -qm first"):
        subprocess.run(["git", *words.split()], check=True)
    Path("shop/old.py").write_text("A = 1\nB = 20\n")
    Path("shop/new.py").write_text("D = 4\n")

    def differences(*names: str) -> list[str]:
        return [mutant.difference for mutant in selection.chosen_mutants("shop", list(names), "HEAD")]

    assert differences() == ["[-20-]{+21+}", "[-4-]{+5+}"]
    assert differences("new.py") == ["[-4-]{+5+}"]


def test_each_pattern_of_a_group_has_a_module(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(ROOT)
    assert "ovnbridge/pki/signer.py" in selection.named_modules("ovnbridge", GROUPS)
    with pytest.raises(LookupError, match="nor one of the groups"):
        selection.named_modules("ovnbridge", ["absent.py"])


def test_a_sample_has_its_share_and_is_part_of_a_larger_one() -> None:
    mutants = list(mutants_of("module.py", "".join(f"A = {number}\n" for number in range(500)).encode()))
    none, some, more, everything = (set(selection.sample(mutants, percent)) for percent in (0, 20, 50, 100))
    assert set() == none < some < more < everything == set(mutants)
    assert 70 < len(some) < 130
