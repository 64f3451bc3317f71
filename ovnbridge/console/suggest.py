"""`policy suggest` for the console. A tenant's policies and warnings name nothing outside their namespaces."""

from __future__ import annotations

import asyncio

import msgspec

from ovnbridge.console.snapshot import Snapshot
from ovnbridge.operations.flows.coverage import Covered
from ovnbridge.operations.flows.flow import NodeRecords
from ovnbridge.operations.policy.cautions import Effect
from ovnbridge.operations.policy.selectors import read_selectors
from ovnbridge.operations.policy.suggest import manifest
from ovnbridge.operations.policy.suggestion import Suggestion, parse_cidrs


class Question(msgspec.Struct, frozen=True):
    """The options of `policy suggest`. Commas or spaces separate the CIDRs."""

    namespace: str
    cidrs: str = ""
    dry_run: bool = False
    since: str = ""
    until: str = ""


class Suggested(msgspec.Struct, frozen=True, kw_only=True):
    """The answer of `/api/suggest`. `policies` are the names in the manifest.

    The first `urgent` warnings are about traffic that the policies would drop.
    """

    manifest: str
    policies: tuple[str, ...]
    warnings: tuple[str, ...]
    urgent: int = 0
    covered: Covered = Covered()
    nodes: tuple[NodeRecords, ...] = ()


def suggest(snapshot: Snapshot, question: Question, suggestion: Suggestion) -> Suggested:
    """Write the policies. Call it in the worker thread. Raises InputError."""
    cidrs = parse_cidrs([question.cidrs])
    selectors = asyncio.run(read_selectors(snapshot.inputs, suggestion.pods()))
    policies, warnings = suggestion.policies(snapshot.state, selectors, cidrs, dry_run=question.dry_run)
    return Suggested(
        manifest="\n".join([*manifest({"items": policies}), ""]),
        policies=tuple(policy["metadata"]["name"] for policy in policies),
        warnings=tuple(warnings),
        urgent=sum(effect is Effect.DROPS for effect in warnings.values()),
    )
