"""Makes OVN sample the ACLs for flow records, and tells the agents which switch belongs to which subnet.

`sampled` adds a Sample row to each ACL of a feature. Only `sample_new` is set: `sample_est` samples every packet of a
connection. A subnet in the mode `all` also gets two last ACLs, which match the connections that no other ACL does.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Mapping
from typing import Annotated, Any, Final

import msgspec

from ovnbridge.compile.lease import own_lease
from ovnbridge.compile.options import has_column, options, options_of
from ovnbridge.compile.ownership import marked_with
from ovnbridge.compile.policies.matches import EGRESS, INGRESS
from ovnbridge.compile.policies.tiers import LAST, RECORD_ONLY, TRIAL_LOG
from ovnbridge.compile.rows import acl, marked, port_group
from ovnbridge.compile.workloads.holder import alive, holder
from ovnbridge.compile.workloads.networks import pod_nets
from ovnbridge.engine.feature import Fact, Feature
from ovnbridge.engine.items import Annotations, Event, Item, Member, Row, annotation_fault, warning
from ovnbridge.engine.option import Option
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.stored import with_id
from ovnbridge.engine.world import Index
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.flows.sampling import (
    ALL,
    APPLICATION,
    COLLECTOR_SET,
    MODE,
    MODES,
    NONE,
    SAMPLING,
    Sampling,
    Verdict,
    rule_number,
    verdict_of,
)
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import is_ovn, port_name
from ovnbridge.model.ovn import VENDOR, Columns, Key, Ref

UNIT: Final = "flow-records"
ALWAYS: Final = 65535
"""The `probability` of a collector that samples every packet."""
_CONNECTIONS: Final = 240
_DROPS: Final = 241
"""The ids of the two collectors. OVN samples an allowed connection once, but each dropped packet."""
_MARK: Final = "flow-records"
_TUNNEL_KEY: Final = "SwitchTunnelKey"
"""World table: the tunnel key of each switch in SB."""
_COLLECTOR: Final = "OwnSampleCollector"
"""World table whose keys are the UUIDs of ovnbridge's Sample_Collector rows."""
_SAMPLES: Final = Index("samples-by-collector", "ExistingSample", lambda collectors: collectors)
_ANNOTATED: Final = Index(
    "subnets-with-flow-annotations",
    "Subnet",
    lambda subnet: subnet.metadata.all_annotations().keys() & {MODE, SAMPLING},
)


class FlowOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The flags of flow records."""

    flow_records: Annotated[
        str,
        Option(
            "which flows the agents record: none, those that a policy decides, or all; needs OVN 24.09 or later"
            " (ovnbridge only)",
            choices=MODES,
        ),
    ] = NONE
    flow_drop_one_in: Annotated[int, Option("sample one in this many dropped packets (ovnbridge only)")] = 1
    enable_acl_sampling: Annotated[bool, Option("at least --flow-records=policies")] = False

    @property
    def mode(self) -> str:
        """The flows that both flags together ask for."""
        return "policies" if self.enable_acl_sampling and self.flow_records == NONE else self.flow_records


# -- Samples


@memoised
def _is_active(reader: Reader) -> bool:
    """Return whether ACLs are sampled."""
    return options_of(reader, FlowOptions).mode != NONE and has_column(reader, "ACL", "sample_new")


@memoised
def _has_left_over_samples(reader: Reader) -> bool:
    """Return whether records are off while ACLs still have ovnbridge's samples."""
    if reader.query(_is_active):
        return False
    return any(reader.any(_SAMPLES.name, uuid) for uuid in reader.keys(_COLLECTOR))


def number_of(row: Row) -> int | None:
    """Return the rule number of an ACL, or None if it is not sampled.

    `pass` decides nothing, and OVN would sample every packet of `allow-stateless`.
    """
    columns = row.columns
    if columns["action"] in ("pass", "allow-stateless"):
        return None
    verdict: Verdict = "dropped" if columns["action"] in ("drop", "reject") else "allowed"
    if (columns["tier"], columns["priority"]) == (LAST, TRIAL_LOG) and verdict == "allowed":
        verdict = "would-drop"
    if columns["direction"] == INGRESS.direction:
        return rule_number(verdict, "ingress", repr(row.key))
    return rule_number(verdict, "egress", repr(row.key))


