"""The name of a remote security group becomes part of a match."""

from __future__ import annotations

import pytest

from tests.support.addresses import events, ready


def group(remote, **more):
    rule = {"ipVersion": "ipv4", "priority": 1, "policy": "drop", "remoteType": "securityGroup"}
    rule |= {"remoteSecurityGroup": remote, **more}
    return {"kind": "SecurityGroup", "metadata": {"name": "g"}, "spec": {"ingressRules": [rule]}}


@pytest.mark.parametrize("remote", ["web, db", "web || 1", 'web"', "web\n", "$web", "Web", "web-", "w" * 254])
def test_text_that_is_no_name_is_rejected_and_the_rules_stay(remote):
    cluster = ready(group("web-1.example"))
    assert events(cluster, "SecurityGroup", "g") == []
    acls = cluster.row("Port_Group", "ovn.sg.g")["acls"]
    cluster.apply(group(remote)).run()
    assert "remoteSecurityGroup" in events(cluster, "SecurityGroup", "g", "InvalidSecurityGroup")[0]
    assert not cluster.get("SecurityGroup", "g")["status"].get("ingressLastSyncSuccess")
    assert cluster.row("Port_Group", "ovn.sg.g")["acls"] == acls


def test_the_field_has_no_effect_in_a_rule_with_an_address():
    cluster = ready(group("web, db", remoteType="address", remoteAddress="10.0.0.0/8"))
    assert "web, db" not in str(cluster.memory.snapshot())
