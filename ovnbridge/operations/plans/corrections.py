"""Recognizes the takeover changes that only correct Kube-OVN's accidents, such as the order of a list.

No traffic and no program depends on them; `plan` lists them apart as "corrected once". `docs/differences.md` has them
too. They exist only in a database that no controller of ours has written yet.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from ovnbridge.controller import ControllerState
from ovnbridge.engine.diff import Change, Mutate, Update
from ovnbridge.kube.plan import Write
from ovnbridge.model.names import node_group
from ovnbridge.model.unsupported import CONDITION

_EPOCH: Final = "ovnbridge-epoch"
ORDER: Final = "the order of a list"
CONDITIONS: Final = "the words of conditions"
MEMBERS: Final = "members of a node's group, which Kube-OVN's two rules put in and take out by turns"
PROXY: Final = "which port of a switch answers for a load balancer's address"
GATEWAY: Final = "an active gateway from the time before ECMP"
UNSUPPORTED: Final = "a condition that names an unsupported setting"
MARK: Final = "a mark that one kind of policy lacks"


def taken_over(state: ControllerState) -> bool:
    """Whether NB is as Kube-OVN left it."""
    row = state.replica.find("NB_Global", ())
    return row is not None and _EPOCH not in (row.columns.get("external_ids") or {})


def of_row(change: Change) -> str:
    """What a change of a row corrects, "" when it is more than that."""
    if isinstance(change, Mutate) and change.table == "Port_Group" and change.column == "ports":
        return MEMBERS if str(change.key).startswith(node_group("")) else ""
    if not isinstance(change, Update):
        return ""
    if change.table == "Logical_Router_Policy" and set(change.columns) == {"external_ids"}:
        return MARK
    if change.table == "Logical_Switch_Port" and _proxied(change.columns):
        return PROXY
    return ORDER if all(_reordered(change.before.get(n), value) for n, value in change.columns.items()) else ""


def _proxied(columns: Mapping[str, Any]) -> bool:
    """Whether a port only gets `arp_proxy`, or loses its addresses to the one that does
    (`compile/workloads/vip.py`)."""
    if set(columns) == {"addresses"}:
        return not columns["addresses"]
    return set(columns) == {"options"} and set(columns["options"]) == {"router-port", "arp_proxy"}


def of_write(state: ControllerState, kind: str, key: str, write: Write) -> str:
    """The same of a write to a Kubernetes object."""
    actual = state.world.get(kind, key)
    if write.verb != "patch" or actual is None:
        return ""
    before, found = msgspec.to_builtins(actual), set[str]()
    if kind == "Subnet" and actual.spec.enable_ecmp and actual.status.activate_gateway and "status" in write.body:
        before["status"]["activateGateway"] = ""
        found.add(GATEWAY)
    found.update(_corrected(before, write.body))
    return ", ".join(sorted(found)) if found and "" not in found else ""


def _corrected(before: Any, body: Mapping[str, Any], path: str = "") -> list[str]:
    """What each differing value of a merge patch corrects; "" for those that say something new."""
    found: list[str] = []
    for name, value in body.items():
        old = before.get(name) if isinstance(before, Mapping) else None
        if value == old or (path == ".metadata" and name == "uid") or (not path and name in ("apiVersion", "kind")):
            continue
        if path == ".status" and name == "conditions" and _states(old or ()) == _states(value):
            found.append(UNSUPPORTED if any(c.get("type") == CONDITION for c in value) else CONDITIONS)
        elif isinstance(value, Mapping) and isinstance(old, Mapping):
            found += _corrected(old, value, f"{path}.{name}")
        else:
            found.append(ORDER if _reordered(old, value) else "")
    return found


def _states(conditions: Any) -> Any:
    """What conditions say without their words; that a working object once had an error is no state."""
    return sorted((c.get("type"), c.get("status")) for c in conditions if c.get("type") not in ("Error", CONDITION))


def _reordered(before: Any, after: Any) -> bool:
    """Whether two values are the same but for the order of a list, or of a text with commas."""
    if isinstance(before, Mapping) and isinstance(after, Mapping):
        return before.keys() == after.keys() and all(
            v == before[n] or _reordered(before[n], v) for n, v in after.items()
        )
    if isinstance(before, str) and isinstance(after, str):
        return "," in after and sorted(before.split(",")) == sorted(after.split(","))
    listed = isinstance(before, list | tuple) and isinstance(after, list | tuple)
    return listed and sorted(map(str, before)) == sorted(map(str, after))
