"""What an exception in a unit, a query, an index or a decoder does to its own object and to the others."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from ovnbridge.compile.options import Options
from ovnbridge.engine.check import Check
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.extensions import checked
from ovnbridge.engine.failures import CONTAINED
from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Absent, Member, Spec
from ovnbridge.engine.reader import Unit
from ovnbridge.engine.world import Index, World
from ovnbridge.features import FEATURES
from ovnbridge.model.kube import ConfigMap
from ovnbridge.model.meta import ObjectMeta
from ovnbridge.operations.policy.check import Checker, check
from tests.support.admission import review, validator_of
from tests.support.cluster import merged, namespace, node, pod, settled
from tests.support.containment import Planted, take_unplanted
from tests.support.everything import made, noted

# -- Joins and indexes


def put(world, **values):
    for name, value in values.items():
        world.put("ConfigMap", name, value and ConfigMap(metadata=ObjectMeta(name=name), data={"value": value}))


def value_of(config):
    if config.data["value"] == "bad":
        raise Planted
    return config.data["value"]


def all_values(reader):
    return tuple(map(value_of, reader.all(ConfigMap)))


def one_value(reader, name):
    return value_of(reader.get(ConfigMap, name))


def names(reader):
    return tuple(reader.keys("ConfigMap"))


JOINS = {
    "in the unit": all_values,
    "in a query": lambda reader: reader.query(all_values),
    "with a query for each": lambda reader: [reader.query(one_value, name) for name in reader.query(names)],
}


def joined(values):
    def run(reader, _):
        found = values(reader)
        yield from (Member("Address_Set", "all", "addresses", value) for value in found)
        if "2" not in found:
            yield Absent("Deployment", "for-2")

    world = World()
    world.put("Options", "", True)
    return Engine(world, [Unit("join", "Options", run)])


def members(engine):
    engine.settle()
    return set(engine.desired.members("Address_Set", "all").get("addresses", ()))


@pytest.mark.parametrize("join", JOINS)
def test_a_join_keeps_what_it_had_of_the_bad_object_and_follows_the_others(join, caplog):
    engine = joined(JOINS[join])
    put(engine.world, a="1", b="2", c="3")
    assert members(engine) == {"1", "2", "3"}
    put(engine.world, b="bad")
    assert members(engine) == {"1", "2", "3"}
    put(engine.world, a=None, d="4")
    assert members(engine) == {"2", "3", "4"}
    assert not engine.desired.items("Deployment", "for-2")
    assert not any(Check(engine).steps())
    assert [(line.key, bool(line.exc_info)) for line in caplog.records if line.msg == CONTAINED] == [("b", True)]
    put(engine.world, b="5")
    assert members(engine) == {"3", "4", "5"}
    assert engine.desired.items("Deployment", "for-2")
    assert not engine.world.failures.by_object


@pytest.mark.parametrize("join", JOINS)
def test_a_text_from_a_join_keeps_the_last_value_of_the_bad_object(join):
    def run(reader, _):
        yield Spec("NodeMessage", "all", {"text": ",".join(JOINS[join](reader))})

    def text():
        engine.settle()
        (item,) = engine.desired.items("NodeMessage", "all")
        return item.fields["text"]

    world = World()
    world.put("Options", "", True)
    engine = Engine(world, [Unit("join", "Options", run)])
    texts = []
    for change in ({"a": "1", "b": "2"}, {"a": "bad"}, {"b": "3", "c": "bad"}, {"a": "4"}, {"a": "bad"}, {"a": None}):
        put(world, **change)
        texts.append(text())
    assert texts == ["1,2", "1,2", "1,3", "4,3", "4,3", "3"]


def test_a_join_finds_several_bad_objects_among_many():
    engine = joined(all_values)
    put(engine.world, **{str(number): str(number) if number % 400 else "bad" for number in range(1000)})
    assert len(members(engine)) == 997
    assert {failure.key for failure in engine.world.failures} == {"0", "400", "800"}


def test_an_index_keeps_the_entries_of_the_last_version():
    world = World([Index("values", "ConfigMap", lambda config: [value_of(config)])])
    put(world, a="1", b="1")
    put(world, a="bad")
    assert set(world.lookup("values", "1")) == {"a", "b"}
    assert [failure.key for failure in world.failures] == ["a"]
    put(world, a=None)
    assert set(world.lookup("values", "1")) == {"b"}
    assert not world.failures.by_object


@pytest.mark.parametrize(
    ("run", "error"),
    [
        (lambda reader, key: ["a text"], "TypeError"),
        (lambda reader, key: [Member("Address_Set", "all", "addresses", [])], "TypeError"),
        (lambda reader, key: [Member("Adress_Set", "all", "addresses", "1")], "ValueError"),
        (lambda reader, key: reader.get("ConfigMaps", key) or (), "UnknownTable"),
    ],
)
def test_the_slip_of_an_extension_is_contained_and_would_fail_a_test(run, error, errors_file):
    world = World(tables={"ConfigMap"})
    put(world, a="1")
    Engine(world, checked(Feature(name="other", units=(Unit("other", "ConfigMap", run),))).units).settle()
    (entry,) = take_unplanted(errors_file)
    assert entry.startswith(f"{error} in unit other of ConfigMap a\nTraceback")


# -- Policies


@pytest.fixture
def cluster(monkeypatch):
    """A unit raises for an object that names it in the annotation `fails`."""

    def planted(unit):
        def run(reader, key):
            metadata = getattr(reader.get(unit.table, key), "metadata", None)
            if metadata is not None and metadata.annotation("fails") == unit.name:
                raise Planted
            return unit.run(reader, key)

        return replace(unit, run=run)

    monkeypatch.setattr(FEATURES, "units", tuple(map(planted, FEATURES.units)))
    pods = map(labelled, ("a/web", "a/client", "b/web"))
    return settled(namespace("a"), namespace("b"), node("n-1", "192.168.0.11"), *pods, options=Options(enable_anp=True))


def labelled(key, **notes):
    return merged(pod(key, "n-1", **notes), {"metadata": {"labels": {"app": key.partition("/")[2]}}})


def failing(obj, unit="network-policy"):
    return noted(obj, {"fails": unit})


def reaches(cluster, source, target):
    cluster.run()
    return check(Checker(cluster.state), source, target, "80").value.allowed


def app(name):
    return {"podSelector": {"matchLabels": {"app": name}}}


def admin_denial(source):
    rule = {"action": "Deny", "from": [{"pods": {"namespaceSelector": {}, **source}}]}
    return made("AdminNetworkPolicy", "deny", priority=1, subject={"namespaces": {}}, ingress=[rule])


POLICY = made("NetworkPolicy", "a/web", **app("web"), ingress=[{"from": [app("client")]}])


def test_a_new_policy_isolates_only_the_pods_that_it_selects_until_it_compiles(cluster):
    cluster.apply(failing(POLICY))
    assert not reaches(cluster, "a/client", "a/web")
    assert reaches(cluster, "a/web", "a/client")
    assert reaches(cluster, "a/client", "b/web")
    cluster.apply(POLICY)
    assert reaches(cluster, "a/client", "a/web")


def test_a_dry_run_and_a_new_admin_policy_cut_off_nothing(cluster):
    cluster.apply(failing(noted(POLICY, {"ovn.kubernetes.io/dry_run": "true"})))
    cluster.apply(failing(admin_denial(app("web")), "policy-AdminNetworkPolicy"))
    assert reaches(cluster, "b/web", "a/web")
    assert len(cluster.world.failures.by_object) == 2


def test_an_admin_policy_keeps_denying_its_former_peers(cluster):
    cluster.apply(admin_denial(app("client"))).run()
    (name,) = (
        key for key in cluster.state.replica.keys("Address_Set") if key.startswith("sel") and key.endswith(".v4")
    )
    cluster.apply(failing(admin_denial({"podSelector": {}}), "policy-AdminNetworkPolicy")).run()
    cluster.start()
    cluster.run()
    assert cluster.row("Address_Set", name)["addresses"] == {cluster.get("IP", "client.a")["spec"]["ipAddress"]}


def test_a_new_security_group_allows_nothing(cluster):
    group = made("SecurityGroup", "guard", {"ovnbridge.io/namespaces": "*"})
    cluster.apply(failing(group, "security-group"), labelled("a/member", security_groups="guard"))
    assert not reaches(cluster, "a/client", "a/member")


def test_a_pod_gets_no_port_while_its_policies_are_unknown(cluster):
    cluster.apply(POLICY, failing(labelled("a/new"), "pod-policies")).run()
    assert not cluster.state.replica.find("Logical_Switch_Port", "new.a")
    cluster.api.patch("Pod", "a/new", {"metadata": {"annotations": {"fails": None}}})
    cluster.run()
    assert cluster.state.replica.find("Logical_Switch_Port", "new.a")


def test_what_was_deleted_before_the_start_goes_when_the_failure_ends(cluster):
    def left():
        cluster.run()
        return ("IP", "web.b") in cluster.api.objects, bool(cluster.state.replica.find("Logical_Switch_Port", "web.b"))

    cluster.apply(failing(POLICY)).delete("Pod", "b/web").start()
    assert left() == (True, True)
    cluster.delete("NetworkPolicy", "a/web")
    assert left() == (False, False)
    assert not list(cluster.state.replica.keys("ACL"))


@pytest.mark.usefixtures("cluster")
def test_the_webhook_warns_and_still_applies_the_other_units():
    validator = validator_of(namespace("a"))
    answer = review(validator, "CREATE", obj=failing(labelled("a/new"), "pod-policies"))
    assert answer["allowed"]
    assert "unit pod-policies failed" in answer["warnings"][0]
    assert not review(validator, "CREATE", obj=failing(labelled("a/new", ip_address="x"), "pod-policies"))["allowed"]
