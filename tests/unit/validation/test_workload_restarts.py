"""Workloads stop, start, migrate and are replaced. Each pod passes the webhook, and then reaches the controller."""

from __future__ import annotations

import copy

import pytest

from ovnbridge.compile.options import Options
from ovnbridge.engine.conflicts import conflicts
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.resource import IP
from ovnbridge.validation import Validator
from tests.support.addresses import (
    address,
    events,
    ippool,
    machine,
    machine_pod,
    notes,
    owned,
    port,
    ready,
    set_pod,
    stateful_set,
    with_notes,
)
from tests.support.admission import TYPES, accepted, rejected, review, warned
from tests.support.cluster import Cluster, key_of, merged, namespace, pod, subnet

STATIC = "10.21.0.50"
MAC = "02:00:00:00:00:50"
INSTANCE = {"kind": "VirtualMachineInstance", "metadata": {"name": "db", "namespace": "a"}}
TERMINATING = {"metadata": {"finalizers": ["example.com/x"], "deletionTimestamp": "2099-01-01T00:00:00Z"}}
REQUESTS = [
    {"ip_address": STATIC},
    {"ip_address": STATIC, "mac_address": MAC, "logical_switch": "s1"},
    {"ip_pool": STATIC},
    {"ip_pool": f"{STATIC};10.21.0.1"},
]


def verdict(cluster, obj):
    validator = Validator(cluster.options)
    for (kind, key), stored in cluster.api.objects.items():
        if kind in TYPES:
            validator.world.put(kind, key, convert(stored, TYPES[kind]))
    return review(validator, "CREATE", obj)


def create(cluster, new):
    """Create a pod that the webhook must admit, and return the address that the controller gives it."""
    accepted(verdict(cluster, new))
    cluster.apply(new).run()
    return address_of(cluster, key_of(new)[1])


def address_of(cluster, key):
    annotations = notes(cluster, "Pod", key)
    return annotations["ip_address"] if annotations.get("allocated") else ""


def machine_with(**requests):
    annotations = {f"ovn.kubernetes.io/{name}": value for name, value in requests.items()}
    return machine("a/db") | {"spec": {"template": {"metadata": {"annotations": annotations}}}}


def launcher(number, **requests):
    return machine_pod(f"a/virt-launcher-db-{number}", "db", spec={"restartPolicy": "Never"}, **requests)


def replica_of(kind):
    def replica(number, **requests):
        made = pod(f"a/db-{number}x", "n-1", spec={"restartPolicy": "Never"}, **requests)
        return owned(made, kind, "db", "apps/v1") if kind else made

    return replica


WORKLOADS = {
    "VirtualMachine": ([machine_with()], launcher),
    "VirtualMachineInstance": ([INSTANCE], launcher),
    "StatefulSet": ([stateful_set("a/db")], lambda _, **requests: set_pod("a/db-0", **requests)),
    **{kind or "Pod": ([], replica_of(kind)) for kind in ("ReplicaSet", "DaemonSet", "Job", "")},
}


# -- restarts


@pytest.mark.exhaustive
@pytest.mark.parametrize("requests", REQUESTS, ids=str)
@pytest.mark.parametrize("kind", WORKLOADS)
def test_a_workload_gets_its_static_address_again(kind, requests):
    owners, new_pod = WORKLOADS[kind]
    cluster = ready(*owners)
    for number in range(2):
        new = new_pod(number, **requests)
        assert create(cluster, new) == STATIC
        cluster.delete(*key_of(new)).run()


@pytest.mark.parametrize("end", [TERMINATING, {"status": {"phase": "Failed"}}], ids=["terminating", "failed"])
@pytest.mark.parametrize("kind", [kind for kind in WORKLOADS if kind != "StatefulSet"])
def test_a_pod_is_replaced_while_its_object_exists(kind, end):
    owners, new_pod = WORKLOADS[kind]
    old, new = new_pod(0, ip_address=STATIC), new_pod(1, ip_address=STATIC)
    cluster = ready(*owners, old)
    cluster.api.patch(*key_of(old), end)
    create(cluster, new)
    cluster.api.patch(*key_of(old), {"metadata": {"finalizers": None}})
    cluster.delete(*key_of(old)).run()
    assert address_of(cluster, key_of(new)[1]) == STATIC


def test_a_machine_with_a_static_address_migrates():
    cluster = ready(machine_with(), launcher(0, ip_address=STATIC))
    target = merged(launcher(1, ip_address=STATIC), {"metadata": {"labels": {"kubevirt.io/migrationJobUID": "m"}}})
    assert create(cluster, target) == STATIC


