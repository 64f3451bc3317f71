"""One more tenant costs the controller, the webhook and an agent the same work among few tenants as among many."""

from __future__ import annotations

import math
from collections import Counter

import pytest

from bench import generate
from bench.tenants import objects
from ovnbridge.compile.options import Options
from ovnbridge.compile.policies.flow_records import FlowOptions
from ovnbridge.engine.diff import Differ
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.reader import Reader
from ovnbridge.engine.world import World
from ovnbridge.model.crd.codec import convert
from ovnbridge.node.compile import WITHOUT_KUBE_PROXY
from ovnbridge.node.compile.options import OPTIONS, NodeOptions
from ovnbridge.reactor import reactor
from ovnbridge.validation import Validator
from tests.support.admission import TYPES, accepted, review
from tests.support.cluster import Cluster, key_of, node, subnet
from tests.support.memory import MemoryDatabase, publish_release, schema
from tests.support.scenarios.evpn import conf, joined
from tests.support.scenarios.nat import GATEWAY, custom

FEW, MANY = 2, 6
AS_INSTALLED = Options(
    tenancy="strict", port_security=True, nb_layout="large", features=(FlowOptions(flow_records="policies"),)
)
NODES = [node(f"n-{n}", f"192.168.0.1{n}", labels={GATEWAY: "true"}, chassis=f"c{n}") for n in range(5)]
SAME_VLAN = subnet("beside", vlan="uplink", cidrBlock="172.20.0.0/24")


def tenant(number):
    """The bench's tenant, with the other features of a VPC."""
    name = objects.tenant_name(number)
    network = objects.network(number, dual_stack=True)
    made = [*network, *objects.application(number, ["n-0"] * 4, dual_stack=True)]
    next(obj for obj in made if obj["kind"] == "Vpc")["spec"]["enableBfd"] = True
    for obj in made:
        if obj["kind"] in ("Vpc", "Subnet"):
            obj["metadata"] = joined(obj, f"{obj['kind'].lower()}-{number}")["metadata"]
    made += [conf(f"vpc-{number}", 5000 + number), conf(f"subnet-{number}", 100 + number)]
    forward = {"vpc": name, "v4Ip": "10.0.0.101", "externalPort": "80", "internalPort": "80"}
    return [
        *made,
        custom("OvnEip", f"{name}-public"),
        custom("OvnFip", name, ovnEip=f"{name}-public", ipName=f"pod-0.{name}"),
        custom("OvnDnatRule", name, ovnEip=f"{name}-external", **forward),
    ]


def published(number):
    """A LoadBalancer Service and a SwitchLBRule of a tenant."""
    name = objects.tenant_name(number)
    service = generate.service("public", name, f"10.101.0.{number + 1}", type="LoadBalancer")
    service["status"] = {"loadBalancer": {"ingress": [{"ip": f"198.51.100.{number + 1}"}]}}
    ports = [{"name": "main", "port": 80, "targetPort": 8080, "protocol": "TCP"}]
    return [
        service,
        custom("SwitchLBRule", name, namespace=name, vip="10.9.0.1", endpoints=["10.0.0.101"], ports=ports),
    ]


def counted(action):
    """Run an action, and count the units that run, what they read, and the rows that are compared."""
    work = Counter()

    def count(patch, owner, method):
        original = getattr(owner, method)

        def counting(*arguments):
            work[f"{owner.__name__}.{method}"] += 1
            return original(*arguments)

        patch.setattr(owner, method, counting)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(reactor, "SLICE", math.inf)  # The end of a slice depends on the clock, and changes the order.
        for owner, method in ((Engine, "run"), (Reader, "query"), (World, "get"), (World, "lookup"), (Differ, "diff")):
            count(patch, owner, method)
        action()
    assert work["World.get"]
    return work


def cluster_with(count):
    database = MemoryDatabase(schema(sampling=True))
    publish_release(database, "26.03.1")
    cluster = Cluster(database=database, options=AS_INSTALLED)
    cluster.apply(*NODES, *objects.uplink(dual_stack=True), SAME_VLAN).run()
    cluster.apply(*(obj for number in range(count) for obj in (*tenant(number), *published(number)))).run(batch=10_000)
    return cluster


@pytest.fixture(scope="module")
def clusters():
    return cluster_with(FEW), cluster_with(MANY)


def stored(cluster):
    return dict(cluster.api.objects)


def put(world, objects_by_key, types):
    for (kind, key), obj in objects_by_key.items():
        if kind in types:
            world.put(kind, key, convert(obj, types[kind]))


def test_the_controller_adds_and_deletes_a_tenant(clusters):
    def work(cluster):
        def add():
            cluster.apply(*tenant(50)).run(batch=10_000)

        def delete():
            for obj in reversed(tenant(50)):
                cluster.delete(*key_of(obj))
            cluster.run(batch=10_000)

        adding = counted(add)
        assert cluster.get("OvnFip", "t50")["status"]["ready"]
        deleting = counted(delete)
        assert not [key for key in cluster.memory.row_keys() if "t50" in str(key)]
        return adding, deleting

    among_few, among_many = map(work, clusters)
    assert among_many == among_few


def test_a_published_address_runs_nothing_of_other_vpcs(clusters):
    """Two queries still read each such address once: the default VPC's load balancers, and the list of all grants."""

    def work(cluster):
        cluster.apply(*tenant(52)).run(batch=10_000)
        return counted(lambda: cluster.apply(*published(52)).run())

    among_few, among_many = map(work, clusters)
    growth = among_many - among_few
    assert growth.keys() <= {"World.get", "Reader.query"}
    assert growth.total() <= 20 * (MANY - FEW)


def test_the_webhook_reviews_a_tenant(clusters):
    def work(cluster):
        validator = Validator(AS_INSTALLED)
        put(validator.world, stored(cluster), TYPES)
        validator.settle()

        def create():
            for obj in (*tenant(51), *published(51)):
                if obj["kind"] not in ("Namespace", "NetworkPolicy", "EndpointSlice"):
                    accepted(review(validator, "CREATE", obj))
                put(validator.world, {key_of(obj): obj}, TYPES)

        return counted(create)

    among_few, among_many = map(work, clusters)
    assert among_many == among_few


def test_an_agent_learns_of_a_tenant(clusters):
    types = {kind.resource.kind: kind.type for kind in WITHOUT_KUBE_PROXY.kinds}

    def work(cluster):
        world = World(WITHOUT_KUBE_PROXY.indexes)
        world.put(OPTIONS, "", NodeOptions(node_name="n-1", service_cidrs=("10.96.0.0/12",)))
        remote = {key: obj for key, obj in stored(cluster).items() if key[0] != "Pod"}
        of_tenant = {key: remote.pop(key) for key in map(key_of, tenant(0)) if key in remote}
        put(world, remote, types)
        engine = Engine(world, WITHOUT_KUBE_PROXY.units)
        engine.settle()
        put(world, of_tenant, types)
        return counted(engine.settle)

    among_few, among_many = map(work, clusters)
    assert among_many == among_few
