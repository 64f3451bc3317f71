"""Several namespaces in one tenant network."""

from __future__ import annotations

import pytest

from tests.support.cluster import pod
from tests.support.everything import noted
from tests.support.scenarios.tenant_networks import (
    APPS,
    address_of,
    cidrs,
    generated,
    guest,
    network,
    network_class,
    ready,
    status,
    subnet_of,
    tenant_cluster,
    vpc_of,
    warnings,
)

MAIN = "shop/main"
GUEST = "blog/shop"
DB = {"name": "db", "cidr": "192.168.5.0/24"}
SHARED = network(MAIN, APPS, DB, sharedWith=["blog", "plain"])


def with_db(key):
    return noted(pod(key, "n-1"), {"k8s.v1.cni.cncf.io/networks": "shop/main-db"})


def test_a_guest_gets_the_subnets_and_sees_their_status():
    cluster = tenant_cluster(guest(GUEST, MAIN), with_db("blog/p"), SHARED)
    assert ready(cluster, GUEST) == ready(cluster, MAIN) == ("True", "")
    assert address_of(cluster, "blog/p") == "10.128.0.2"
    assert address_of(cluster, "blog/p", "main-db.shop.ovn") == "192.168.5.2"
    assert cidrs(cluster, GUEST) == cidrs(cluster, MAIN)
    assert (status(cluster, MAIN)["joinedBy"], status(cluster, GUEST).get("joinedBy", [])) == (["blog"], [])


def test_an_invitation_alone_moves_no_namespace():
    cluster = tenant_cluster(SHARED, with_db("blog/p"), pod("plain/p", "n-1"))
    assert vpc_of(cluster, MAIN)["spec"]["namespaces"] == ["shop"]
    assert (address_of(cluster, "blog/p", "main-db.shop.ovn"), address_of(cluster, "plain/p")) == (None, "10.16.0.2")


def test_an_uninvited_guest_gets_nothing_and_cannot_tell_whether_the_network_exists():
    cluster = tenant_cluster(guest(GUEST, MAIN), with_db("blog/p"))
    before = status(cluster, GUEST)
    cluster.apply(network(MAIN, APPS, DB)).run()
    assert (ready(cluster, GUEST)[0], status(cluster, GUEST)) == ("NotShared", before)
    assert (address_of(cluster, "blog/p"), address_of(cluster, "blog/p", "main-db.shop.ovn")) == (None, None)


def test_the_class_must_select_a_guest_when_it_joins_and_not_afterwards():
    cluster = tenant_cluster(SHARED, guest("plain/shop", MAIN), guest(GUEST, MAIN))
    assert (ready(cluster, "plain/shop")[0], status(cluster, MAIN)["joinedBy"]) == ("NotPermitted", ["blog"])
    cluster.apply(network_class(namespaceSelector={"matchLabels": {"no": "one"}}, maxNamespaces=1)).run()
    assert (ready(cluster, GUEST), status(cluster, MAIN)["joinedBy"]) == (("True", ""), ["blog"])


def test_the_limit_of_namespaces_holds_without_the_webhook():
    cluster = tenant_cluster(network_class(maxNamespaces=2), network(MAIN, APPS, DB))
    cluster.apply(SHARED, guest(GUEST, MAIN)).run()
    assert (ready(cluster, GUEST)[0], vpc_of(cluster, MAIN)["spec"]["namespaces"]) == ("NotPermitted", ["shop"])


def test_a_guest_with_its_own_primary_network_uses_only_the_attachments():
    cluster = tenant_cluster(SHARED, network("blog/main"))
    cluster.apply(guest(GUEST, MAIN)).run()
    assert ready(cluster, GUEST)[0] == "Conflict"
    cluster.apply(guest(GUEST, MAIN, primary=False), with_db("blog/p")).run()
    assert ready(cluster, GUEST) == ("True", "")
    assert address_of(cluster, "blog/p") == cidrs(cluster, "blog/main")["apps"].replace("0/24", "2")
    assert address_of(cluster, "blog/p", "main-db.shop.ovn") == "192.168.5.2"


@pytest.mark.parametrize("side", ["owner", "owner with an invalid spec", "guest"])
def test_either_side_can_withdraw_and_no_subnet_is_invalid_meanwhile(side):
    cluster = tenant_cluster(SHARED, guest(GUEST, MAIN), pod("blog/old", "n-1"))
    if side == "guest":
        cluster.delete("TenantNetwork", GUEST)
    else:
        cluster.apply(network(MAIN, APPS, DB, className="standard" if side == "owner" else "other"))
    cluster.written.clear()
    cluster.run()
    assert [write for (kind, _), write in cluster.written if kind == "Subnet" and write.subresource] == []
    assert vpc_of(cluster, MAIN)["spec"]["namespaces"] == subnet_of(cluster, MAIN)["spec"]["namespaces"] == ["shop"]
    assert (("TenantNetwork", GUEST) in cluster.api.objects) is (side != "guest")
    cluster.apply(with_db("blog/new")).run()
    assert (address_of(cluster, "blog/new"), address_of(cluster, "blog/new", "main-db.shop.ovn")) == (None, None)
    assert address_of(cluster, "blog/old") == "10.128.0.2"
    assert "namespace blog" in warnings(cluster, "TenantNetwork", MAIN)["FormerGuest"]


def test_a_deleted_guest_stays_until_the_vpc_no_longer_lists_its_namespace():
    cluster = tenant_cluster(SHARED, guest(GUEST, MAIN))
    cluster.delete("TenantNetwork", GUEST).hear()
    cluster.write("TenantNetwork", GUEST)
    assert ("TenantNetwork", GUEST) in cluster.api.objects


def test_the_deletion_of_a_network_waits_for_the_pods_of_its_guest_and_tells_both():
    cluster = tenant_cluster(SHARED, guest(GUEST, MAIN), pod("blog/p", "n-1"))
    cluster.delete("TenantNetwork", MAIN).run()
    assert "pod blog/p" in ready(cluster, MAIN)[1]
    assert "shop/main is being deleted" in ready(cluster, GUEST)[1]
    cluster.delete("Pod", "blog/p").run()
    assert (generated(cluster), ready(cluster, GUEST)[0]) == ([], "NotShared")
