"""Writes the Sample rows of flow records, and publishes the policies behind their numbers.

Several ACLs can share a Sample, so the desired row has no parent. But OVSDB deletes a Sample that no ACL refers to when
the transaction ends.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

import msgspec

from ovnbridge.compile.policies.deciders import acls_numbered, owner_of
from ovnbridge.engine.desired import DesiredStore
from ovnbridge.engine.diff import Change, Insert
from ovnbridge.model.flows.sampling import is_rule_number, verdict_of
from ovnbridge.model.ovn import Key, Ref
from ovnbridge.observe.metrics import Metrics


def with_acl(desired: DesiredStore, change: Change) -> Change:
    """Give the insert of a Sample one of its ACLs as parent. The committer then writes both, or waits for the ACL."""
    if isinstance(change, Insert):
        for _, acl in acls_numbered(desired, int(str(change.key))):
            return msgspec.structs.replace(change, parent=Ref("ACL", acl.key), parent_column="sample_new")
    return change


async def publish(metrics: Metrics, desired: DesiredStore, samples: Iterable[Key]) -> None:
    """Publish the policies of each rule that drops. The agents count drops by rule, and do not know the policies."""
    await metrics.family(
        "ovnbridge_flow_rule_info",
        "A policy that is behind a rule of ovnbridge_flow_dropped_packets_total",
        ("rule", "policy_kind", "policy_namespace", "policy"),
        ((labels, 1) for labels in _rules(desired, list(samples))),
    )


def _rules(desired: DesiredStore, samples: Iterable[Key]) -> Iterator[tuple[str, ...]]:
    """Yield (sample number, *owner) for the sampled rules whose verdict is not `allowed`."""
    for number in (int(str(key)) for key in samples):
        if is_rule_number(number) and verdict_of(number) != "allowed":
            owners = {owner_of(unit, acl) for unit, acl in acls_numbered(desired, number)}
            yield from ((str(number), *owner) for owner in sorted(filter(None, owners)))
