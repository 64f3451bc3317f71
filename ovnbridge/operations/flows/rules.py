"""Names the policies behind a rule number, and explains the verdict.

It runs the controller's units that yield ACLs, on the reader's own World. They give the same numbers as in OVN.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from collections.abc import Sequence
from datetime import datetime
from typing import Final, TypeAlias

import msgspec

from ovnbridge.compile.bounds import listed
from ovnbridge.compile.options import Options
from ovnbridge.compile.policies.deciders import Owner, acls_numbered, owner_of, rule_of
from ovnbridge.compile.policies.flow_records import UNIT, FlowOptions, group_of, only_records
from ovnbridge.compile.policies.sets import pod_sets
from ovnbridge.compile.policies.tiers import LAST, TRIAL_ALLOW
from ovnbridge.engine.desired import UnitKey
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.items import Member, Row
from ovnbridge.engine.reader import Reader
from ovnbridge.engine.world import World
from ovnbridge.features import FEATURES
from ovnbridge.model.flows.sampling import ALL, direction_of, verdict_of
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import abridged
from ovnbridge.model.ovn import NORTHBOUND
from ovnbridge.operations.flows.flow import Endpoint, Policy

REMEMBER_SECONDS: Final = 60.0
"""How long the policies of a removed ACL are still named."""
_UNITS: Final = ("network-policy", "node-access", "security-group", "subnet", UNIT)
_STEPS: Final = 64
_SKEW: Final = 2.0
_Acl: TypeAlias = tuple[UnitKey, Row]
Decision: TypeAlias = tuple[tuple[Policy, ...], str]
"""The deciding policies, and the sentence that explains the verdict."""


class Rules:
    """The rule numbers of a World that changes. Call `settle` before `decision`."""

    def __init__(self, world: World, options: Options) -> None:
        self._world = world
        units = [unit for unit in FEATURES.units if unit.name in _UNITS or unit.name.startswith("policy-")]
        self._engine = Engine(world, units)
        self._acls: dict[int, list[_Acl]] = {}
        self._removed: OrderedDict[int, float] = OrderedDict()
        self._paths: dict[tuple[Owner, object], str] = {}
        # A record proves that its ACL exists, so these flags need not be the controller's.
        features = (FlowOptions(flow_records=ALL), *options.features)
        world.put("Options", "", msgspec.structs.replace(options, enable_np=True, enable_anp=True, features=features))
        world.replace("Schema", {f"ACL.{column}": True for column in NORTHBOUND["ACL"].columns})

    async def settle(self, now: float) -> None:
        """Process the changes of the World. `now` is from a monotonic clock."""
        while self._engine.settle(_STEPS):
            await asyncio.sleep(0)
        self._paths.clear()
        desired = self._engine.desired
        for number in (int(str(key)) for table, key in desired.take_touched().rows if table == "Sample"):
            self._removed.pop(number, None)
            if acls := list(acls_numbered(desired, number)):
                self._acls[number] = acls
            else:
                self._removed[number] = now
        while self._removed and now - next(iter(self._removed.values())) > REMEMBER_SECONDS:
            self._acls.pop(self._removed.popitem(last=False)[0], None)

    def decision(self, number: int, end: Endpoint, time: float) -> Decision:
        """Explain a record. `end` is the end at whose port OVN evaluated the ACL."""
        if current := list(acls_numbered(self._engine.desired, number)):
            self._acls[number] = current
        acls = self._at(self._acls.get(number, []), end)
        if not acls:
            return (), "The deciding rule was changed or deleted."
        if any(only_records(row) for _, row in acls):
            return (), "No policy applies."
        owned = [(owner, row) for unit, row in acls if (owner := owner_of(unit, row)) is not None]
        if not owned:
            if "flags.loopback" in str(acls[0][1].columns["match"]):
                return (), "A pod always reaches itself through a Service."
            return (), "A pod and its own node always reach each other."
        # Policies share ACLs, so a number can be older than some of its policies.
        owned = [(owner, row) for owner, row in owned if self._created(owner) <= time + _SKEW] or owned
        policies = tuple(dict.fromkeys(policy for owner, row in owned for policy in self._policies(owner, row, end)))
        return policies, _sentence(number, policies, *owned[0])

    def _at(self, acls: list[_Acl], end: Endpoint) -> list[_Acl]:
        """If different ACLs have the same number, return those of the pod's subnet and port groups."""
        if len({row.key for _, row in acls}) < 2:
            return acls
        members = pod_sets(Reader(self._engine), f"{end.namespace}/{end.pod}")
        places = {end.subnet, group_of(end.subnet), *(one.key for one in members if isinstance(one, Member))}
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
