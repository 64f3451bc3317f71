"""Recognises takeover changes that only correct incidental differences from Kube-OVN, such as the order of a list.

No traffic and no program depends on these differences. `plan` lists them separately as "corrected once", and
`docs/reference/differences.md` describes them. They occur only in a database that ovnbridge has not written yet. The
texts below are also keys of `plan`'s JSON output, so they must not change.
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
_FINALIZER_PATCH: Final = ("finalizers", "resourceVersion")
ORDER: Final = "the order of a list"
CONDITIONS: Final = "the words of conditions"
MEMBERS: Final = "members of a node's group, which Kube-OVN's two rules put in and take out by turns"
PROXY: Final = "which port of a switch answers for a load balancer's address"
GATEWAY: Final = "an active gateway from the time before ECMP"
UNSUPPORTED: Final = "a condition that names an unsupported setting"
MARK: Final = "a mark that one kind of policy lacks"
PROTECTION: Final = "the finalizer of a Vlan or ProviderNetwork that is in use"


def taken_over(state: ControllerState) -> bool:
    """Return whether this is a takeover: no ovnbridge controller has written to NB yet."""
    row = state.replica.find("NB_Global", ())
    return row is not None and _EPOCH not in (row.columns.get("external_ids") or {})


def of_row(change: Change) -> str:
    """Return the kind of correction that a row change is, or "" if it is a real change."""
    if isinstance(change, Mutate) and change.table == "Port_Group" and change.column == "ports":
        return MEMBERS if str(change.key).startswith(node_group("")) else ""
    if not isinstance(change, Update):
        return ""
    if change.table == "Logical_Router_Policy" and set(change.columns) == {"external_ids"}:
        return MARK
    if change.table == "Logical_Switch_Port" and _is_proxy_change(change.columns):
        return PROXY
    if all(_is_reordered(change.before.get(column), value) for column, value in change.columns.items()):
        return ORDER
    return ""


def _is_proxy_change(columns: Mapping[str, Any]) -> bool:
    """Return whether a port only gains `arp_proxy`, or only loses its addresses to the port that gains it.

    `compile/workloads/vip.py` makes both changes.
    """
    if set(columns) == {"addresses"}:
        return not columns["addresses"]
    return set(columns) == {"options"} and set(columns["options"]) == {"router-port", "arp_proxy"}


def of_write(state: ControllerState, kind: str, key: str, write: Write) -> str:
    """Return the kinds of correction that a Kubernetes write is, or "" if it is a real change."""
    actual = state.world.get(kind, key)
    if write.verb != "patch" or actual is None:
        return ""
    before = msgspec.to_builtins(actual)
    kinds = set[str]()
    if kind == "Subnet" and actual.spec.enable_ecmp and actual.status.activate_gateway and "status" in write.body:
        before["status"]["activateGateway"] = ""
        kinds.add(GATEWAY)
    body = write.body
    if kind in ("Vlan", "ProviderNetwork") and "finalizers" in body.get("metadata", {}):
        metadata = {name: value for name, value in body["metadata"].items() if name not in _FINALIZER_PATCH}
        body = {**body, "metadata": metadata}
        kinds.add(PROTECTION)
    for correction in _correction_kinds(before, body):
        if correction is None:
            return ""
        kinds.add(correction)
    return ", ".join(sorted(kinds))


def _correction_kinds(before: Any, body: Mapping[str, Any], path: str = "") -> list[str | None]:
    """Return the kind of correction for each differing value of a merge patch; None marks a real change."""
    kinds: list[str | None] = []
    for name, value in body.items():
        old = before.get(name) if isinstance(before, Mapping) else None
        if value == old or (path == ".metadata" and name == "uid") or (not path and name in ("apiVersion", "kind")):
            continue
        if path == ".status" and name == "conditions" and _have_same_states(old, value):
            has_unsupported = any(condition.get("type") == CONDITION for condition in value)
            kinds.append(UNSUPPORTED if has_unsupported else CONDITIONS)
        elif isinstance(value, Mapping) and isinstance(old, Mapping):
            kinds += _correction_kinds(old, value, f"{path}.{name}")
        else:
            kinds.append(ORDER if _is_reordered(old, value) else None)
    return kinds


def _have_same_states(old: Any, new: Any) -> bool:
    return _states(old or ()) in (_states(new), _states_without_new_successes(new, old))


def _states(conditions: Any) -> Any:
    """Return the type and status of each condition, except `Error` and the condition for unsupported settings."""
    compared = (condition for condition in conditions if condition.get("type") not in ("Error", CONDITION))
    return sorted((condition.get("type"), condition.get("status")) for condition in compared)


def _states_without_new_successes(conditions: Any, old: Any) -> Any:
    """Return the states of the conditions, without those that are new and true. Kube-OVN omits some conditions."""
    known = {condition.get("type") for condition in old or ()}
    return [state for state in _states(conditions) if state[0] in known or state[1] != "True"]


def _is_reordered(before: Any, after: Any) -> bool:
    """Return whether two values differ only in the order of a list or of a comma-separated string."""
    if isinstance(before, Mapping) and isinstance(after, Mapping):
        if before.keys() != after.keys():
            return False
        return all(value == before[name] or _is_reordered(before[name], value) for name, value in after.items())
    if isinstance(before, str) and isinstance(after, str):
        return "," in after and sorted(before.split(",")) == sorted(after.split(","))
    listed = isinstance(before, list | tuple) and isinstance(after, list | tuple)
    return listed and sorted(map(str, before)) == sorted(map(str, after))
