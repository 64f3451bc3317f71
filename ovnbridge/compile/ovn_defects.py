"""Works around defects of particular OVN releases with additional NB rows.

Each workaround applies only while ovn-northd has an affected release. ovn-northd publishes its release in NB_Global, so
the controller removes a workaround's rows as soon as an upgraded ovn-northd runs. `doctor` lists the active ones.

The workarounds for EVPN apply with every release, so they are not here. docs/guide/evpn.md lists them.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from typing import Any, Final, NamedTuple, TypeAlias

from ovnbridge.compile import rows
from ovnbridge.compile.options import external_id, options, ours
from ovnbridge.compile.ownership import marked_with
from ovnbridge.compile.subnets.spec import described
from ovnbridge.engine.desired import RowKey
from ovnbridge.engine.diff import Actual, ActualRow, Change, Delete, Insert, Mutate, Update
from ovnbridge.engine.feature import Fact, Feature
from ovnbridge.engine.items import Item, Member, Row
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.stored import StoredRow, with_id
from ovnbridge.model import address
from ovnbridge.model.names import router_port_name
from ovnbridge.model.numbers import is_whole
from ovnbridge.model.ovn import RECOMPUTE_OPTION, Columns, Key, Ref

Release: TypeAlias = tuple[int, ...]


class Defect(NamedTuple):
    """A defect that the releases from `first` on have, and those from `fixed` on do not."""

    name: str
    first: Release
    fixed: Release
    effect: str
    workaround: str


UNDERLAY_ARP: Final = Defect(
    name="underlay-arp",
    first=(26, 3, 0),
    fixed=(26, 3, 2),  # OVN commit 092d45d6f
    effect="drops ARP requests from the physical network on the nodes that have no gateway port of the switch",
    workaround="attaches a placeholder router to each such switch",
)
BLOCKED_CONNECTIONS: Final = Defect(
    name="blocked-connections",
    first=(23, 6, 0),  # the first release with ACL tiers
    fixed=(26, 3, 3),  # OVN commit 9be8b2cfb
    effect="allows an open connection again before it reaches the tier of the ACL that denies it",
    workaround="adds a pass ACL to each lower tier",
)
INCREMENTAL_DELETION: Final = Defect(
    name="incremental-deletion",
    first=(26, 3, 0),
    fixed=(26, 3, 2),  # OVN commit f49251b71
    effect="aborts when it processes the deletion of a switch or router together with the creation of another",
    workaround="makes ovn-northd recompute after each such deletion, and when it creates a deleted one again",
)
RECREATED_PORT_GROUP: Final = Defect(
    name="recreated-port-group",
    first=(26, 3, 0),
    fixed=(26, 3, 3),  # OVN commit ae9cf8181
    effect="loses a port group when it processes its deletion together with the creation of one with the same name",
    workaround="empties a port group, and deletes it only after ovn-northd has processed that",
)
DEFECTS: Final = (UNDERLAY_ARP, BLOCKED_CONNECTIONS, INCREMENTAL_DELETION, RECREATED_PORT_GROUP)

MARK: Final = "ovn-workaround"
"""External ID of a workaround's rows. Its value is the name of the defect."""
_NORTHD_RELEASE: Final = "NorthdRelease"
"""World table: the release of the ovn-northd that last wrote NB_Global, under the key ""."""


def northd_release(nb_global: Mapping[str, Any]) -> Release | None:
    """Return the release in a row of NB_Global, or None if ovn-northd has not run yet."""
    internal_version = (nb_global.get("options") or {}).get("northd_internal_version", "")
    numbers = re.match(r"(\d+)\.(\d+)\.(\d+)", internal_version)
    return tuple(map(int, numbers.groups())) if numbers else None


def release_text(release: Release) -> str:
    """Format a release as OVN does: 26.03.1."""
    return "{}.{:02}.{}".format(*release)


def affects(defect: Defect, release: Release | None) -> bool:
    """Return whether a release has a defect."""
    return release is not None and defect.first <= release < defect.fixed


def _is_active(reader: Reader, defect: Defect) -> bool:
    return affects(defect, reader.get(_NORTHD_RELEASE, ""))


def lacks_evpn(reader: Reader) -> bool:
    """Return whether ovn-northd is known to be older than the first release whose EVPN the controller can use."""
    release: Release | None = reader.get(_NORTHD_RELEASE, "")
    return release is not None and release < (26, 3, 0)


# -- ARP requests from the physical network

