"""Each unit of the controller and of the agent raises for one object: nothing is lost, and others are served."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from ovnbridge.engine.diff import Differ
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.items import Claim, Member, Row
from ovnbridge.features import FEATURES
from ovnbridge.model.kernel import KERNEL
from ovnbridge.node.compile import WITHOUT_KUBE_PROXY
from ovnbridge.node.dataplane.tables import KernelTables
from tests.support.cluster import pod
from tests.support.containment import Planted
from tests.support.scenarios.cluster_access import agent
from tests.support.scenarios.every_kind import every_kind

SWITCH = "Planted"
"""A World table whose change runs the planted unit again."""
OF_BYSTANDER = ("blue", "n-2", "join", "ovn-cluster")


class Plant:
    """Makes one unit raise for one key, and wakes that unit if no object needs it."""

    def __init__(self, units):
        self.target = ("", "")
        self.units = tuple(map(self._planted, units))

    def _planted(self, unit):
        def run(reader, key):
            reader.get(SWITCH, unit.name)
            if self.target == (unit.name, key):
                raise Planted
            is_needed = unit.needed is None or reader.query(unit.needed)
            return unit.run(reader, key) if is_needed else ()

        return replace(unit, run=run, needed=None)


def busiest_key(engine, unit):
    """Return the key for which a unit has most to lose, or None for a table of observed state that is empty here."""

    def weight(key):
        return sum(isinstance(item, Row | Member | Claim) for item in engine.desired.snapshot_of((unit.name, key)))

    keys = [key for key in engine.world.keys(unit.table) if not key.startswith(OF_BYSTANDER)]
    return max(sorted(keys), key=weight, default=None)


def parts(rows):
    """Return each row, and each value of its columns."""
    found = set()
    for key, columns in rows.items():
        found.add(key)
        for name, value in columns.items():
            values = value.items() if isinstance(value, dict) else value if isinstance(value, frozenset) else [value]
            found.update((key, name, one) for one in values)
    return found


def stored(cluster):
    objects = {
        (key, obj["metadata"]["uid"], "deletionTimestamp" in obj["metadata"])
        for key, obj in cluster.api.objects.items()
    }
    return objects | parts({key: dict(row) for key, (row,) in cluster.memory.snapshot().items()})


def assert_a_new_pod_comes_and_goes(cluster):
    cluster.apply(pod("blue/new", "n-2")).run()
    assert cluster.get("Pod", "blue/new")["metadata"]["annotations"]["ovn.kubernetes.io/allocated"] == "true"
    assert cluster.state.replica.find("Logical_Switch_Port", "new.blue")
    cluster.delete("Pod", "blue/new").run()
    assert not cluster.state.replica.find("Logical_Switch_Port", "new.blue")
    assert ("IP", "new.blue") not in cluster.api.objects


@pytest.fixture(scope="module")
def controller():
    plant = Plant(FEATURES.units)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(FEATURES, "tables", {*FEATURES.tables, SWITCH})
        patch.setattr(FEATURES, "units", plant.units)
        yield every_kind(), plant


@pytest.mark.exhaustive
@pytest.mark.parametrize("unit", FEATURES.units, ids=lambda unit: unit.name)
def test_a_unit_of_the_controller(controller, unit):
    cluster, plant = controller
    key = busiest_key(cluster.engine, unit)
    assert key is not None or unit.table not in {kind.resource.kind for kind in FEATURES.kinds}, "add such an object"
    before = stored(cluster)
    plant.target = (unit.name, "invented" if key is None else key)
    try:
        for begin in (lambda: cluster.world.put(SWITCH, unit.name, "on"), cluster.start):
            begin()
            if key is None:
                cluster.world.put(unit.table, "invented", True)
            cluster.run()
            assert list(cluster.world.failures.by_object) == [(unit.table, plant.target[1])]
            assert_a_new_pod_comes_and_goes(cluster)
            assert before - stored(cluster) == set()
    finally:
        cluster.world.put(unit.table, "invented", None)
        cluster.run()
        plant.target = ("", "")
        cluster.world.put(SWITCH, unit.name, "off")
        cluster.run()
    assert not cluster.world.failures.by_object
    assert stored(cluster) ^ before == set()


@pytest.fixture(scope="module")
def node_world(controller):
    world = agent(controller[0], "n-1").world
    world.put(SWITCH, "", "off")
    return world


def write(engine, kernel):
    engine.settle()
    differ = Differ(desired=engine.desired, actual=kernel, facts=KERNEL, owns=lambda table, row: True)
    for key in {*kernel, *(key for key in engine.desired.row_keys() if key[0] in KERNEL)}:
        for change in differ.diff(*key):
            kernel.follow(change)
    return parts(kernel.rows)


@pytest.mark.exhaustive
@pytest.mark.parametrize("unit", WITHOUT_KUBE_PROXY.units, ids=lambda unit: unit.name)
def test_a_unit_of_the_agent(node_world, unit):
    plant = Plant(WITHOUT_KUBE_PROXY.units)
    engine = Engine(node_world.fork(), plant.units)
    kernel = KernelTables()
    before = write(engine, kernel)
    rows = set(engine.desired.row_keys())
    key = busiest_key(engine, unit)
    plant.target = (unit.name, "" if key is None else key)
    engine.world.put(SWITCH, unit.name, "on")
    assert write(engine, kernel) == before
    assert set(engine.desired.row_keys()) == rows

    restarted = Engine(engine.world.fork(), plant.units)
    restarted.settle()
    assert restarted.desired.retention.begin() == (key is not None)
    assert write(restarted, kernel) == before
    assert ("Port", "blueclient00_h") in set(restarted.desired.row_keys())
