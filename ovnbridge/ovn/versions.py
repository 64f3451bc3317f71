"""Compares the version of a node's ovn-controller with northd's.

With `ovn-match-northd-version`, ovn-controller keeps its flows and processes no change while the versions differ. It
reports that only in its log, so ovnbridge compares them too and publishes the result.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable
from typing import Final

from ovnbridge.ovn.databases import SOUTHBOUND
from ovnbridge.ovn.tools import ToolError, run
from ovnbridge.pki import tls

MISMATCH: Final = "ovn-version-mismatch"
"""Key in external_ids of Open_vSwitch, present during a mismatch. The readiness probe and the agent read it."""


def northd_version(remotes: Iterable[str]) -> str:
    """The release of the northd that last wrote SB; empty when none has. Raises ToolError when no server answers."""
    query = [SOUTHBOUND.name, {"op": "select", "table": "SB_Global", "where": [], "columns": ["options"]}]
    failure = ToolError("the southbound database has no address")
    for remote in remotes:
        try:
            reply = run("ovsdb-client", "--timeout=5", *tls.options(), "query", remote, json.dumps(query))
        except ToolError as error:
            failure = error
            continue
        rows = json.loads(reply)[0].get("rows", ())
        internal: str = dict(rows[0]["options"][1]).get("northd_internal_version", "") if rows else ""
        return internal.rsplit("-", 2)[0]  # RELEASE-SCHEMA-ACTIONS
    raise failure


def release(version_output: str) -> str:
    """The release in what `ovn-controller --version` prints."""
    return version_output.splitlines()[0].split()[-1]


def newer(one: str, other: str) -> bool:
    """Whether a release (26.03.1) or schema version (7.3.0) follows another. A suffix such as +g1a2b is ignored."""
    numbers = [[int(part) for part in re.findall(r"\d+", text)[:3]] for text in (one, other)]
    return numbers[0] > numbers[1]


def mismatch(controller: str, northd: str) -> str:
    """The message for two releases; empty when they match, or when northd has not run yet."""
    return "" if northd in ("", controller) else f"ovn-controller is {controller} and ovn-northd is {northd}"
