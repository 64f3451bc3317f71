"""Each remedy in the manual's tables is applied by a test (`tests/support/remedies.py`), if it changes the cluster."""

import ast
import re
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.support.remedies import Remedy

ROOT = Path(__file__).parents[2]
OUTSIDE_THE_CLUSTER = re.compile(
    "Enable the admission|Add a source route|Connect |Lower the sender|Choose the moment|Start the|Wait "
    "|Do so |Route through|Let the pod use|Find such|Send datagrams|Give requests|Take over|Migrate within|Check that"
    "|Configure them|Size nf_conntrack_max for them$|Use vtysh|Remove the option"
)
"""The beginnings of remedies that choose a moment, or that change a host, a client or another program."""


class Row(NamedTuple):
    remedy: str
    text: str

    def has(self, remedy):
        return remedy.words in self.remedy and remedy.when in self.text


def rows_of_the_manual():
    for page in ("limits", "unsupported", "userspace-datapath"):
        text = (ROOT / "docs/reference" / f"{page}.md").read_text().replace("`", "")
        text = re.sub(r"\[(.*?)\]\(.*?\)", r"\1", text)
        for table in re.findall(r"(?:^\|.*\n)+", text, re.M):
            heading, _, *lines = table.splitlines()
            column = heading.split("|").index(" what to do ")
            yield from (Row(line.split("|")[column].strip(), line) for line in lines)


def remedies_in(source):
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Call) and ast.unparse(node.func) == "Remedy":
            keywords = {keyword.arg: ast.literal_eval(keyword.value) for keyword in node.keywords}
            yield Remedy(*map(ast.literal_eval, node.args), **keywords)


@pytest.fixture(scope="module")
def applied():
    sources = (path.read_text() for path in (ROOT / "tests").rglob("test_*.py") if path != Path(__file__))
    return [remedy for source in sources if "Remedy(" in source for remedy in remedies_in(source)]


def test_each_remedy_is_applied(applied):
    untested = [row for row in rows_of_the_manual() if not any(map(row.has, applied))]
    assert [row.text for row in untested if not OUTSIDE_THE_CLUSTER.match(row.remedy)] == []


def test_each_applied_remedy_is_in_one_row(applied):
    rows = list(rows_of_the_manual())
    assert [remedy for remedy in applied if sum(row.has(remedy) for row in rows) != 1] == []


@pytest.mark.parametrize(("answers", "failure"), [([False, False], "has not reached"), ([True, True], "stays")])
def test_a_remedy_fails_unless_it_ends_a_limit(answers, failure):
    with pytest.raises(AssertionError, match=failure), Remedy("any").ends(answers.pop):
        pass
