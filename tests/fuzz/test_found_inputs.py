"""The parsers raise only what they declare: for each input that the fuzzer has found, and for very long ones."""

from __future__ import annotations

import ast
import re
from pathlib import Path

import pytest

from tests.fuzz.parsers import PARSERS, parse

FOUND = [line.split(" ", 1) for line in Path(__file__).with_name("found.txt").read_text().splitlines()]


@pytest.mark.parametrize("name", PARSERS)
def test_a_parser_raises_only_what_it_declares(name):
    valid = PARSERS[name][2]
    long_numbers = [valid[: one.start()] + b"1" * 4301 + valid[one.end() :] for one in re.finditer(rb"\d+", valid)]
    nested = [opening * 50_000 for opening in (b"(", b"[", b"!", b'{"a":')]
    for data in (valid, *long_numbers, *nested, *(ast.literal_eval(text) for parser, text in FOUND if parser == name)):
        parse(name, data)


def test_only_one_module_tests_for_digits():
    sources = (Path(__file__).parents[2] / "ovnbridge").rglob("*.py")
    assert [file.name for file in sources if re.search(r"\.is(digit|decimal|numeric)\b", file.read_text())] == [
        "numbers.py"
    ]
