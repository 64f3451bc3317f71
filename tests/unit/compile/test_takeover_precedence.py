"""What a takeover keeps of existing rows, when a flag or an object says something else, and when nothing does.

A fresh start cannot show these rules, because it has no such rows. docs/reference/differences.md describes them.
"""

from __future__ import annotations

import pytest

from ovnbridge.compile.options import HASH, LARGE, TIMEOUT, Options
from ovnbridge.model.ovn import Ref
from tests.support.cluster import Cluster, subnet, vpc
from tests.support.manifests import custom_resource
from tests.support.scenarios.nat import rows
from tests.support.scenarios.nodes import ready
from tests.support.scenarios.services import STICKY

VENDOR = {"vendor": "kube-ovn"}
EIP = "172.16.0.100"


@pytest.mark.parametrize("existing", [None, "10800", "600"])
@pytest.mark.parametrize("flag", ["", HASH, TIMEOUT])
def test_the_affinity_flag_wins_over_an_existing_timeout(flag, existing):
    cluster = Cluster(options=Options(session_affinity=flag))
    options = {"affinity_timeout": existing} if existing else {}
    cluster.memory.put("Load_Balancer", name=STICKY, external_ids=VENDOR, options=options)
    cluster.run()
    expected = {"": existing, HASH: None, TIMEOUT: "10800"}[flag]
    assert cluster.row("Load_Balancer", STICKY)["options"].get("affinity_timeout") == expected


@pytest.mark.parametrize("existing", [None, "true", "false"])
@pytest.mark.parametrize(("name", "is_added"), [("cluster-udp-loadbalancer", False), ("vpc-b-udp-load", True)])
def test_ct_flush_is_added_only_in_a_custom_vpc_and_removed_nowhere(name, is_added, existing):
    cluster = Cluster()
    cluster.memory.put(
        "Load_Balancer", name=name, external_ids=VENDOR, options={"ct_flush": existing} if existing else {}
    )
    cluster.apply(vpc("b")).run()
    flushes = cluster.row("Load_Balancer", name)["options"].get("ct_flush") == "true"
    assert flushes == (is_added or existing == "true")


@pytest.mark.parametrize(("existing", "expected"), [(None, "200"), ("50", "50"), ("0", "0")])
def test_an_administrators_backoff_of_northd_stays(existing, expected):
    cluster = Cluster(options=Options(nb_layout=LARGE))
    cluster.memory.put("NB_Global", options={"northd-backoff-interval-ms": existing} if existing else {})
    cluster.run()
    assert cluster.row("NB_Global", ())["options"]["northd-backoff-interval-ms"] == expected


def test_a_nat_row_without_a_mark_goes_only_if_nothing_can_hold_its_address():
    cluster = ready(
        vpc("blue"),
        vpc("red"),
        subnet("blue-1", vpc="blue", cidrBlock="10.70.0.0/24", excludeIps=["10.70.0.1", "10.70.0.20..10.70.0.29"]),
        subnet("red-1", vpc="red", cidrBlock="10.71.0.0/24"),
        custom_resource("Vip", "virtual", subnet="blue-1", v4ip="10.70.0.30"),
    )
    kept = {
        "10.70.0.25": "an excluded address may be that of a host",
        "10.70.0.30": "a Vip",
        "10.70.0.0/25": "a network",
        "10.71.0.40": "the subnet of another VPC",
    }
    for logical in (*kept, "10.70.0.40"):
        columns = {"type": "snat", "external_ip": EIP, "logical_ip": logical}
        cluster.memory.put("NAT", Ref("Logical_Router", "blue"), "nat", **columns)
    cluster.start()
    cluster.run()  # marks the rows
    cluster.run()
    assert rows(cluster, "NAT", "blue") == {("snat", EIP, logical) for logical in kept}
