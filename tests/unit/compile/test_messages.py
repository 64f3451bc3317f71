"""The messages for the nodes fit into their objects, and reach agents with and without the CRD."""

from __future__ import annotations

import json

import pytest

from ovnbridge.compile.messages import Message, listing, publishing
from ovnbridge.compile.options import UNKNOWN_KINDS, Options
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.grants import published_grants
from ovnbridge.engine.items import Annotations, Event
from ovnbridge.engine.reader import Reader
from ovnbridge.engine.world import World
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.meta import ObjectMeta
from ovnbridge.roles.controller_flags import FLAGS, compile_options
from ovnbridge.settings import parse
from tests.support.cluster import Cluster, namespace, settled
from tests.support.scenarios.cluster_access import TWINS, agent, annotated

GRANTED = annotated(namespace("shop"), external_ips="203.0.113.0/24")
ANNOTATIONS_LIMIT = 256 * 1024
"""TotalAnnotationSizeLimitB of Kubernetes."""
ETCD_LIMIT = 1536 * 1024


def test_seven_full_messages_fit_into_their_objects_and_into_the_annotations():
    def compose(reader, most_bytes):
        return listing(reader, ['"' * 40] * 50_000, most_bytes, "Full", "the list is full")

    world = World()
    world.put("Options", "", Options())
    world.put("Subnet", "join", Subnet(metadata=ObjectMeta(name="join")))
    engine = Engine(world, publishing(*(Message(f"ovnbridge.io/m{number}", compose) for number in range(7))).units)
    engine.settle()
    for number in range(7):
        (wanted,) = engine.desired.items("NodeMessage", f"m{number}")
        assert 1_000_000 < len(json.dumps(wanted.body)) < ETCD_LIMIT
    of_join = engine.desired.items("Subnet", "join")
    (values,) = (item.values for item in of_join if isinstance(item, Annotations))
    assert 200_000 < sum(map(len, (*values, *values.values()))) < ANNOTATIONS_LIMIT
    assert {item.reason for item in of_join if isinstance(item, Event)} == {"Full", "AnnotationIsFull"}


def options(*flags):
    return compile_options(parse(FLAGS, ["--tenancy=strict", *flags], prog="controller")[0])


def rules_of(cluster):
    return agent(cluster, "n-1").desired.snapshot()


@pytest.mark.parametrize("has_crd", [True, False])
def test_either_channel_alone_gives_the_agent_the_same_rules(has_crd):
    cluster = settled(*TWINS, GRANTED, options=options())
    with_both = rules_of(cluster)
    if not has_crd:
        cluster.api.objects = {key: obj for key, obj in cluster.api.objects.items() if key[0] != "NodeMessage"}
    cluster = Cluster(cluster.api, cluster.database, options("--message-annotations=false"))
    cluster.world.put(UNKNOWN_KINDS, "NodeMessage", None if has_crd else True)
    cluster.run()
    assert (("NodeMessage", "access-facts") in cluster.api.objects) == has_crd
    assert ("ovnbridge.io/access-facts" in cluster.get("Subnet", "join")["metadata"]["annotations"]) != has_crd
    assert rules_of(cluster) == with_both

    def may_take(name):
        return Reader(agent(cluster, "n-1")).query(published_grants, name).may_take("203.0.113.9")

    assert (may_take("shop"), may_take("red")) == (True, False)
    cluster.apply(annotated(namespace("shop"), external_ips="")).run()
    assert not may_take("shop")
