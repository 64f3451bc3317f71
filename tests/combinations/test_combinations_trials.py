"""The parts of trials that need no lab: colliding names, additions, observations and the reduction."""

from __future__ import annotations

import contextlib
import itertools
from ipaddress import ip_address

import pytest

from tests.combinations import addresses, collisions, dense, generator, product_values, reduction, report
from tests.combinations.addresses import overlay_block
from tests.combinations.expectations import Probe
from tests.combinations.fixed_seeds import DENSE_SEEDS
from tests.combinations.installation import patches_for
from tests.combinations.model import DEFAULT_VPC, Cluster, Peering, Pod, Protocol, SecurityGroup, Subnet, Vpc
from tests.combinations.observation import Delivery, Observer
from tests.combinations.prober import Arrival, Message
from tests.combinations.steps import clusters_of, with_both_layouts
from tests.combinations.trials import Rule

CLUSTER = Cluster(
    (
        Vpc("team"),
        Subnet("a-web", "team", overlay_block(41)),
        Subnet("plant", DEFAULT_VPC, addresses.PLANT),
        SecurityGroup("web-db"),
        Pod("server", "a-web", 20, "node1"),
    )
)


@pytest.mark.parametrize(
    ("name", "objects"),
    [
        ("localnet.plant", {"pod": "localnet", "namespace": "plant"}),
        ("team-a-web", {"vpc": "team-a", "subnet": "web"}),
        ("ovn.sg.web.db", {"group": "web.db"}),
        ("node-node1", {"vpc": "node", "subnet": "node1"}),
    ],
)
def test_the_search_finds_names_that_collide(name, objects):
    assert (name, objects) in itertools.chain(*collisions.collisions_of(CLUSTER).values())


def test_the_search_knows_each_parameter_of_the_name_functions():
    parameters = {name for _, names in product_values.name_functions().values() for name in names}
    assert parameters == {*collisions.ROLES, *collisions.CONSTANTS}


def test_the_reserved_values_include_those_of_kube_ovn():
    assert {"localnet", "node", "u2o-interconnection"} <= set(product_values.reserved_words())
    assert {29000, 30000, 31000} <= set(product_values.router_priorities())


def test_an_addition_extends_lists_and_can_be_undone():
    stored = {"spec": {"routes": [1], "mode": "a", "other": 1}}
    patch, undo = patches_for(stored, {"spec": {"routes": [2], "mode": "b", "new": True}})
    assert patch == {"spec": {"routes": [1, 2], "mode": "b", "new": True}}
    assert undo == {"spec": {"routes": [1], "mode": "a", "new": None}}


class LossyProber:
    """Loses the first packets. The pod `server` gets all later ones, and its replies are lost."""

    def __init__(self, losses):
        self._losses = losses

    def new_message(self):
        return Message(0)

    async def open(self, probe):
        return contextlib.nullcontext()

    async def send(self, probe, client, message, seconds):
        self._losses -= 1
        if self._losses < 0:
            message.arrivals.append(Arrival("server", None))


async def test_a_likely_delivery_outlasts_lost_packets_and_a_lost_reply_is_seen():
    probe = Probe("node1", ip_address("10.41.0.20"), Protocol.UDP, 7090)
    request, reply = Delivery(probe, "a-web", False), Delivery(probe, "a-web", True)
    assert await Observer(LossyProber(3), CLUSTER, [probe]).observe({request, reply}, 1) == {request}


@pytest.mark.parametrize("seed", range(5))
def test_a_seed_always_gives_the_same_dense_scenario(seed):
    assert report.scenario_text(dense.generate(seed)) == report.scenario_text(dense.generate(seed))


@pytest.mark.parametrize("source", [dense, generator])
def test_each_scenario_of_a_search_compares_the_layouts_once(source):
    rules = [trial.rule for step in with_both_layouts(source.generate(0)) for trial in step.trials]
    assert rules.count(Rule.LAYOUTS_AGREE) == 1


def test_the_dense_seeds_cover_what_the_long_scenarios_lack():
    clusters = [cluster for seed in DENSE_SEEDS for cluster in clusters_of(dense.generate(seed))]
    items = [item for cluster in clusters for item in cluster]
    assert any(isinstance(item, Pod) and item.from_vip for item in items)
    assert any(isinstance(item, Subnet) and item.mtu for item in items)
    assert any(isinstance(item, Peering) and DEFAULT_VPC in item.vpcs for item in items)


async def test_a_reduction_keeps_only_the_part_that_fails():
    steps = dense.generate(0)
    culprit = steps[-1].trials[0].parts[5]

    async def still_fails(candidate):
        return any(culprit in trial.parts for step in candidate for trial in step.trials)

    (step,) = await reduction.reduce(steps, still_fails)
    assert [trial.parts for trial in step.trials] == [(culprit,)]