def _with_samples(items: Iterable[Item], *, active: bool) -> Iterator[Item]:
    for item in items:
        if not isinstance(item, Row) or item.table != "ACL":
            yield item
            continue
        number = number_of(item) if active else None
        sample = None if number is None else Ref("Sample", str(number))
        yield msgspec.structs.replace(item, columns={**item.columns, "sample_new": sample})
        if number is not None:
            collector_id = _DROPS if verdict_of(number) == "dropped" else _CONNECTIONS
            collector = Ref("Sample_Collector", str(collector_id))
            yield Row("Sample", str(number), {"metadata": number, "collectors": frozenset({collector})})


def sampled(feature: Feature) -> Feature:
    """Return a feature whose ACLs are sampled while flow records are on. Units of pods yield no ACLs."""

    def wrapped(unit: Unit) -> Unit:
        def run(reader: Reader, key: str) -> Iterable[Item]:
            items = unit.run(reader, key)
            if not (reader.query(_is_active) or reader.query(_has_left_over_samples)):
                return items
            return _with_samples(items, active=reader.query(_is_active))

        return unit if unit.table == "Pod" else msgspec.structs.replace(unit, run=run)

    return msgspec.structs.replace(feature, units=tuple(map(wrapped, feature.units)))


def _collectors(reader: Reader, key: str) -> Iterator[Item]:
    """Yield the rows that all samples share. OVSDB deletes a collector only after the samples that refer to it."""
    if reader.get("Options", key) is None or not (reader.query(_is_active) or reader.query(_has_left_over_samples)):
        return
    yield Row(
        "Sampling_App", "acl-new", {"type": "acl-new", "id": APPLICATION, "external_ids": marked({_MARK: "true"})}
    )
    drops = ALWAYS // options_of(reader, FlowOptions).flow_drop_one_in
    for number, name, probability in ((_CONNECTIONS, "connections", ALWAYS), (_DROPS, "drops", drops)):
        columns: Columns = {"id": number, "name": name, "probability": probability, "set_id": COLLECTOR_SET}
        yield Row("Sample_Collector", str(number), {**columns, "external_ids": marked({_MARK: "true"})})


# -- Subnets


@memoised
def _mode(reader: Reader, name: str) -> str:
    """Return what a subnet records."""
    subnet = reader.get(Subnet, name)
    default = options_of(reader, FlowOptions).mode
    if subnet is None or default == NONE or not is_ovn(subnet.spec.provider) or name == options(reader).node_switch:
        return NONE
    annotated = subnet.metadata.annotation(MODE)
    return annotated if annotated in MODES else default


def group_of(subnet: str) -> str:
    """Return the name of the port group that has a subnet's pods and its last ACLs."""
    return f"flows.{hashlib.blake2s(subnet.encode(), digest_size=8).hexdigest()}"


def only_records(row: Row) -> bool:
    """Return whether an ACL is one of a subnet's last two, which allow only what OVN would allow without them."""
    return row.parent is not None and row.parent.table == "Port_Group" and str(row.parent.key).startswith("flows.")


@memoised
def _any_subnet(reader: Reader) -> bool:
    """Return whether records are on, or any Subnet has an annotation about them."""
    annotated = any(reader.any(_ANNOTATED.name, name) for name in (MODE, SAMPLING))
    return annotated or options_of(reader, FlowOptions).mode != NONE


def _subnet(reader: Reader, name: str) -> Iterator[Item]:
    subnet = reader.get(Subnet, name)
    if subnet is None:
        return
    yield from _warnings(reader, subnet)
    mode = reader.query(_mode, name)
    if mode == NONE:
        if subnet.metadata.annotation(SAMPLING):
            yield Annotations("Subnet", name, {SAMPLING: None})
        return
    if not reader.query(_is_active):
        yield Annotations("Subnet", name, {SAMPLING: Sampling(mode=mode).text()})
        yield Event("Subnet", name, "Warning", "NoSampling", "flow records need OVN 24.09 or later: upgrade OVN")
        return
    if key := reader.get(_TUNNEL_KEY, name):  # While SB is not connected, the annotation stays.
        sampling = Sampling(mode=mode, tunnel_key=key, drop_one_in=options_of(reader, FlowOptions).flow_drop_one_in)
        yield Annotations("Subnet", name, {SAMPLING: sampling.text()})
    if mode == ALL:
        yield from _last_acls(name)