@pytest.mark.parametrize(
    "other",
    [
        machine_pod("a/virt-launcher-clone-0", "clone", ip_address=STATIC),
        machine_pod("a/virt-launcher-d-0", "d", ip_address=STATIC),
        pod("a/db-0", "n-1", ip_address=STATIC),
        pod("a/virt-launcher-db-1", "n-1", ip_address=STATIC),
    ],
    ids=lambda other: other["metadata"]["name"],
)
def test_neither_gives_a_stopped_machines_address_to_another_workload(other):
    cluster = ready(machine_with(), launcher(0, ip_address=STATIC))
    cluster.delete("Pod", "a/virt-launcher-db-0").run()
    rejected(verdict(cluster, other), "metadata.annotations", "held by ip db.a")
    cluster.apply(other).run()
    assert address_of(cluster, key_of(other)[1]) == ""


def test_a_pod_does_not_own_the_address_of_a_pod_with_a_longer_name():
    cluster = ready(pod("a/web-1", "n-1", ip_address=STATIC))
    rejected(verdict(cluster, pod("a/web", "n-1", ip_address=STATIC)), "metadata.annotations", "held by ip web-1.a")


def test_a_static_address_in_the_subnet_of_a_named_pool_is_admitted():
    cluster = ready(subnet("far", cidrBlock="10.29.0.0/24"), ippool("far", "far", "10.29.0.8..10.29.0.9"))
    assert create(cluster, pod("a/web", "n-1", ip_pool="far", ip_address="10.29.0.9")) == "10.29.0.9"


def test_a_stopped_machine_is_renamed_with_a_second_ip_object():
    cluster = ready(machine_with(), launcher(0))
    cluster.delete("Pod", "a/virt-launcher-db-0").run()
    spec = cluster.get("IP", "db.a")["spec"] | {"podName": "renamed"}
    labels = {"ovn.kubernetes.io/ip_reserved": "true", "ovn.kubernetes.io/subnet": "s1"}
    reservation = {"kind": "IP", "metadata": {"name": "renamed.a", "labels": labels}, "spec": spec}
    warned(verdict(cluster, reservation), "held by ip db.a")
    elsewhere = merged(reservation, {"metadata": {"name": "renamed.b"}, "spec": {"namespace": "b"}})
    rejected(verdict(cluster, elsewhere), "spec.v4IpAddress", "held by ip db.a")
    cluster.apply(reservation).run()
    cluster.delete("IP", "db.a").delete("VirtualMachine", "a/db").apply(machine("a/renamed")).run()
    assert create(cluster, machine_pod("a/new", "renamed", ip_address=spec["ipAddress"])) == spec["ipAddress"]


# -- a pod and a machine with the same name

NAMESAKES = {
    "machine": (machine("a/web-0"), machine_pod("a/launcher", "web-0")),
    "pod": (None, pod("a/web-0", "n-2")),
    "StatefulSet": (stateful_set("a/web"), set_pod("a/web-0", "n-2")),
}


@pytest.mark.parametrize("stopped", [False, True])
@pytest.mark.parametrize(
    ("first", "second"),
    [("machine", "pod"), ("pod", "machine"), ("machine", "StatefulSet"), ("StatefulSet", "machine")],
)
def test_the_second_workload_of_a_name_waits(first, second, stopped):
    (first_owner, first_pod), (second_owner, second_pod) = NAMESAKES[first], NAMESAKES[second]
    policy = {"kind": "NetworkPolicy", "metadata": {"name": "p", "namespace": "a"}}
    policy["spec"] = {"podSelector": {"matchLabels": {"new": "yes"}}, "policyTypes": ["Ingress"]}
    cluster = ready(policy, *filter(None, (first_owner, second_owner)), first_pod)
    if stopped and first_owner:
        cluster.delete(*key_of(first_pod)).run()
    lease = cluster.get("IP", "web-0.a")
    second_pod = merged(second_pod, {"metadata": {"labels": {"new": "yes"}}})
    warned(verdict(cluster, second_pod), "the port name web-0.a is already used")
    assert cluster.apply(second_pod).run() == []
    assert (cluster.get("IP", "web-0.a"), address_of(cluster, key_of(second_pod)[1])) == (lease, "")
    assert "rename one of them" in events(cluster, *key_of(second_pod), "AcquireAddressFailed")[0]
    for obj in filter(None, (first_owner, first_pod)):
        cluster.delete(*key_of(obj))
    cluster.run()
    assert address_of(cluster, key_of(second_pod)[1]) == address(cluster, "web-0.a") != ""
    assert (cluster.get("IP", "web-0.a")["spec"]["podType"] == "VirtualMachine") == (second == "machine")


