"""Parses the `kubectl` commands that a lab implements itself, because it has no container to run them in."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from ovnbridge_lab.errors import LabError

KO_COMMANDS: Final = ("status", "doctor", "trace", "policy", "flows", "explain", "plan")
"""The commands of `kubectl ko` that have the same name and arguments in `ovnbridge`."""


def exec_target(words: Sequence[str]) -> tuple[str, str, list[str]] | None:
    """Return namespace, pod and command of `kubectl exec`, or None for another command. Raises LabError."""
    before = list(words[: words.index("--")] if "--" in words else words)
    namespace, names = "default", []
    while before:
        word = before.pop(0)
        option, _, value = word.partition("=")
        if option in ("-n", "--namespace", "-c", "--container"):
            value = value or (before.pop(0) if before else "")
            namespace = value if option in ("-n", "--namespace") else namespace
        elif not word.startswith("-"):
            names.append(word)
    if names[:1] != ["exec"]:
        return None
    if len(names) != 2 or "--" not in words or "/" in names[1].removeprefix("pod/"):
        raise LabError("in a lab without containers, the form is: kubectl exec [-n NAMESPACE] POD -- COMMAND")
    return namespace, names[1].removeprefix("pod/"), list(words[words.index("--") + 1 :])


def ko_command(words: Sequence[str]) -> list[str] | None:
    """Return the arguments of `ovnbridge` for `kubectl ko …`, or None for another command. Raises LabError."""
    if list(words[:1]) != ["ko"]:
        return None
    if len(words) < 2 or words[1] not in KO_COMMANDS:
        raise LabError(f"a lab has `kubectl ko` {', '.join(KO_COMMANDS)}; use `lab node` for OVN's own commands")
    return list(words[1:])