def _warnings(reader: Reader, subnet: Subnet) -> Iterator[Item]:
    name = subnet.metadata.name
    annotated = subnet.metadata.all_annotations().get(MODE)
    if annotated is not None and annotated not in MODES:
        fault = annotation_fault(MODE, f"{MODE}: {annotated!r} must be one of {', '.join(MODES)}")
        yield warning("Subnet", name, "InvalidFlowRecords", fault)
    elif annotated not in (None, NONE) and reader.query(_mode, name) == NONE:
        why = "OVN connects no pods to this subnet: remove the annotation"
        if options_of(reader, FlowOptions).mode == NONE:
            why = "flow records are off: set the chart value ovnbridge.flowRecords"
        yield Event("Subnet", name, "Warning", "NoFlowRecords", f"{MODE} has no effect, because {why}")


def _last_acls(subnet: str) -> Iterator[Item]:
    """Yield ACLs for the pods' ports only, and not for multicast. OVN samples every packet that it does not track."""
    group = group_of(subnet)
    yield port_group(group, {_MARK: subnet})
    for way in (INGRESS, EGRESS):
        match = f"{way.port} == @{group} && ip && !eth.mcast"
        parent = Ref("Port_Group", group)
        ids = {"parent": group}
        yield acl(parent, way.direction, RECORD_ONLY, match, "allow-related", tier=LAST, ids=ids, options=way.options)


# -- Pods


@memoised
def _any_last_acls(reader: Reader) -> bool:
    if not reader.query(_is_active):
        return False
    is_default = options_of(reader, FlowOptions).mode == ALL
    names = reader.keys("Subnet") if is_default else reader.by(_ANNOTATED.name, MODE)
    return any(reader.query(_mode, name) == ALL for name in names)


def _pod_memberships(reader: Reader, key: str) -> Iterator[Item]:
    pod = reader.get(Pod, key) if reader.query(_any_last_acls) else None
    if pod is None or pod.spec.host_network or not alive(pod):
        return
    holder_name, _ = holder(reader, pod)
    namespace = pod.metadata.namespace
    nets, _ = pod_nets(reader, pod)
    for net in nets:
        port = port_name(holder_name, namespace, net.provider)
        lease = own_lease(reader, port, namespace, holder_name) if net.is_ovn else None
        if lease is not None and reader.query(_mode, lease.spec.subnet) == ALL:
            yield Member("Port_Group", group_of(lease.spec.subnet), "ports", Ref("Logical_Switch_Port", port))


# -- Existing rows


def _tunnel_key(uuid: str, _key: Key, row: Mapping[str, Any]) -> tuple[str, int | None]:
    ids = row["external_ids"]
    return (ids.get("name", uuid), row["tunnel_key"]) if "logical-switch" in ids else (uuid, None)


def _own_collector(uuid: str, _key: Key, row: Mapping[str, Any]) -> tuple[str, bool | None]:
    ids = row["external_ids"]
    return uuid, (ids.get("vendor") == VENDOR and _MARK in ids) or None


FEATURE = sampled(
    Feature(
        name="flow-records",
        units=(
            Unit("flow-collectors", "Options", _collectors),
            Unit(UNIT, "Subnet", _subnet, needed=_any_subnet),
            Unit("pod-flow-records", "Pod", _pod_memberships, needed=_any_last_acls),
        ),
        indexes=(_SAMPLES, _ANNOTATED),
        facts=(
            Fact("Datapath_Binding", _TUNNEL_KEY, _tunnel_key),
            Fact("Sample_Collector", _COLLECTOR, _own_collector),
            Fact("Sample", _SAMPLES.table, lambda uuid, _, row: (uuid, tuple(sorted(row["collectors"])))),
        ),
        owns=dict.fromkeys(("Port_Group", "Sampling_App", "Sample_Collector"), marked_with(_MARK)),
        options=FlowOptions,
        not_in_kube_ovn=(with_id(_MARK),),
    )
)