def test_of_two_workloads_that_start_together_one_gets_the_name():
    cluster = ready(machine("a/web-0"), NAMESAKES["machine"][1], NAMESAKES["pod"][1])
    assert sorted(bool(address_of(cluster, key)) for key in ("a/launcher", "a/web-0")) == [False, True]
    assert conflicts(cluster.engine.desired) == []


def test_a_machine_keeps_a_reservation_without_a_pod_type():
    spec = {"subnet": "s1", "podName": "db", "namespace": "a", "v4IpAddress": STATIC}
    cluster = ready(machine_with(), {"kind": "IP", "metadata": {"name": "db.a"}, "spec": spec})
    assert create(cluster, launcher(0)) == STATIC
    assert create(cluster, pod("a/db", "n-2")) == ""
    assert not events(cluster, "Pod", "a/virt-launcher-db-0")


# -- changes between two starts

MOVED = (subnet("s1", cidrBlock="10.21.0.0/24"), subnet("moved", cidrBlock="10.81.0.0/24", namespaces=["a"]))


@pytest.mark.parametrize("stops_first", [False, True])
def test_a_stopped_machine_follows_its_namespace(stops_first):
    cluster, old = ready(machine_with(), launcher(0)), key_of(launcher(0))
    if stops_first:
        cluster.delete(*old).run()
    cluster.apply(*MOVED).run()
    assert address(cluster, "db.a") == ("" if stops_first else "10.21.0.2")
    cluster.delete(*old).run()
    assert (address(cluster, "db.a"), port(cluster, "db.a")) == ("", None)
    assert create(cluster, launcher(1)) == "10.81.0.2"


def test_a_restarted_machine_follows_its_namespace_when_the_old_launcher_is_gone():
    cluster, old = ready(machine_with(), launcher(0)), key_of(launcher(0))
    cluster.apply(*MOVED).api.patch(*old, TERMINATING)
    assert (create(cluster, launcher(1)), address(cluster, "db.a")) == ("", "10.21.0.2")
    cluster.api.patch(*old, {"metadata": {"finalizers": None}})
    cluster.run()
    assert address_of(cluster, "a/virt-launcher-db-1") == "10.81.0.2"


@pytest.mark.parametrize("requests", [{"logical_switch": "s1"}, {"ip_address": STATIC}, {"ip_pool": STATIC}], ids=str)
def test_a_machine_that_requests_its_subnet_or_address_stays(requests):
    cluster = ready(machine_with(**requests), launcher(0, **requests))
    before = address(cluster, "db.a")
    cluster.apply(*MOVED).delete("Pod", "a/virt-launcher-db-0").run()
    assert create(cluster, launcher(1, **requests)) == before


def test_a_migration_does_not_follow_the_namespace():
    cluster = ready(machine_with(), launcher(0))
    before = address(cluster, "db.a")
    cluster.apply(*MOVED).run()
    assert create(cluster, with_notes(launcher(1), {"kubevirt.io/migrationJobName": "m"})) == before


def stopped(kind):
    """Return a cluster with a stopped workload, a function that returns its next pod, and its IP object's name."""
    owners, new_pod = WORKLOADS[kind]
    cluster = ready(*owners, pod("a/first", "n-1"))
    cluster.apply(new_pod(0)).run()
    cluster.delete(*key_of(new_pod(0))).delete("Pod", "a/first").run()
    cluster.start()  # A new allocation would now get the lower address.
    return cluster, new_pod, "db-0.a" if kind == "StatefulSet" else "db.a"


@pytest.mark.parametrize("kind", ["VirtualMachine", "StatefulSet"])
def test_another_mac_address_keeps_the_address(kind):
    cluster, new_pod, name = stopped(kind)
    before = address(cluster, name)
    assert create(cluster, new_pod(1, mac_address=MAC)) == before
    assert port(cluster, name)["addresses"] == {f"{MAC} {before}"}
    assert not events(cluster, "IP", name)


def test_another_mac_address_in_the_guests_spec_keeps_the_address():
    cluster, new_pod, name = stopped("VirtualMachine")
    before = address(cluster, name)
    devices = {"interfaces": [{"name": "x", "bridge": {}, "macAddress": MAC}]}
    cluster.apply(INSTANCE | {"spec": {"domain": {"devices": devices}, "networks": [{"name": "x", "pod": {}}]}})
    assert create(cluster, new_pod(1)) == before
    assert port(cluster, name)["addresses"] == {f"{MAC} {before}"}


