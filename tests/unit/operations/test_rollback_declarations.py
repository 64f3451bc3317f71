"""Each feature says which of its rows Kube-OVN lacks, so that a rollback leaves none in force."""

from __future__ import annotations

import pytest

from ovnbridge.compile import priorities
from ovnbridge.engine.items import Row
from ovnbridge.engine.stored import POLICY, StoredRow
from ovnbridge.features import FEATURES
from tests.support.scenarios.every_kind import every_kind

KUBE_OVN_POLICIES = {31000, 30060, 30050, 30000, 29500, 29400, 29250, 29200, 29190, 29150, 29100, 29090, 29000}
"""The priorities of the router policies that Kube-OVN writes for its own purposes."""
TOLD_BY_MATCH = ("TO_PEER", "SOURCE_ROUTE")
MARKS = {"SUBMARINER": "submariner", "OVN_NAT_REPLIES": "nat-replies", "NAT_GATEWAY_REPLIES": "nat-replies"}
MARKS |= {"PAST_EXTERNAL_PORT": "cluster-access"}
MARKS |= dict.fromkeys(("NAT_TO_NEIGHBOUR", "NAT_EGRESS", "VPC_NAT_ROUTED", "VPC_NAT_EGRESS"), "ovn-nat")


def test_each_feature_with_rows_has_a_declaration():
    snapshot = every_kind().engine.desired.snapshot()
    with_rows = {unit.unit for unit, items in snapshot.items() if any(isinstance(item, Row) for item in items)}
    features = [one for one in FEATURES.all if one.owns or any(unit.name in with_rows for unit in one.units)]
    assert len(features) > 20
    assert [feature.name for feature in features if feature.not_in_kube_ovn is None] == []


@pytest.mark.parametrize("name", [name for name in vars(priorities) if name.isupper() and name not in TOLD_BY_MATCH])
def test_a_policy_goes_unless_kube_ovn_or_a_user_has_it(name):
    priority = getattr(priorities, name)
    of_controller = StoredRow(table=POLICY, priority=priority, ids={MARKS.get(name, "subnet"): "a"})
    assert FEATURES.kube_ovn_lacks(of_controller) == (priority not in KUBE_OVN_POLICIES)
    assert not FEATURES.kube_ovn_lacks(StoredRow(table=POLICY, priority=priority, match="ip4"))
