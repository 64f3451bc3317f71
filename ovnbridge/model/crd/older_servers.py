"""Finds and marks the CEL rules that Kubernetes before 1.32 cannot take.

**The problem.** An API server rejects a whole CRD for one rule that it cannot compile. The address functions came with
1.31, which overestimates their cost, and `optionalOldSelf` came with 1.30.

**The mechanism.** In a manifest, such a rule is one line that ends with `MARK`. Without the marked lines, the manifest
suits every supported server. So the chart, the lab and `grep -v` all derive that form from the one file:

    x-kubernetes-validations:
      - {"message": "must be a CIDR", "rule": "isCIDR(self)"}  # needs Kubernetes 1.32
      - message: must be in lower case

**The invariant.** The webhook rejects, and the controller reports, what a marked rule rejects.
`tests/api/test_omitted_rules.py` fails for a marked rule without such an example.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from typing import Any, Final

ALL_RULES_SINCE: Final = (1, 32)
MARK: Final = "# needs Kubernetes 1.32"
RULES: Final = "x-kubernetes-validations"
_ADDRESS_FUNCTION: Final = re.compile(r"\b(isIP|isCIDR|ip|cidr)\(")


def is_newer(rule: Mapping[str, Any]) -> bool:
    """Return whether an entry of `x-kubernetes-validations` is left out for older servers."""
    return bool(rule.get("optionalOldSelf") or _ADDRESS_FUNCTION.search(rule["rule"]))


def for_version(manifest: str, version: str) -> str:
    """Return a manifest for the API server of a version such as `v1.29.4+k3s1`."""
    major, minor = map(int, re.findall(r"\d+", version)[:2])
    if (major, minor) >= ALL_RULES_SINCE:
        return manifest
    return "".join(line for line in manifest.splitlines(keepends=True) if MARK not in line)


class Marker:
    """Writes the marked lines. PyYAML cannot write a comment, so it gets a placeholder for each."""

    def __init__(self) -> None:
        self._lines: list[str] = []

    def with_placeholders(self, value: Any) -> Any:
        """Return a copy of a CRD, or of a part of it, for the dumper."""
        if isinstance(value, list):
            return [self.with_placeholders(item) for item in value]
        if not isinstance(value, dict):
            return value
        copy = {key: self.with_placeholders(item) for key, item in value.items()}
        if rules := copy.pop(RULES, None):
            key = self._placeholder(f"{RULES}:") if all(map(is_newer, rules)) else RULES
            copy[key] = [self._placeholder(json.dumps(one, sort_keys=True)) if is_newer(one) else one for one in rules]
        return copy

    def filled_in(self, dumped: str) -> str:
        """Replace the placeholders in the dumper's output."""
        return re.sub(rf"{RULES}-(\d+):?", lambda found: self._lines[int(found[1])], dumped)

    def _placeholder(self, text: str) -> str:
        self._lines.append(f"{text}  {MARK}")
        return f"{RULES}-{len(self._lines) - 1}"
