"""A file that is made to exhaust a command gets one line, and no text of a file reaches the terminal as a code."""

from __future__ import annotations

import io
import json
import tarfile
import tracemalloc

import pytest

from ovnbridge.cli import main
from tests.support.scenarios.flows import flow, pod_end

POD = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}, "spec": {"containers": [{"name": "a"}]}}
CODES = "\x1b[2J\x00\x07\r\x7f\x9b\u202e"


def chain(first, link, count):
    lines = (f"- &a{number + 1} {link.replace('ALIAS', f'*a{number}')}" for number in range(count))
    return "\n".join([f"- &a0 {first}", *lines])


def packed(**files):
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w:gz", compresslevel=9) as writer:
        for name, content in files.items():
            member = tarfile.TarInfo(name)
            member.size = len(content)
            writer.addfile(member, io.BytesIO(content))
    return archive.getvalue()


HOSTILE = {
    "arrays.json": ("[" * 500_000, "levels of nesting"),
    "parsable.json": ('{"items":[' * 200 + "]}" * 200, "levels of nesting"),
    "in-a-pod.json": (json.dumps(POD)[:-1] + ', "a":' + "[" * 600 + "]" * 600 + "}", "levels of nesting"),
    "loop.yaml": ("{apiVersion: v1, kind: List, items: &i [{kind: List, items: *i}]}", "contains itself"),
    "merged-loop.yaml": ("&a {<<: *a}", "contains itself"),
    "lists.yaml": (chain("[{}]", f"[{'ALIAS, ' * 10}]", 9), "too many values"),
    "merges.yaml": (chain("{a: 1}", "{<<: [ALIAS, ALIAS]}", 60), "too many values"),
    "strings.yaml": (chain("x" * 100_000, f"[{'ALIAS, ' * 500}]", 1), "too many values"),
    "deep-aliases.yaml": (chain("[]", "[" * 100 + "ALIAS" + "]" * 100, 20), "levels of nesting"),
    "tag.yaml": ("a: !!int [1]", "expected a scalar"),
}


@pytest.fixture
def one_line(capsys):
    def run(*arguments):
        main(["flows", "--flows=/absent"])  # loads the commands
        capsys.readouterr()
        tracemalloc.start()
        try:
            status = main(list(arguments))
            _, peak = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
        assert (status, peak < 100 << 20) == (1, True)
        (line,) = capsys.readouterr().err.splitlines()
        return line

    return run


@pytest.mark.exhaustive
@pytest.mark.parametrize("name", HOSTILE)
def test_objects(tmp_path, one_line, name):
    text, words = HOSTILE[name]
    (tmp_path / name).write_text(text)
    line = one_line("policy", "check", "a", "b", "80", f"--from-dir={tmp_path / name}")
    assert name in line
    assert words in line


def test_a_database_a_manifest_and_a_kubeconfig(tmp_path, one_line):
    server = {"containers": [{"name": "a", "ports": [{"containerPort": 80}]}]}
    (tmp_path / "pod.json").write_text(json.dumps([POD, POD | {"metadata": {"name": "b"}, "spec": server}]))
    deep = tmp_path / "deep.json"
    deep.write_text("[" * 500_000)
    objects = f"--from-dir={tmp_path / 'pod.json'}"
    assert "levels of nesting" in one_line("plan", objects, f"--nb={deep}")
    assert "levels of nesting" in one_line("policy", "diff", str(deep), objects)
    assert "levels of nesting" in one_line("flows", f"--kubeconfig={deep}")


@pytest.mark.parametrize(
    ("make", "words"),
    [
        (lambda: packed(zeros=bytes(60 << 20)), "times its size"),
        (lambda: packed(a=b"a")[:30], "ended before"),
        (lambda: packed(**{"objects/a": b"", "controller-flags": b"'"}), "controller-flags cannot be read"),
        (lambda: packed(**{"objects/a": b"", "controller-flags": b"", "flows.json": b'{"a":' * 10**5}), "flows.json"),
    ],
    ids=["zeros", "cut off", "flags", "flows"],
)
def test_a_sysdump(tmp_path, one_line, make, words):
    (tmp_path / "dump.tar.gz").write_bytes(make())
    assert words in one_line("flows", f"--from-dir={tmp_path / 'dump.tar.gz'}")


def test_many_entries_that_are_no_objects_get_few_warnings(tmp_path, capsys):
    (tmp_path / "numbers.json").write_text(json.dumps([POD, *range(5000)]))
    main(["policy", "matrix", f"--from-dir={tmp_path}"])
    warnings = capsys.readouterr().err.splitlines()
    assert len(warnings) < 15
    assert any("4990 more entries" in warning for warning in warnings)


@pytest.mark.parametrize("form", ["text", "json"])
def test_control_codes_in_names_are_escaped(tmp_path, capsys, form):
    record = flow(pod_end(f"a{CODES}/b{CODES}", "10.0.0.1"), pod_end("a/c", "10.0.0.2"), node=CODES, explanation=CODES)
    (tmp_path / "flows.jsonl").write_bytes(record.to_json())
    (tmp_path / "bad\x1b[2J\x9b.jsonl").write_text(CODES)
    assert main(["flows", f"--flows={tmp_path}", f"--output={form}"]) == 0
    output = capsys.readouterr()
    assert (output.out + output.err).replace("\n", "").isprintable()
    assert form == "text" or json.loads(output.out)["node"] == CODES
