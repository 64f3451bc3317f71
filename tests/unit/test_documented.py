"""What Kube-OVN's documentation shows is accepted, and means the same."""

from __future__ import annotations

import jsonschema

from ovnbridge.model.crd.schema import object_schema
from ovnbridge.model.crd.security import SecurityGroup
from tests.support.cluster import Cluster, Json


def test_a_security_group_that_denies() -> None:
    """`policy: deny` is from its page on security groups; the controller drops what is neither allow nor pass."""
    rule = {"ipVersion": "ipv4", "policy": "deny", "priority": 1, "protocol": "icmp"}
    rule |= {"remoteType": "address", "remoteAddress": "10.16.0.14"}
    group: Json = {"kind": "SecurityGroup", "metadata": {"name": "sg-example"}, "spec": {"ingressRules": [rule]}}
    jsonschema.validate(group, object_schema(SecurityGroup))
    cluster = Cluster().apply(group)
    cluster.run()
    rows = [
        row for (table, _), found in cluster.memory.snapshot().items() if table == "ACL" for row in map(dict, found)
    ]
    (denying,) = [row for row in rows if "10.16.0.14" in row["match"]]
    assert (denying["action"], denying["priority"], denying["direction"]) == ("drop", 18483, "to-lport")
