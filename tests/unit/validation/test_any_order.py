"""The objects of each example, applied and deleted in any order, cause no rejected request and no Warning event."""

from __future__ import annotations

import random
from pathlib import Path

import pytest
import yaml

from ovnbridge.compile.options import Options
from ovnbridge.engine.items import Event
from ovnbridge.kube.events import reports_a_wait
from ovnbridge.model.crd.codec import convert
from ovnbridge.validation import Validator
from tests.support.admission import TYPES, review
from tests.support.cluster import key_of, namespace, node, settled, subnet, underlay

EXAMPLES = Path(__file__).parents[3] / "examples"
OPTIONS = Options(image="ovnbridge")
SHUFFLES = 2


def custom_resources(example):
    documents = filter(None, yaml.safe_load_all(example.read_text()))
    of_networks = ("kubeovn.io/", "k8s.cni.cncf.io/")
    return [obj for obj in documents if obj["apiVersion"].startswith(of_networks) and obj["kind"] in TYPES]


def orders(objects, seed):
    shuffled = (random.Random(f"{seed} {number}").sample(objects, len(objects)) for number in range(SHUFFLES))
    return [objects, objects[::-1], *shuffled]


def with_vips_last(objects):
    """As in Kube-OVN, the webhook rejects a Vip whose subnet does not exist."""
    return sorted(objects, key=lambda obj: obj["kind"] == "Vip")


def rejection(cluster, operation, obj):
    webhook = Validator(OPTIONS)
    for (kind, key), stored in cluster.api.objects.items():
        if kind in TYPES:
            webhook.world.put(kind, key, convert(stored, TYPES[kind]))
    verdict = review(webhook, operation, obj) if operation == "CREATE" else review(webhook, operation, None, obj)
    return None if verdict["allowed"] else verdict["status"]["message"]


def immediate_warnings(cluster):
    desired = cluster.engine.desired
    for kind, key in desired.object_keys():
        owner = cluster.world.get(kind, key)
        for item in desired.items(kind, key):
            is_warning = isinstance(item, Event) and item.type == "Warning"
            if is_warning and owner is not None and not reports_a_wait(item, deleting=owner.metadata.deleting):
                yield f"{kind} {key}: {item.reason}: {item.message}"


@pytest.mark.exhaustive
@pytest.mark.parametrize(
    "example", [path for path in sorted(EXAMPLES.glob("*.yaml")) if custom_resources(path)], ids=lambda path: path.stem
)
def test_no_order_is_rejected_or_warned_about(example):
    objects = custom_resources(example)
    namespaces = {obj["metadata"].get("namespace", "default") for obj in objects}
    problems = set()
    for order in orders(objects, example.stem):
        cluster = settled(node("node1", "172.30.0.101"), *map(namespace, namespaces), options=OPTIONS)
        for obj in with_vips_last(order):
            problems.add(rejection(cluster, "CREATE", obj))
            cluster.apply(obj).run()
            problems.update(immediate_warnings(cluster))
        for obj in order:
            if stored := cluster.api.objects.get(key_of(obj)):
                problems.add(rejection(cluster, "DELETE", stored))
                cluster.delete(*key_of(obj)).run()
            problems.update(immediate_warnings(cluster))
        assert [key_of(obj) for obj in objects if key_of(obj) in cluster.api.objects] == []
    assert problems - {None} == set()


def test_a_vlan_and_its_provider_network_stay_until_their_subnet_is_gone():
    network_and_vlan = underlay("v")
    cluster = settled(*network_and_vlan, subnet("s", vlan="v", cidrBlock="10.1.0.0/24"))
    for obj in network_and_vlan:
        cluster.delete(*key_of(obj)).run()
    assert all(key_of(obj) in cluster.api.objects for obj in network_and_vlan)
    assert cluster.row("Logical_Switch_Port", "localnet.s")["tag"] == 10
    cluster.delete("Subnet", "s").run()
    assert not any(key_of(obj) in cluster.api.objects for obj in network_and_vlan)


def test_a_provider_network_does_not_wait_for_unused_vlans():
    cluster = settled(*underlay("v", network="net1"))
    cluster.delete("ProviderNetwork", "net1").run()
    assert ("ProviderNetwork", "net1") not in cluster.api.objects