@pytest.mark.parametrize("taken", [{"mac_address": MAC}, {"ip_address": STATIC}], ids=str)
def test_a_machine_that_requests_a_taken_value_keeps_what_it_has(taken):
    cluster, new_pod, name = stopped("VirtualMachine")
    before = cluster.get("IP", name)
    cluster.apply(pod("a/holder", "n-1", **taken)).run()
    cluster.apply(new_pod(1, **taken)).run()
    assert "holder.a" in events(cluster, "Pod", "a/virt-launcher-db-1", "AcquireAddressFailed")[0]
    assert cluster.get("IP", name) == before
    cluster.delete("Pod", "a/holder").run()
    assert taken.items() <= notes(cluster, "Pod", "a/virt-launcher-db-1").items()
    assert address_of(cluster, "a/virt-launcher-db-1") == taken.get("ip_address", before["spec"]["ipAddress"])


def test_a_standby_replica_does_not_take_the_leaders_change_for_an_edit():
    cluster, new_pod, name = stopped("VirtualMachine")
    standby = Cluster(copy.deepcopy(cluster.api))
    create(cluster, new_pod(1, mac_address=MAC))
    standby.state.source.apply(IP, name, convert(cluster.get("IP", name), TYPES["IP"]))
    standby.state.reactor.settle()
    assert not events(standby, "IP", name)


# -- pods that a backup tool restores


def restored(cluster, key, new_key):
    annotations = cluster.get("Pod", key)["metadata"]["annotations"]
    return with_notes(pod(new_key, "n-2", phase="Pending"), annotations)


@pytest.mark.parametrize("tenancy", ["open", "strict"])
@pytest.mark.parametrize(("new_key", "expected"), [("a/copy", "10.21.0.3"), ("c/web", "10.16.0.2")])
def test_a_copy_gets_a_free_address_of_its_own_namespace(new_key, expected, tenancy):
    cluster = ready(namespace("c"), pod("a/web", "n-1"), options=Options(tenancy=tenancy))
    assert create(cluster, restored(cluster, "a/web", new_key)) == expected
    assert notes(cluster, "Pod", new_key)["mac_address"] != notes(cluster, "Pod", "a/web")["mac_address"]
    assert not events(cluster, "Pod", new_key)


def test_a_restored_pod_gets_its_former_address_while_that_is_free():
    cluster = ready(pod("a/first", "n-1"), pod("a/web", "n-1"))
    before, backup = address(cluster, "web.a"), restored(cluster, "a/web", "a/web")
    cluster.delete("Pod", "a/web").run()
    assert create(cluster, backup) == before


def test_a_pod_from_another_cluster_gets_an_address():
    records = {"allocated": "true", "logical_switch": "gone", "ip_address": "192.0.2.5", "cidr": "192.0.2.0/24"}
    assert create(ready(), pod("a/web", "n-1", phase="Pending", mac_address=MAC, **records)) == "10.21.0.2"


def test_a_copy_keeps_the_originals_requests():
    cluster = ready(pod("a/fixed", "n-1", ip_address=STATIC), pod("a/placed", "n-1", logical_switch="s2"))
    assert create(cluster, restored(cluster, "a/placed", "a/placed-copy")) == "10.22.0.3,fd22::3"
    fixed = restored(cluster, "a/fixed", "a/fixed-copy")
    rejected(verdict(cluster, fixed), "metadata.annotations", "held by ip fixed.a")
    cluster.apply(fixed).run()
    assert "fixed.a" in events(cluster, "Pod", "a/fixed-copy", "AcquireAddressFailed")[0]
    cluster.delete("Pod", "a/fixed").run()
    assert address_of(cluster, "a/fixed-copy") == STATIC


def test_a_copy_from_kube_ovn_stays_in_a_subnet_that_it_must_have_requested():
    cluster = ready(subnet("far", cidrBlock="10.29.0.0/24"), pod("a/web", "n-1", logical_switch="far"))
    backup = with_notes(restored(cluster, "a/web", "a/copy"), {"ovn.ovnbridge.io/requested": None})
    assert create(cluster, backup) == "10.29.0.3"


def test_a_running_pod_without_an_ip_object_never_gets_another_address():
    cluster = ready(pod("a/web", "n-1"))
    running = merged(restored(cluster, "a/web", "a/twin"), {"status": {"phase": "Running"}})
    cluster.apply(running).run()
    assert cluster.get("Pod", "a/twin")["metadata"]["annotations"] == running["metadata"]["annotations"]
    assert events(cluster, "Pod", "a/twin", "AcquireAddressFailed")