_GATEWAY_PORT: Final = "GatewayPortSwitch"
"""World table: the switch of each existing router port that has gateway chassis. Key: port name."""
_PLACEHOLDER_PREFIX: Final = "arp_workaround."
"""No Kubernetes object has an underscore in its name."""
_PLACEHOLDER_NETWORK: Final = "192.0.0.8/32"
"""The dummy address of RFC 7600, which no host has."""


def is_placeholder(router: str) -> bool:
    """Return whether a router exists only for this workaround. It forwards nothing."""
    return router.startswith(_PLACEHOLDER_PREFIX)


def _placeholder_router(reader: Reader, gateway_port: str) -> Iterator[Item]:
    """Yield a router with a distributed load balancer, on the switch of a gateway port if that has a localnet port.

    Every node must answer ARP for such a load balancer, so ovn-northd lets the requests pass on all of them.
    """
    switch: str | None = reader.get(_GATEWAY_PORT, gateway_port)
    if switch is None or not reader.query(_has_localnet_port, switch):
        return
    name = f"{_PLACEHOLDER_PREFIX}{switch}"
    port = router_port_name(name, "port")
    ids = {MARK: UNDERLAY_ARP.name}
    yield rows.logical_router(name, {})
    yield rows.router_port(
        port,
        name,
        address.derived_mac("router-port", port),
        {"networks": frozenset({_PLACEHOLDER_NETWORK})},
        ids,
        members=("gateway_chassis",),
    )
    # No chassis has this name, so the port is never bound and never answers.
    yield from rows.gateway_chassis(port, ["no_chassis"])
    uplink: Columns = {"type": "router", "addresses": frozenset({"router"}), "options": {"router-port": port}}
    yield rows.switch_port(f"{name}-uplink", switch, uplink, ids)
    yield rows.load_balancer(name, "tcp", {"distributed": "true"}, ids, complete=False)
    yield Member("Logical_Router", name, "load_balancer", Ref("Load_Balancer", name))


@memoised
def _has_localnet_port(reader: Reader, switch: str) -> bool:
    """Return whether a switch belongs to an underlay subnet, or is the default external switch."""
    subnet = reader.query(described, switch)
    return bool(subnet and subnet.spec.vlan) or switch == options(reader).external_gateway_switch


def _gateway_port_switch(_uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, str | None]:
    port = ActualRow("", row)
    router = external_id(port, "lr")
    if not row.get("gateway_chassis") or not ours(port) or is_placeholder(router):
        return str(key), None
    return str(key), str(key).removeprefix(router_port_name(router, ""))


# -- Open connections that a new ACL denies


def pass_acls(reader: Reader, denying_acls: Iterable[Row]) -> Iterator[Row]:
    """Yield the ACLs that carry blocked connections through the lower tiers, to the tier of each denying ACL.

    They outrank the logical flow with which ovn-northd allows a blocked connection that no ACL matches. The tier of the
    denying ACL keeps that flow, so that a connection resumes when the ACL is removed.
    """
    if not _is_active(reader, BLOCKED_CONNECTIONS):
        return
    lower_tiers: dict[tuple[Ref, str, int], None] = {}
    for acl in denying_acls:
        assert acl.parent is not None
        if _applies_after_load_balancing(acl):  # That stage has no such logical flow.
            continue
        for tier in range(int(str(acl.columns["tier"]))):
            lower_tiers[acl.parent, str(acl.columns["direction"]), tier] = None
    for parent, direction, tier in lower_tiers:
        ids = {"parent": str(parent.key), MARK: BLOCKED_CONNECTIONS.name}
        yield rows.acl(parent, direction, 0, "ct_mark.blocked == 1", "pass", tier=tier, ids=ids)


def _applies_after_load_balancing(acl: Row) -> bool:
    acl_options = acl.columns.get("options")
    return isinstance(acl_options, Mapping) and acl_options.get("apply-after-lb") == "true"


# -- Deletions

_DATAPATHS: Final = ("Logical_Switch", "Logical_Router")
_TOKEN_PREFIX: Final = "off-for-recompute-"
_HAS_TOKEN: Final = "RecomputeToken"
"""World table: True under the key "" while NB_Global has the value that `Deletions` gave its option."""
_EMPTIED_AT: Final = "emptied-at-nb-cfg"
"""External ID of a port group that waits for its deletion: the first `nb_cfg` after it was emptied."""


