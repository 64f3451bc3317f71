"""Finds the unit whose new rows take the place of a row that a takeover deletes.

No unit desires a deleted row, so it has no owner. Listed alone, the drop ACL of each of Kube-OVN's policies looks like
a policy that is lost. `plan` lists it with the rows that enforce that policy from now on.
"""

from __future__ import annotations

from ovnbridge.compile.options import external_id
from ovnbridge.controller import ControllerState
from ovnbridge.engine.desired import RowKey
from ovnbridge.engine.diff import Delete, Insert
from ovnbridge.model.ovn import Key
from ovnbridge.operations.dry_run import DryRun
from ovnbridge.operations.formatting import unit_text

_POLICY_UNITS = {
    "np": "network-policy",
    "anp": "policy-AdminNetworkPolicy",
    "banp": "policy-BaselineAdminNetworkPolicy",
    "cnp": "policy-ClusterNetworkPolicy",
}


def successors(state: ControllerState, run: DryRun) -> dict[RowKey, str]:
    """Return the succeeding unit of each deleted row that has one."""
    desired = state.engine.desired
    units = set(map(unit_text, desired.units()))
    inserting: dict[tuple[str, Key], str] = {}
    for row, change in run.changes:
        if isinstance(change, Insert) and change.parent is not None and (owner := desired.row_owner(*row)):
            inserting.setdefault((change.table, change.parent.key), unit_text(owner))

    def of_policy(table: str, key: Key) -> str:
        """Kube-OVN names the policy in a group's or a set's external_ids, as in `np=shop/web/ingress`."""
        actual = state.replica_of(table).find(table, key)
        for mark, unit in _POLICY_UNITS.items():
            parts = external_id(actual, mark).split("/") if actual else []
            policy = f"{unit} {'/'.join(parts[: 2 if mark == 'np' else 1])}"
            if policy in units:
                return policy
        return ""

    def of_parent(change: Delete) -> str:
        if change.parent is None:
            return ""
        table, uuid, _ = change.parent
        key = state.replica_of(table).key_of(table, uuid)
        if key is None:
            return ""
        owner = desired.row_owner(table, key)
        if owner is None:
            return of_policy(table, key)
        return inserting.get((change.table, key), unit_text(owner))

    deleted = [(row, change) for row, change in run.changes if isinstance(change, Delete)]
    return {
        row: successor
        for row, change in deleted
        if desired.row(*row) is None and (successor := of_policy(*row) or of_parent(change))
    }
