"""What the webhook does with EIPs and their rules."""

from __future__ import annotations

import pytest

from tests.support.admission import review, validator_of
from tests.support.cluster import merged
from tests.support.scenarios.nat import created, dnat, eip, fip, tenant


@pytest.fixture(scope="module")
def cluster():
    found = tenant(eip("e", 20), dnat("old", "e", 80), dnat("young", "e", 81), fip("f", "e"))
    created(found, "OvnDnatRule", "old", 1)
    found.run()
    return found


def answer(cluster, *request):
    response = review(validator_of(*cluster.api.objects.values()), *request)
    return response["allowed"], response.get("status", {}).get("message", "") + " ".join(response.get("warnings", ()))


@pytest.mark.parametrize(
    ("new", "allowed", "words"),
    [
        (dnat("new", "e", 82), True, ""),
        (dnat("new", "later", 80, "later.app"), True, ""),
        (dnat("new", "e", 80), True, "the older OvnDnatRule old"),
        (dnat("new", "e", 0), False, "from 1 to 65535"),
        (fip("new", "e", "db.app"), True, "the older OvnFip f"),
        (eip("new", 20), False, "held by eip e"),
    ],
)
def test_a_new_object(cluster, new, allowed, words):
    found = answer(cluster, "CREATE", new)
    assert found[0] == allowed, found
    assert words in found[1]


def test_an_edit_cannot_take_the_port_of_a_younger_rule(cluster):
    old = cluster.get("OvnDnatRule", "old")
    assert answer(cluster, "UPDATE", merged(old, {"spec": {"externalPort": "82"}}), old) == (True, "")
    allowed, message = answer(cluster, "UPDATE", merged(old, {"spec": {"externalPort": "81"}}), old)
    assert not allowed
    assert "OvnDnatRule young uses" in message


def test_the_deletion_of_an_eip_in_use_is_admitted_with_a_warning(cluster):
    allowed, message = answer(cluster, "DELETE", None, cluster.get("OvnEip", "e"))
    assert allowed
    assert "OvnDnatRule old" in message
