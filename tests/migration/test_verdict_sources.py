"""Whatever a part of the check finds reaches the verdict that the operator reads. Other tests cover each part."""

import pytest

from ovnbridge.model.resource import NODE_MESSAGE, VPC
from ovnbridge.operations.installation import tunnel_change
from ovnbridge.operations.installation.cluster import annotations_of
from ovnbridge.operations.migration import check, differences, installers, own_marks, pod_settings, stricter_crds
from ovnbridge.operations.migration.differences import Difference
from tests.support.chart import needs_helm

pytestmark = [pytest.mark.features, needs_helm]


async def test_each_finding_is_in_its_section(running, monkeypatch):
    async def installers_notes(*_):
        return ["installers"]

    planted = {
        "blockers": [(stricter_crds, "blockers"), (differences, "blockers"), (check, "_database_clients")],
        "notes": [(tunnel_change, "notes")],
    }
    for owner, name in (*planted["blockers"], *planted["notes"]):
        monkeypatch.setattr(owner, name, lambda *_, text=f"{owner.__name__}.{name}": [text])
    sources = ("of_dry_run", "of_obstacles", "of_objects")
    for name in sources:
        monkeypatch.setattr(differences, name, lambda *_, kind=name: [Difference(kind, (), "effect", "advice")])
    monkeypatch.setattr(differences, "disconnected_pods", lambda *_: ["shop/web"])
    monkeypatch.setattr(installers, "notes", installers_notes)
    monkeypatch.setattr(pod_settings, "lost", lambda *_: ["hostAliases"])

    await running.migrate("check")

    verdict = running.document
    for section, finders in planted.items():
        assert {f"{owner.__name__}.{name}" for owner, name in finders} <= set(verdict[section])
    assert any("shop/web would lose its address" in text for text in verdict["blockers"])
    assert "installers" in verdict["notes"]
    effects = {difference["kind"]: difference["effect"] for difference in verdict["differences"]}
    assert effects == dict.fromkeys(sources, "effect") | {"workload": "its successor lacks your hostAliases"}


async def test_a_vpc_without_a_default_route_gets_none_and_a_rollback_leaves_no_message(running, monkeypatch):
    monkeypatch.setattr(
        own_marks, "vpcs_without_default_route", lambda vpcs: [vpc for vpc in vpcs if vpc["metadata"]["name"] == "blue"]
    )
    await running.succeeds("start")
    assert annotations_of(await running.cluster.find(VPC, "blue"))["ovnbridge.io/default-route"] == "false"
    message = {"apiVersion": NODE_MESSAGE.api_version, "kind": "NodeMessage", "metadata": {"name": "planted"}}
    await running.create(message | {"spec": {"text": "x"}})

    await running.succeeds("rollback")

    assert "ovnbridge.io/default-route" not in annotations_of(await running.cluster.find(VPC, "blue"))
    assert not await running.cluster.items(NODE_MESSAGE)
