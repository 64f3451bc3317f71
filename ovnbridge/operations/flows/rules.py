"""Names the policies behind a rule number, and explains the verdict.

It runs the controller's units that yield ACLs, on the reader's own World. They give the same numbers as in OVN.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from typing import Final

import msgspec

from ovnbridge.compile.options import Options
from ovnbridge.compile.policies.deciders import acls_numbered
from ovnbridge.compile.policies.flow_records import UNIT, FlowOptions
from ovnbridge.controller.flow_names.decisions import Acl, Decision, Decisions
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.world import World
from ovnbridge.features import FEATURES
from ovnbridge.model.flows.flow import Endpoint
from ovnbridge.model.flows.sampling import ALL
from ovnbridge.model.ovn import NORTHBOUND

REMEMBER_SECONDS: Final = 60.0
"""How long the policies of a removed ACL are still named."""
_UNITS: Final = ("network-policy", "node-access", "security-group", "subnet", UNIT)
_STEPS: Final = 64


class Rules:
    """The rule numbers of a World that changes. Call `settle` before `decision`."""

    def __init__(self, world: World, options: Options) -> None:
        self._world = world
        units = [unit for unit in FEATURES.units if unit.name in _UNITS or unit.name.startswith("policy-")]
        self._engine = Engine(world, units)
        self._acls: dict[int, list[Acl]] = {}
        self._removed: OrderedDict[int, float] = OrderedDict()
        self._decisions = Decisions(world, self._engine)
        # A record proves that its ACL exists, so these flags need not be the controller's.
        features = (FlowOptions(flow_records=ALL), *options.features)
        world.put("Options", "", msgspec.structs.replace(options, enable_np=True, enable_anp=True, features=features))
        world.replace("Schema", {f"ACL.{column}": True for column in NORTHBOUND["ACL"].columns})

    async def settle(self, now: float) -> None:
        """Process the changes of the World. `now` is from a monotonic clock."""
        while self._engine.settle(_STEPS):
            await asyncio.sleep(0)
        self._decisions = Decisions(self._world, self._engine)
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
        return self._decisions.explain(number, self._acls.get(number, []), end, time)
