"""Each workaround applies to the releases of OVN that need it, and to no other."""

from __future__ import annotations

import msgspec
import pytest

from ovnbridge.operations.checks.cluster import examine
from ovnbridge.operations.findings import Facts
from tests.support.cluster import Cluster, namespace, subnet, vpc
from tests.support.memory import MemoryDatabase, publish_release
from tests.support.scenarios.nat import TENANT, UNPATCHED
from tests.support.scenarios.policies import admin, policy

ARP, BLOCKED, DELETION = "underlay-arp", "blocked-connections", "incremental-deletion"
PORT_GROUP = "recreated-port-group"
NEEDED = {
    "23.03.1": set(),
    "25.03.0": {BLOCKED},
    "26.03.0": {ARP, BLOCKED, DELETION, PORT_GROUP},
    "26.03.1": {ARP, BLOCKED, DELETION, PORT_GROUP},
    "26.03.2": {BLOCKED, PORT_GROUP},
    "26.03.3": set(),
    "26.09.0": set(),
}


def cluster_with(release, *objects, options=UNPATCHED):
    database = MemoryDatabase()
    publish_release(database, release)
    cluster = Cluster(database=database, options=options)
    cluster.apply(namespace("app"), *TENANT, *objects).run()
    return cluster


def after_a_deletion(release):
    cluster = cluster_with(release, policy("deny", "app", {"podSelector": {}}), vpc("spare"))
    cluster.delete("Vpc", "spare").run()
    return cluster


def acls(cluster, action):
    return [row for row in cluster.database.content["ACL"].values() if row["action"] == action]


def recompute_token(cluster):
    return cluster.row("NB_Global", ())["options"].get("controller_event")


def edit_nb_global(cluster, **columns):
    cluster.database.edit(lambda content: next(iter(content["NB_Global"].values())).update(columns))


def workarounds_in_nb(cluster):
    present = {
        ARP: any("arp_workaround" in str(key) for _, key in cluster.memory.row_keys()),
        BLOCKED: any("blocked" in row["match"] for row in acls(cluster, "pass")),
        DELETION: recompute_token(cluster) is not None,
    }
    return {name for name, is_present in present.items() if is_present}


@pytest.mark.parametrize("release", NEEDED)
def test_nb_and_doctor_have_the_workarounds_of_the_release(release):
    cluster = after_a_deletion(release)
    assert workarounds_in_nb(cluster) == NEEDED[release] - {PORT_GROUP}  # No port group was deleted.
    findings = examine(Facts(rows={"NB_Global": {(): cluster.row("NB_Global", ())}}))
    notes = [set(finding.objects) for finding in findings if finding.check == "ovn-workaround"]
    assert notes == ([NEEDED[release]] if NEEDED[release] else [])
    assert {finding.severity for finding in findings} <= {"note"}


def test_an_upgrade_of_northd_removes_the_rows():
    cluster = after_a_deletion("26.03.1")
    publish_release(cluster.database, "26.03.2")
    cluster.run()
    assert workarounds_in_nb(cluster) == {BLOCKED}
    publish_release(cluster.database, "26.03.3")
    cluster.run()
    assert workarounds_in_nb(cluster) == set()


@pytest.mark.parametrize("release", ["26.03.1", "26.03.3"])
def test_an_option_that_an_administrator_set_stays(release):
    cluster = cluster_with(release, vpc("spare"))
    edit_nb_global(cluster, options={**cluster.row("NB_Global", ())["options"], "controller_event": "true"})
    cluster.delete("Vpc", "spare").run()
    assert recompute_token(cluster).lower() == "true"
    assert (recompute_token(cluster) != "true") == (DELETION in NEEDED[release])


def test_the_placeholder_router_goes_with_the_last_gateway_port():
    cluster = cluster_with("26.03.1", vpc("red", enableExternal=True))
    cluster.apply(vpc("red")).run()
    assert ARP in workarounds_in_nb(cluster)
    cluster.apply(vpc("blue")).run()
    assert ARP not in workarounds_in_nb(cluster)


def test_each_deletion_of_a_switch_changes_the_option_and_other_changes_do_not():
    cluster = cluster_with("26.03.1")
    tokens = []
    for _ in range(2):
        cluster.apply(subnet("again", cidrBlock="10.9.0.0/24")).run()
        tokens.append(recompute_token(cluster))
        cluster.delete("Subnet", "again").run()
        tokens.append(recompute_token(cluster))
    cluster.delete("Pod", "app/web").run()
    assert tokens[0] is None
    assert len(set(tokens)) == 4, "the second creation follows a deletion"
    assert tokens[3] == recompute_token(cluster)


@pytest.mark.parametrize("restarts", [False, True])
def test_a_port_group_is_deleted_after_northd_has_seen_it_empty(restarts):
    cluster = cluster_with("26.03.1", policy("deny", "app", {"podSelector": {}}))

    def ports_of_groups():
        groups = cluster.database.content["Port_Group"].values()
        return [len(group["ports"]) for group in groups if group["name"].startswith("sel")]

    assert max(ports_of_groups()) == 2
    cluster.delete("NetworkPolicy", "app/deny").run()
    if restarts:
        cluster.start()
        cluster.run()
    assert set(ports_of_groups()) == {0}
    assert [row for row in acls(cluster, "drop") if "@isolated." not in row["match"]] == []
    edit_nb_global(cluster, sb_cfg=cluster.row("NB_Global", ())["nb_cfg"])
    cluster.run()
    assert ports_of_groups() == []


def test_pass_acls_are_only_below_the_tier_of_a_denying_acl():
    """In the highest tier, a pass ACL would keep a connection blocked after its denying ACL is gone."""
    options = msgspec.structs.replace(UNPATCHED, enable_anp=True)
    for kind, tiers in (("AdminNetworkPolicy", [0]), ("BaselineAdminNetworkPolicy", [0, 1, 2])):
        cluster = cluster_with("26.03.1", admin(kind, allow=False), options=options)
        assert sorted({row["tier"] for row in acls(cluster, "pass") if "blocked" in row["match"]}) == tiers
