"""The stateless ACL for packets between pods exists only where it changes the fate of no packet."""

from __future__ import annotations

import pytest

from ovnbridge.compile.options import Options
from tests.support.cluster import namespace, settled, subnet, vpc
from tests.support.scenarios.nat import UNPATCHED, eip, fip, tenant
from tests.support.scenarios.policies import group, network_policy
from tests.support.scenarios.services import READY, A, endpoints, service

DEFAULT = "ip4.dst == {10.16.0.0/16}"


def unpatched(*objects):
    return settled(*objects, options=UNPATCHED)


def stateless(cluster):
    """Return the matches of the stateless ACLs by switch."""
    matches = {}
    for (table, key), (row,) in cluster.memory.snapshot().items():
        if table == "ACL" and row["action"] == "allow-stateless":
            matches.setdefault(key[0], set()).add(row["match"])
    return matches


def test_each_overlay_lists_the_overlays_of_its_own_vpc():
    more = subnet("more", vpc="blue", cidrBlock="10.71.0.0/24,fd00:71::/112")
    of_blue = "ip4.dst == {10.70.0.0/24, 10.71.0.0/24}"
    assert stateless(tenant(more, eip("one", 10), fip("one", "one"))) == {
        "ovn-default": {DEFAULT},
        "inside": {of_blue},
        "more": {of_blue, "ip6.dst == {fd00:71::/112}"},
    }


def test_the_rules_do_not_grow_with_the_square_of_the_subnets():
    subnets = [subnet(f"s{number}", vpc="wide", cidrBlock=f"10.80.{number}.0/24") for number in range(17)]
    assert stateless(unpatched(vpc("wide"), *subnets))["s3"] == {"ip4.dst == {10.80.3.0/24}"}


@pytest.mark.parametrize(
    "stateful",
    [
        network_policy(allow=True),
        group(0, allow=True),
        subnet("closed", cidrBlock="10.30.0.0/24", private=True),
    ],
    ids=lambda obj: obj["kind"],
)
def test_no_transaction_leaves_it_beside_a_stateful_acl(stateful):
    cluster = unpatched(namespace("app"))

    def is_alone():
        rows = cluster.memory.snapshot().items()
        actions = {row["action"] for (table, _), (row,) in rows if table == "ACL"}
        assert actions <= {"allow-stateless"} or "allow-stateless" not in actions

    cluster.apply(stateful).run(each=is_alone)
    assert stateless(cluster) == {}
    metadata = stateful["metadata"]
    cluster.delete(stateful["kind"], "/".join(filter(None, (metadata.get("namespace"), metadata["name"]))))
    cluster.run(each=is_alone)
    assert stateless(cluster) == {"ovn-default": {DEFAULT}}


def test_an_invalid_subnet_loses_it_too():
    cluster = unpatched(namespace("app"), subnet("office", cidrBlock="10.30.0.0/24"))
    assert "office" in stateless(cluster)
    cluster.api.patch("Subnet", "office", {"spec": {"gateway": "192.0.2.1"}})
    cluster.apply(network_policy(allow=True)).run()
    assert cluster.row("Logical_Switch", "office")
    assert stateless(cluster) == {}


def test_a_cidr_with_the_address_of_a_service_keeps_both_passes():
    cluster = unpatched(namespace("app"), subnet("office", cidrBlock="10.30.0.0/24"))
    cluster.apply(service(externalIPs=["10.30.0.200"]), endpoints("web-1", (A, READY))).run()
    assert stateless(cluster) == {"ovn-default": {DEFAULT}, "office": {DEFAULT}}


def test_a_cidr_with_cluster_ips_keeps_both_passes():
    cluster = unpatched(vpc("blue"), subnet("inside", vpc="blue", cidrBlock="10.96.0.0/24"))
    assert cluster.row("Logical_Switch", "inside")
    assert "inside" not in stateless(cluster)


@pytest.mark.parametrize("options", [Options(vpc_source_routes=False, ls_ct_skip_dst_lport_ips=False), Options()])
def test_it_is_absent_without_the_flag_and_with_kube_ovns_own_ovn(options):
    assert stateless(settled(options=options)) == {}
