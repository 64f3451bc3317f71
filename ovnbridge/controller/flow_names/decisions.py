"""Names the policies behind the ACLs of a rule number, and explains the verdict."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import Final, TypeAlias

from ovnbridge.compile.bounds import listed
from ovnbridge.compile.policies.deciders import Owner, owner_of, rule_of
from ovnbridge.compile.policies.flow_records import group_of, number_of, only_records
from ovnbridge.compile.policies.sets import pod_sets
from ovnbridge.compile.policies.tiers import LAST, TRIAL_ALLOW
from ovnbridge.engine.desired import UnitKey
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.items import Member, Row
from ovnbridge.engine.reader import Reader
from ovnbridge.engine.world import World
from ovnbridge.model import stops
from ovnbridge.model.flows.flow import Endpoint, Policy
from ovnbridge.model.flows.sampling import direction_of, verdict_of
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import abridged
from ovnbridge.model.ovn import Key

_SKEW: Final = 2.0
Acl: TypeAlias = tuple[UnitKey, Row]
Decision: TypeAlias = tuple[tuple[Policy, ...], str]
"""The deciding policies, and the sentence that explains the verdict."""


class Decisions:
    """Explains records with the desired rows of an engine. It caches results, so make a new one after a change."""

    def __init__(self, world: World, engine: Engine) -> None:
        self._world, self._engine = world, engine
        self._paths: dict[tuple[Owner, object], str] = {}
        self._isolating: dict[tuple[int, str, str], list[tuple[Owner, Row]]] = {}

    def explain(self, number: int, acls: list[Acl], end: Endpoint, time: float) -> Decision:
        """Explain a record. `acls` have its rule number, and `end` is the end at whose port OVN evaluated them."""
        if reason := stops.BY_RULE.get(number):
            return (), f"Dropped on the pod's node: {reason.text()}."
        acls = self._at(acls, end)
        if not acls:
            return (), "The deciding rule was changed or deleted."
        if any(only_records(row) for _, row in acls):
            return (), "No policy applies."
        owned = [(owner, row) for unit, row in acls if (owner := owner_of(unit, row)) is not None]
        if not owned:
            if "flags.loopback" in str(acls[0][1].columns["match"]):
                return (), "A pod always reaches itself through a Service."
            return (), "A pod and its own node always reach each other."
        isolated = verdict_of(number) != "allowed" and owned[0][0].kind == "NetworkPolicy"
        candidates = [*self._also_isolating(number, end), *owned] if isolated else owned
        # Policies share ACLs, so a number can be older than some of its policies.
        owned = [(owner, row) for owner, row in candidates if self._created(owner) <= time + _SKEW] or owned
        policies = tuple(dict.fromkeys(policy for owner, row in owned for policy in self._policies(owner, row, end)))
        return policies, _sentence(number, policies, *owned[0])

    def _also_isolating(self, number: int, end: Endpoint) -> list[tuple[Owner, Row]]:
        """Return all NetworkPolicies that isolate a pod as the rule does. OVN samples the ACL of only one of them."""
        key = number, end.namespace, end.pod
        if key not in self._isolating:
            self._isolating[key] = [
                (owner, row)
                for unit, row in self._policy_acls(end)
                if _same_effect(number_of(row), number) and (owner := owner_of(unit, row)) is not None
            ]
        return self._isolating[key]

    def _policy_acls(self, end: Endpoint) -> Iterator[Acl]:
        """Yield the NetworkPolicy ACLs on an endpoint's port groups, ordered by unit key."""
        desired, groups = self._engine.desired, self._groups(end)
        units = {unit for group in groups for unit in desired.units_of_row("Port_Group", group)}
        for unit in sorted(units, key=lambda unit: unit.key):
            items = desired.snapshot_of(unit) if unit.unit == "network-policy" else ()
            acls = (item for item in items if isinstance(item, Row) and item.table == "ACL")
            yield from ((unit, row) for row in acls if row.key[0] in groups)

    def _groups(self, end: Endpoint) -> set[Key]:
        members = pod_sets(Reader(self._engine), f"{end.namespace}/{end.pod}")
        return {member.key for member in members if isinstance(member, Member)}

    def _at(self, acls: list[Acl], end: Endpoint) -> list[Acl]:
        """If different ACLs have the same number, return those of the pod's subnet and port groups."""
        if len({row.key for _, row in acls}) < 2:
            return acls
        places = {end.subnet, group_of(end.subnet), *self._groups(end)}
        ours = [(unit, row) for unit, row in acls if row.key[0] in places]
        return ours or [(unit, row) for unit, row in acls if unit.unit in ("security-group", "node-access")]

    def _created(self, owner: Owner) -> float:
        found = self._world.get(owner.kind, "/".join(filter(None, (owner.namespace, owner.name))))
        stamp = found.metadata.creation_timestamp if found is not None else ""
        return datetime.fromisoformat(stamp).timestamp() if stamp else 0.0

    def _policies(self, owner: Owner, row: Row, end: Endpoint) -> list[Policy]:
        if not owner.name:  # all SecurityGroups share the ACL
            pod = self._world.get("Pod", f"{end.namespace}/{end.pod}")
            annotations = pod.metadata.all_annotations() if isinstance(pod, Pod) else {}
            lists = (text for key, text in annotations.items() if key.endswith(".kubernetes.io/security_groups"))
            return [Policy(kind=owner.kind, name=name) for text in lists for name in listed(text)]
        if (owner, row.key) not in self._paths:
            self._paths[owner, row.key] = rule_of(Reader(self._engine), owner, row)
        return [Policy(kind=owner.kind, namespace=owner.namespace, name=owner.name, rule=self._paths[owner, row.key])]


def _sentence(number: int, policies: Sequence[Policy], owner: Owner, row: Row) -> str:
    verdict, names = verdict_of(number), abridged([_name(policy) for policy in policies], 5)
    who = f"{owner.kind} {names}" if names else f"a {owner.kind}"
    if verdict == "allowed":
        trial = (row.columns["tier"], row.columns["priority"]) == (LAST, TRIAL_ALLOW)
        return f"Allowed by {'the dry run of ' if trial else ''}{who}."
    if verdict == "would-drop":
        return f"Would be isolated by {who}, a dry run; no {direction_of(number)} rule allows it."
    if owner.kind == "NetworkPolicy" or not owner.name:
        return f"Isolated by {who}; no {direction_of(number)} rule allows it."
    return f"Dropped by {who}."


def _name(policy: Policy) -> str:
    return "/".join(filter(None, (policy.namespace, policy.name))) + (f" ({policy.rule})" if policy.rule else "")


def _same_effect(other: int | None, number: int) -> bool:
    if other is None:
        return False
    return verdict_of(other) == verdict_of(number) and direction_of(other) == direction_of(number)
