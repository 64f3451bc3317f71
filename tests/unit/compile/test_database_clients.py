"""Which pod addresses the controller publishes as clients of OVN's databases."""

from __future__ import annotations

import pytest

from ovnbridge.compile import messages
from ovnbridge.compile.options import OPEN, STRICT, Options
from tests.support.cluster import ip, namespace, node, pod, settled, subnet, vpc

GRANT, ADMIN = "ovnbridge.io/allow-databases", "ovnbridge.io/network-admin"


def granted(name, value="true", **labels):
    obj = namespace(name, **labels)
    obj["metadata"]["annotations"] = {GRANT: value} if value else {}
    return obj


def running(key, address, switch="ovn-default"):
    return pod(key, "n-1", logical_switch=switch), ip(key, switch, address)


def clients(cluster):
    annotations = cluster.get("Subnet", "join")["metadata"].get("annotations", {})
    return annotations.get("ovnbridge.io/database-clients")


@pytest.mark.parametrize("tenancy", [STRICT, OPEN])
@pytest.mark.parametrize(
    ("value", "labels", "expected"),
    [
        ("true", {}, "10.16.0.5"),
        ("", {ADMIN: "true"}, "10.16.0.5"),
        ("false", {ADMIN: "true"}, None),
        ("yes", {}, None),
        ("", {}, None),
    ],
)
def test_only_the_pods_of_a_granted_namespace_are_clients(tenancy, value, labels, expected):
    objects = (node("n-1", "192.168.0.1"), granted("cloud", value, **labels), namespace("other"))
    pods = (*running("cloud/neutron", "10.16.0.5"), *running("other/web", "10.16.0.6"))
    assert clients(settled(*objects, *pods, options=Options(tenancy=tenancy))) == expected


def test_an_address_is_withdrawn_with_its_pod():
    cluster = settled(node("n-1", "192.168.0.1"), granted("cloud"), *running("cloud/neutron", "10.16.0.5"))
    cluster.delete("Pod", "cloud/neutron").run()
    assert clients(cluster) is None


def test_an_address_in_another_vpc_grants_nothing_to_the_same_address_in_the_default_vpc():
    network = (vpc("own"), subnet("same", vpc="own", cidrBlock="10.16.0.0/24"))
    cluster = settled(node("n-1", "192.168.0.1"), granted("cloud"), *network, *running("cloud/a", "10.16.0.5", "same"))
    assert cluster.get("Pod", "cloud/a")["metadata"]["annotations"]["ovn.kubernetes.io/allocated"] == "true"
    assert clients(cluster) is None


def test_the_specific_grant_wins_when_the_message_is_full(monkeypatch):
    monkeypatch.setattr(messages, "MAX_TEXT_BYTES", 15)
    namespaces = (granted("admin", "", **{ADMIN: "true"}), granted("cloud"))
    pods = (*running("admin/tool", "10.16.0.4"), *running("cloud/neutron", "10.16.0.5"))
    cluster = settled(node("n-1", "192.168.0.1"), *namespaces, *pods)
    assert clients(cluster) == "10.16.0.5"
    reasons = [getattr(item, "reason", "") for item in cluster.engine.desired.items("Namespace", "admin")]
    assert "GrantsNotPublished" in reasons


@pytest.mark.parametrize(("room", "expected"), [(20, "10.16.0.5,10.16.0.6"), (18, None)])
def test_a_namespaces_clients_are_published_whole_or_not_at_all(monkeypatch, room, expected):
    monkeypatch.setattr(messages, "MAX_TEXT_BYTES", room)
    pods = (*running("cloud/a", "10.16.0.5"), *running("cloud/b", "10.16.0.6"))
    assert clients(settled(node("n-1", "192.168.0.1"), granted("cloud"), *pods)) == expected
