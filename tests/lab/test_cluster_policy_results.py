"""The parser for the output of the network-policy-api's conformance tests."""

from __future__ import annotations

from ovnbridge_lab.cluster_policies import results

# Time was up before the third test had ended.
OUTPUT = """\x16=== RUN   TestClusterNetworkPolicy/CNPAdminTierEgressTCP
        helper.go:83: FAILED Command was [/agnhost connect]
\x16--- PASS: TestClusterNetworkPolicy/CNPAdminTierEgressTCP/Should_support_an_'allow-egress' (4.10s)
\x16--- PASS: TestClusterNetworkPolicy/CNPAdminTierEgressTCP (9.56s)
\x16--- FAIL: TestClusterNetworkPolicy/CNPBaselineTierPriority (20.00s)
\x16=== RUN   TestClusterNetworkPolicy/CNPBaselineTierIngressUDP
panic: test timed out after 9m20s
"""


def test_each_test_counts_once() -> None:
    assert [(result.name, result.outcome, result.seconds) for result in results(OUTPUT)] == [
        ("[network-policy-api] CNPAdminTierEgressTCP", "passed", 9.56),
        ("[network-policy-api] CNPBaselineTierPriority", "failed", 20.0),
    ]
