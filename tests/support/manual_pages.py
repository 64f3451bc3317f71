"""Reads the `console` blocks of the manual, and compares the output that they show with a command's output."""

from __future__ import annotations

import re
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).parents[2]
PAGES = sorted(page for page in (ROOT / "docs").rglob("*.md") if "```console" in page.read_text())
OMISSION = "…"
"""Matches any text in a line, or any lines."""

VARIABLE_PARTS = {
    r"(^|(?<=at ))\d{4}-\d\d-\d\d (?=\d\d:)": "",  # a flow from before midnight has its date
    r"\d{4}-\d\d-\d\d": "DATE",
    r"\d\d:\d\d:\d\d(\.\d+)?": "TIME",
    r"(?<=curl: \(28\) ).*": "TIMEOUT",
    r"-?\b[\d.]+ ?m?s\b": "DURATION",
    r"\b\w\w(:\w\w){5}\b": "MAC",
    r"[0-9a-f]{16,}": "HASH",
    r"-\w{8,10}-\w{5}\b": "-REPLICA",
    r"\bnode\d\b": "NODE",
    r"\b(10\.(16|43|80|81)|100\.64)\.0\.\d+": r"\1.0.HOST",  # the subnets in which pods and nodes get any address
    r"\b172\.31\.0\.4[01]\b": "EGRESS_REPLICA",
    r":[3-6]\d{4}\)": ":CLIENT_PORT)",
    r", \d+ packets(?=\.)": "",
    r" No answer: the client repeated its SYN\.$": "",
    r"\b(id|seq) \d+": r"\1 NUMBER",
    r" nhid \d+": "",
    r"-shard\d+-": "-SHARD-",
    r"\d+ of \d+ pings lost, \d+ duplicates": "PINGS",
    r"\d+ notes?\b": "NOTES",
    r"^\[ ?\d+\] [\d.-]+ sec [\d.]+ \w?Bytes": "TRANSFER",
    r"\b(\d|10)\.\d+ Mbits/sec": "BELOW_11_MBITS",  # a slow host may stay far below the limit of examples/qos.yaml
}
"""What differs between two runs. Both outputs get these replacements before they are compared."""
DEPENDS_ON_OVN = "note: ovn-workaround:"
"""The start of the lines that only some releases of OVN cause."""


class Command(NamedTuple):
    text: str
    shown: list[str]
    """The lines of output below the command."""


def blocks(page, language):
    return re.findall(rf"^```{language}\n(.*?)^```", page.read_text(), re.M | re.S)


def commands(page):
    for block in blocks(page, "console"):
        for entry in re.split(r"^\$ ", block, flags=re.M)[1:]:
            text, *shown = entry.splitlines()
            yield Command(text, shown)


def applied(page):
    """Return the files that a page's commands apply."""
    return [ROOT / name for name in re.findall(r"^\$ .*kubectl apply -f (\S+)", page.read_text(), re.M)]


def missing_lines(shown, output, variable_parts=VARIABLE_PARTS):
    """Return the shown lines that equal no line of the output, in any order and with any width of columns."""
    printed = [_normalised(line, variable_parts) for line in output.splitlines()]
    missing = []
    for line in shown:
        if line.strip() in ("", OMISSION) or line.startswith(DEPENDS_ON_OVN):
            continue
        pattern = ".*".join(re.escape(part) for part in _normalised(line, variable_parts).split(OMISSION))
        if not any(re.fullmatch(pattern, candidate) for candidate in printed):
            missing.append(line)
    return missing


def _normalised(line, variable_parts):
    line = " ".join(line.split())
    for pattern, replacement in variable_parts.items():
        line = re.sub(pattern, replacement, line)
    return line
