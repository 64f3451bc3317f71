"""Two units that want one row or object differently are reported: by the search, the log, a metric and the doctor."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from ovnbridge.controller.conflicts import ConflictWatch
from ovnbridge.engine.conflicts import Conflict, conflicts
from ovnbridge.engine.desired import DesiredStore, UnitKey
from ovnbridge.engine.items import KEEP_ONLY, Absent, Annotations, Finalizer, Item, Labels, Member, Object, Row, Spec
from ovnbridge.operations.checks.cluster import examine
from ovnbridge.operations.findings import Facts
from tests.support.cluster import Cluster, namespace, settled
from tests.support.everything import endpoints, service

ONE, OTHER = UnitKey("one", "a"), UnitKey("other", "b")


PAIRS = [
    (Row("T", "k", {"c": 1}), Row("T", "k", {"c": 2}), "the row"),
    (Row("T", "k", {"c": 1}), Row("T", "k", {"c": 1}), ""),
    (Member("T", "k", "vips", "x", "1"), Member("T", "k", "vips", "x", "2"), "vips[x]"),
    (Member("T", "k", "vips", "x", "1"), Member("T", "k", "vips", "y", "2"), ""),
    (Member("T", "k", "ports", "x"), Member("T", "k", "ports", "x", KEEP_ONLY), ""),
    (Object("T", "k", {}), Absent("T", "k"), "whether it exists"),
    (Annotations("T", "k", {"n": "1"}), Annotations("T", "k", {"n": None}), "annotation n"),
    (Annotations("T", "k", {"n": "1"}), Labels("T", "k", {"n": "2"}), ""),
    (Spec("T", "k", {"f": 1}), Spec("T", "k", {"f": 2, "g": 1}), "spec.f"),
    (Finalizer("T", "k", "f"), Finalizer("T", "k", "f", present=False), "finalizer f"),
]


@pytest.mark.parametrize(("first", "second", "part"), PAIRS)
def test_what_is_a_conflict(first: Item, second: Item, part: str) -> None:
    desired = DesiredStore()
    desired.set(ONE, (first,))
    desired.set(OTHER, (second,))
    assert conflicts(desired) == ([Conflict("T", "k", part, (ONE, OTHER))] if part else [])


@pytest.mark.parametrize(("first", "second", "part"), PAIRS)
async def test_a_later_search_finds_a_new_conflict_and_visits_nothing_else(first, second, part, monkeypatch) -> None:
    desired = DesiredStore()
    for unit in (ONE, OTHER):
        desired.set(unit._replace(key="old"), (Row("T", "old", {}), Labels("T", "old", {})))
    desired.set(ONE, (first,))
    watch = ConflictWatch(SimpleNamespace(engine=SimpleNamespace(desired=desired)))
    await watch.once()
    desired.set(OTHER, (second,))
    for method in ("versions", "items_by_unit"):
        read = getattr(desired, method)
        monkeypatch.setattr(
            desired, method, lambda *at, read=read: pytest.fail("visited") if "old" in at else read(*at)
        )
    await watch.once()
    await watch.once()
    assert [figure.value for figure in watch.figures()] == [1 if part else 0]


def contested() -> Cluster:
    """Return a cluster in which two Services have one external address and port."""
    cluster = settled(namespace("a"))
    for number, name in enumerate(("a/one", "a/two"), 10):
        cluster.apply(service(name, number, externalIPs=["203.0.113.9"]), endpoints(name, f"192.0.2.{number}"))
    cluster.run()
    return cluster


def test_the_doctor_names_both_objects() -> None:
    facts = Facts(conflicts=tuple(conflicts(contested().engine.desired)))
    (found,) = (finding for finding in examine(facts) if finding.check == "conflict")
    assert found.objects[0].startswith("Load_Balancer ")
    assert found.objects[1:] == ("Service a/one", "Service a/two")
    assert "203.0.113.9:80" in found.message


async def test_the_controller_logs_a_conflict_once_and_counts_it_while_it_lasts(
    caplog: pytest.LogCaptureFixture,
) -> None:
    cluster = contested()
    watch = ConflictWatch(cluster.state.reactor)

    async def counted() -> list[float]:
        await watch.once()
        return [sample.value for sample in watch.figures() if sample.name == "ovnbridge_conflicts"]

    assert [await counted() for _ in range(3)] == [[0], [1], [1]]
    assert len([record for record in caplog.records if "units conflict" in record.getMessage()]) == 1
    cluster.delete("Service", "a/two").run()
    assert await counted() == [0]
