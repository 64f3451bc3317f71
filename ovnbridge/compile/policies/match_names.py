"""Warns on a Subnet or Vpc whose match names an address set or port group that OVN cannot resolve.

ovn-controller discards such a rule and reports that only in its log. The row is still written, because the rule takes
effect as soon as the set or group exists.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.engine.feature import Fact, Feature
from ovnbridge.engine.items import Fault, Item, warning
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.model import match
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.vpc import Vpc

REASON: Final = "MatchNotResolved"
_SETS: Final = "AddressSetName"
"""World table of the address sets in NB."""
_GROUPS: Final = "PortGroupHasPorts"
"""World table of the port groups in NB: whether each has a port."""


def _unresolved(reader: Reader, text: str, *, router: bool) -> Iterator[str]:
    names = match.names(text)
    for name in names.address_sets:
        group = match.group_of_set(name)
        if name not in match.OWN_SETS and not reader.get(_SETS, name) and reader.get(_GROUPS, group) is None:
            yield f"address set ${name} does not exist. Create it or correct the name"
    for name in names.port_groups:
        if router:
            yield f"a router cannot match port group @{name}. Match its addresses with ${name}_ip4 or ${name}_ip6"
            continue
        has_ports = reader.get(_GROUPS, name)
        if has_ports is None:
            yield f"port group @{name} does not exist. Create it or correct the name"
        elif not has_ports:
            yield f"port group @{name} has no port. Give each group an ACL of its own"


def _warning(reader: Reader, kind: str, name: str, field: str, matches: list[str]) -> Iterator[Item]:
    faults = []
    for number, text in enumerate(matches):
        path = f"{field}[{number}]"
        for problem in _unresolved(reader, text, router=kind == "Vpc"):
            faults.append(Fault(f"spec.{path}.match", f"OVN ignores {path}: {problem}", waits=True))
    if faults:
        yield warning(kind, name, REASON, *faults)


def _subnet(reader: Reader, name: str) -> Iterator[Item]:
    subnet = reader.get(Subnet, name)
    if subnet is not None:
        yield from _warning(reader, "Subnet", name, "acls", [acl.match for acl in subnet.spec.acls])


def _vpc(reader: Reader, name: str) -> Iterator[Item]:
    vpc = reader.get(Vpc, name)
    if vpc is not None:
        yield from _warning(reader, "Vpc", name, "policyRoutes", [route.match for route in vpc.spec.policy_routes])


FEATURE: Final = Feature(
    name="match-names",
    units=(Unit("acl-names", "Subnet", _subnet), Unit("policy-route-names", "Vpc", _vpc)),
    facts=(
        Fact("Address_Set", _SETS, lambda uuid, key, row: (str(key), True)),
        Fact("Port_Group", _GROUPS, lambda uuid, key, row: (str(key), bool(row.get("ports")))),
    ),
)
