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
"""The key in Open_vSwitch external_ids that is set during a mismatch. The readiness probe and the agent read it."""


def northd_version(remotes: Iterable[str]) -> str:
    """Return the release of the northd that last wrote SB, or "". Raises ToolError if no server replies."""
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
    """Extract the release from the output of `ovn-controller --version`."""
    return version_output.splitlines()[0].split()[-1]


def newer(one: str, other: str) -> bool:
    """Return whether a release (26.03.1) or schema version (7.3.0) is newer. A suffix such as +g1a2b is ignored."""
    numbers = [[int(part) for part in re.findall(r"\d+", text)[:3]] for text in (one, other)]
    return numbers[0] > numbers[1]


def mismatch(controller: str, northd: str) -> str:
    """Describe a mismatch of two releases. Return "" if they match or northd has not run yet."""
    return "" if northd in ("", controller) else f"ovn-controller is {controller} and ovn-northd is {northd}"
