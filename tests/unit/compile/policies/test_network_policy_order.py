"""In which order those who decide about a packet are asked (`docs/reference/policies.md`), with and without ACL tiers.

A pair of rules about the same packet, one that allows and one that denies: the first one decides. OVN itself
is asked by `test_network_policy_trace.py`.
"""

from __future__ import annotations

from itertools import combinations
from typing import Any

import pytest

from ovnbridge.compile.options import Options
from ovnbridge.operations.paths.reachability import Reach
from tests.support.cluster import Cluster, Json, key_of, namespace, node, pod, subnet
from tests.support.memory import MemoryDatabase, schema
from tests.support.scenarios.policies import FROM, admin, cluster_policy, group, network_policy


def own_acl(allow: bool) -> Json:
    acl = {
        "direction": "to-lport",
        "priority": 1500,
        "match": f"ip4.src == {FROM}",
        "action": "allow" if allow else "drop",
    }
    return subnet("ovn-default", cidrBlock="10.16.0.0/16", acls=[acl])


def private(allow: bool) -> Json:
    more: Json = {"allowSubnets": [FROM]} if allow else {}
    return subnet("ovn-default", cidrBlock="10.16.0.0/16", private=True, **more)


ORDER = [
    ("cluster policy", lambda allow: cluster_policy("Admin", allow)),
    ("security group", lambda allow: group(0, allow)),
    ("NetworkPolicy", network_policy),
    ("subnet's own ACL of priority 1500", own_acl),
    ("private subnet", private),
    ("baseline", lambda allow: admin("BaselineAdminNetworkPolicy", allow)),
]


@pytest.mark.exhaustive
@pytest.mark.parametrize("tiers", [True, False], ids=["tiers", "no tiers"])
@pytest.mark.parametrize("allow", [True, False], ids=["allows", "denies"])
@pytest.mark.parametrize(("first", "second"), list(combinations(ORDER, 2)), ids=lambda entry: str(entry[0]))
def test_the_first_one_decides(first: Any, second: Any, allow: bool, tiers: bool) -> None:
    grouped = {"security_groups": "sg"} if "security group" in (first[0], second[0]) else {}
    cluster = Cluster(
        database=MemoryDatabase(schema([] if tiers else ["ACL.tier"])),
        options=Options(default_cidr="10.16.0.0/16", enable_anp=True),
    )
    pods = [pod("app/a", "n-1", logical_switch="s2"), pod("app/b", "n-1", **grouped)]
    cluster.apply(node("n-1", "192.168.0.1"), namespace("app"), subnet("s2", cidrBlock=FROM), *pods).run()
    cluster.apply(second[1](not allow)).run()
    assert reaches(cluster) is not allow, "alone, the second one decides"
    winner, loser = first[1](allow), second[1](not allow)
    if key_of(winner) == key_of(loser):  # both are of the subnet
        winner["spec"] = {**loser["spec"], **winner["spec"]}
    cluster.apply(winner).run()
    assert reaches(cluster) is allow


def reaches(cluster: Cluster) -> bool:
    reach = Reach(cluster.engine)
    source, target = reach.pod("app/a"), reach.pod("app/b")
    assert source is not None
    assert target is not None
    return reach.verdict(source, target, "tcp", 80).allowed
