"""Commands that carry another command are typed as people type them for kubectl."""

from __future__ import annotations

import argparse

import pytest
from ovnbridge_lab.command import _pod, add_commands

CASES = [
    ("kubectl -n prod get pods", {}, "-n prod get pods"),
    ("kubectl --name x get pods --name y", {"name": "x"}, "get pods --name y"),
    ("kubectl -- get pods", {}, "get pods"),
    ("kubectl", {}, ""),
    ("exec prod/web ls -l", {"pod": ("prod", "web")}, "ls -l"),
    ("exec -n prod web -- ls -n", {"pod": ("prod", "web")}, "ls -n"),
    ("exec web -n prod -- ls", {"pod": ("prod", "web")}, "ls"),
    ("exec -it -nprod web", {"pod": ("prod", "web")}, ""),
    ("exec --namespace=prod web ls -- -n x", {"pod": ("prod", "web")}, "ls -- -n x"),
    ("exec --name=x web", {"name": "x", "pod": ("default", "web")}, ""),
    ("node --name x node1 -- ip -n a route", {"name": "x", "node": "node1"}, "ip -n a route"),
    ("outside curl -s x", {}, "curl -s x"),
]


@pytest.mark.parametrize(("typed", "own", "command"), CASES, ids=[typed for typed, *_ in CASES])
def test_lab_arguments_are_separated_from_the_command(typed: str, own: dict[str, object], command: str) -> None:
    parser = argparse.ArgumentParser()
    add_commands(parser.add_subparsers())
    values = parser.parse_args(["lab", *typed.split()])
    found = {name: _pod(values) if name == "pod" else getattr(values, name) for name in own}
    assert (found, values.command_line) == (own, command.split())
