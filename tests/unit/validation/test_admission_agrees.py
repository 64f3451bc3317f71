"""The webhook and the controller agree: what is admitted is applied, and what is rejected would not have been.

Random objects are validated, then written regardless, and the controller's warnings about them are compared
with the verdict. What may differ is named here, with where it comes from.
"""

from __future__ import annotations

import random
import re

import pytest

from ovnbridge.compile.options import Options
from ovnbridge.engine.items import Event
from ovnbridge.model.crd.codec import convert
from ovnbridge.validation import Validator
from tests.support.admission import TYPES, review
from tests.support.candidates import KINDS, LATER, candidate, stage
from tests.support.cluster import Cluster, Json, key_of

MAY_PASS = re.compile(
    r"(subnet|vpc|vlan|vip|ippool|namespace) '?\S*'? (does not exist|is not valid)"  # may be the next in the manifest
    r"|^NoReadyGateway: |NoAvailableAddress|MAC \S+ .* used"  # changes with the cluster
)
"""Warnings that do not mean that the object is invalid."""
ONLY_BEFORE = re.compile(
    r"the name is already used"
    r"|cannot change its vpc|the gateway cannot change|cannot be added to or removed from"
    r"|cannot be changed from|cannot change once it is assigned|must be in lower case|a subnet is required"
)
"""Rules that only the webhook has: about names, about what an update changes, about how it is written."""


def follower(cluster: Cluster) -> Validator:
    """Return a validator that knows the API server's objects."""
    found = Validator(Options())
    for (kind, key), obj in cluster.api.objects.items():
        if kind in TYPES:
            found.world.put(kind, key, convert(obj, TYPES[kind]))
    return found


def warnings(cluster: Cluster, kind: str, key: str) -> list[Event]:
    """What the controller has against an object."""
    items = cluster.engine.desired.items(kind, key)
    return [i for i in items if isinstance(i, Event) and i.type == "Warning" and i.reason != "NotSupported"]


def lasts(event: Event) -> bool:
    """Whether it may not end by itself, when something else changes."""
    if event.faults:
        return not all(fault.waits for fault in event.faults)
    return not all(map(MAY_PASS.search, f"{event.reason}: {event.message}".split("; ")))


def agree(cluster: Cluster, operation: str, new: Json, old: Json | None) -> None:
    """Ask, write all the same, and compare."""
    kind, key = key_of(new)
    full = new if old is None else {**old, "spec": new["spec"]}  # as the API server shows an edit of the spec
    if old is not None and convert(full, TYPES[kind]).spec == convert(old, TYPES[kind]).spec:
        return  # always passes
    verdict = review(follower(cluster), operation, full, old)
    cluster.apply(full)
    if old is None:
        cluster.api.patch(kind, key, {"metadata": {"creationTimestamp": LATER}})
    cluster.run()
    reported = list(filter(lasts, warnings(cluster, kind, key)))
    text = "" if verdict["allowed"] else verdict["status"]["message"]
    if verdict["allowed"]:
        assert not reported or verdict.get("warnings"), f"admitted without a warning: {operation} {new}"
    elif not ONLY_BEFORE.search(text):
        assert warnings(cluster, kind, key), f"refused, though it works: {text}: {operation} {new}"


@pytest.mark.exhaustive
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("rounds", [40, pytest.param(150, marks=pytest.mark.slow)])
def test_the_webhook_and_the_controller_agree(kind: str, rounds: int) -> None:
    cluster = stage()
    cluster.run()
    pick = random.Random(f"{kind} {rounds}")
    for _ in range(rounds):
        first = candidate(kind, pick)
        agree(cluster, "CREATE", first, None)
        key = key_of(first)[1]
        if kind != "Pod":  # pods are only looked at when they are created
            for _ in range(2):
                agree(cluster, "UPDATE", candidate(kind, pick), cluster.get(kind, key))
        cluster.delete(kind, key).run()
        if (kind, key) in cluster.api.objects:  # a pool around an address that is in use
            cluster.api.patch(kind, key, {"metadata": {"finalizers": None}})
            cluster.run()


def test_there_is_something_to_agree_upon() -> None:
    """Each kind has valid candidates, and candidates that are rejected or get a warning."""
    cluster = stage()
    cluster.run()
    at = follower(cluster)
    for kind in KINDS:
        pick = random.Random(f"{kind} both")
        verdicts = [review(at, "CREATE", candidate(kind, pick)) for _ in range(60)]
        clean = sum(verdict["allowed"] and not verdict.get("warnings") for verdict in verdicts)
        assert 5 <= clean <= 55, (kind, clean)