class Deletions:
    """Rewrites the deletions that a defective ovn-northd cannot process. The controller's committer uses it.

    `new_token` returns another text at each call. `was_deleted` tells whether a row of a table and key has existed.
    """

    def __init__(self, actual: Actual, new_token: Callable[[], str], was_deleted: Callable[[str, Key], bool]) -> None:
        self._actual = actual
        self._was_deleted = was_deleted
        self._new_token = new_token
        self._spellings = itertools.cycle(map("".join, itertools.product("tT", "rR", "uU", "eE")))
        self._last_nb_cfg = 0
        self._waiting: set[Key] = set()

    def rewritten(self, changes: list[Change]) -> list[Change]:
        """Return the changes to write in place of those of one row."""
        if not any(isinstance(change, Delete) or self._recreates_datapath(change) for change in changes):
            return changes
        nb_global = self._actual.find("NB_Global", ())
        if nb_global is None:
            return changes
        release = northd_release(nb_global.columns)
        first = changes[0]
        if first.table in _DATAPATHS and affects(INCREMENTAL_DELETION, release):
            return [*changes, *self._recompute(nb_global)]
        if first.table == "Port_Group" and affects(RECREATED_PORT_GROUP, release):
            return self._in_two_steps(changes, nb_global)
        return changes

    def _recreates_datapath(self, change: Change) -> bool:
        """Return whether a change inserts a switch or router again. Another client may have deleted it just now."""
        return isinstance(change, Insert) and change.table in _DATAPATHS and self._was_deleted(change.table, change.key)

    def take_waiting(self) -> set[RowKey]:
        """Return the port groups whose deletion waits for ovn-northd. Compare them again when NB_Global changes."""
        waiting = self._waiting
        self._waiting = set()
        return {("Port_Group", key) for key in waiting}

    def _recompute(self, nb_global: ActualRow) -> Iterator[Change]:
        present = nb_global.columns["options"].get(RECOMPUTE_OPTION, "")
        if present.lower() == "true":  # An administrator uses the option. OVN ignores the case of its value.
            value = next(spelling for spelling in self._spellings if spelling != present)
        else:
            value = _TOKEN_PREFIX + self._new_token()
        entry = {RECOMPUTE_OPTION: value}
        yield Mutate("NB_Global", (), nb_global.uuid, "options", entry, frozenset())

    def _in_two_steps(self, deletion: list[Change], nb_global: ActualRow) -> list[Change]:
        """Empty a port group, or delete it once ovn-northd has seen it empty. SB has no row for an empty group."""
        key = deletion[0].key
        group = self._actual.find("Port_Group", key)
        assert group is not None
        nb_cfg = nb_global.columns["nb_cfg"]
        emptied_at = external_id(group, _EMPTIED_AT)
        sb_cfg = nb_global.columns["sb_cfg"]
        if not is_whole(emptied_at, 0, nb_cfg + 2):
            # The replica does not have the value of a transaction that is in flight.
            unsent = nb_cfg + 2 if self._last_nb_cfg > nb_cfg else nb_cfg + 1
            ids = {**group.columns["external_ids"], _EMPTIED_AT: str(unsent)}
            return [Update("Port_Group", key, group.uuid, {"ports": frozenset(), "external_ids": ids}, {})]
        if int(emptied_at) <= sb_cfg:
            return deletion
        self._waiting.add(key)
        if sb_cfg < nb_cfg:  # ovn-northd recomputes if `nb_cfg` changes again before it has confirmed the last value.
            return []
        self._last_nb_cfg = nb_cfg + 1
        return [Update("NB_Global", (), nb_global.uuid, {"nb_cfg": self._last_nb_cfg}, {})]


def global_columns(reader: Reader) -> Columns:
    """Return the columns of NB_Global that remove the option of `Deletions` once it is not needed."""
    is_left_over = reader.get(_HAS_TOKEN, "") and not _is_active(reader, INCREMENTAL_DELETION)
    return {"options": {}} if is_left_over else {}


def _has_token(_uuid: str, _key: Key, row: Mapping[str, Any]) -> tuple[str, bool | None]:
    value = (row.get("options") or {}).get(RECOMPUTE_OPTION, "")
    return "", value.startswith(_TOKEN_PREFIX) or None


def _has_placeholder_name(row: StoredRow) -> bool:
    return row.parent is None and is_placeholder(row.name)


FEATURE: Final = Feature(
    name="ovn-defects",
    units=(Unit("arp-workaround", _GATEWAY_PORT, _placeholder_router, partial(_is_active, defect=UNDERLAY_ARP)),),
    facts=(
        Fact("NB_Global", _NORTHD_RELEASE, lambda _uuid, _key, row: ("", northd_release(row))),
        Fact("NB_Global", _HAS_TOKEN, _has_token),
        Fact("Logical_Router_Port", _GATEWAY_PORT, _gateway_port_switch),
    ),
    owns={"Load_Balancer": marked_with(MARK)},
    not_in_kube_ovn=(with_id(MARK), _has_placeholder_name),
)
