"""Publishes the grants of all namespaces, for node agents and speakers to enforce.

Also reports malformed grants, and NetworkPolicies whose log rate exceeds their namespace's limit.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from ovnbridge.compile.messages import Message, Text
from ovnbridge.compile.options import STRICT, options
from ovnbridge.compile.policies.network_policy import MAX_RATE
from ovnbridge.compile.services.permissions import rule_addresses
from ovnbridge.compile.vpcs.submariner import namespaces_with_global_ips
from ovnbridge.compile.workloads.tenancy import granted, most_log_lines
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.grants import INDEX, SUMMARIES
from ovnbridge.engine.items import Annotations, Event, Item, annotation_fault, warning
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import filtered_index
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.grants import NETWORK_ADMIN, NOTHING, PUBLISHED, Grants, grants_of, to_text, unreadable
from ovnbridge.model.kube import Namespace, NetworkPolicy
from ovnbridge.model.names import annotation
from ovnbridge.model.numbers import is_whole
from ovnbridge.model.resource import NAMESPACE, SUBNET

_GRANTED: Final = "granted-namespaces"
_LOG_RATE: Final = annotation("acl_log_meter_rate")


def _former_summaries(reader: Reader, _: str) -> Iterator[Item]:
    """Remove the summary from a Subnet that is no longer the join subnet. A speaker would read it there."""
    for name, _text in reader.by(SUMMARIES, ""):
        if name != options(reader).node_switch:
            yield Annotations("Subnet", name, {PUBLISHED: None})


@memoised
def _summary(reader: Reader, most_bytes: int) -> Text:
    """Return the namespaces' grants."""
    if options(reader).tenancy != STRICT:
        return Text("")
    summary: dict[str, Grants] = {}
    warnings = []
    size = 0
    of_rules = reader.query(rule_addresses)
    for name in sorted({*reader.by(_GRANTED, ""), *of_rules, *namespaces_with_global_ips(reader)}):
        namespace = reader.get(Namespace, name)
        if namespace is None:
            continue
        grants = replace(reader.query(granted, name), rule_ips=of_rules.get(name, ()))
        needed = len(to_text({name: grants}))
        if size + needed <= most_bytes:
            summary[name] = grants
            size += needed
        else:
            message = "nodes and speakers ignore this namespace's grants, as their list is full: grant fewer CIDRs"
            warnings.append(Event("Namespace", name, "Warning", "GrantsNotPublished", message))
    return Text(to_text(summary), tuple(warnings))


MESSAGE: Final = Message(PUBLISHED, _summary)


def _report_invalid_grants(reader: Reader, name: str) -> Iterator[Item]:
    namespace = reader.get(Namespace, name)
    if namespace is None:
        return
    faults = [annotation_fault(key, message) for key, message in unreadable(namespace)]
    if faults:
        yield warning("Namespace", name, "InvalidGrant", *faults)


def _report_log_rate(reader: Reader, key: str) -> Iterator[Item]:
    policy = reader.get(NetworkPolicy, key)
    text = policy.metadata.annotation(_LOG_RATE) if policy is not None else ""
    if not is_whole(text, 1, MAX_RATE):
        return
    most = most_log_lines(reader, key.partition("/")[0])
    if int(text) > most:
        message = f"annotation {_LOG_RATE} is limited to {most} without the label {NETWORK_ADMIN}=true on the Namespace"
        yield warning("NetworkPolicy", key, "NotPermitted", annotation_fault(_LOG_RATE, message))


FEATURE: Final = Feature(
    name="grants",
    kinds=(Kind(NAMESPACE, Namespace), Kind(SUBNET, Subnet)),
    units=(
        Unit("grants", "Options", _former_summaries),
        Unit("namespace-grants", "Namespace", _report_invalid_grants),
        Unit("policy-grants", "NetworkPolicy", _report_log_rate),
    ),
    indexes=(INDEX, filtered_index(_GRANTED, "Namespace", lambda namespace: grants_of(namespace) != NOTHING)),
)
