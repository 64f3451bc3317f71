"""The ports of a virtual machine through KubeVirt's steps of a live migration, and the guest's own settings."""

from __future__ import annotations

import itertools
import math
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from ovnbridge.compile.options import Options
from ovnbridge.engine.conflicts import conflicts
from ovnbridge.engine.diff import Update
from ovnbridge.model.ovn import Ref
from ovnbridge.reactor import reactor
from tests.support.addresses import (
    S1,
    address,
    attachment,
    events,
    machine,
    machine_pod,
    notes,
    owned,
    port,
    with_notes,
)
from tests.support.cluster import Cluster, Json, merged, namespace, node, pod, settled, subnet

VMI = "VirtualMachineInstance"
NODES = [node(f"n-{n}", f"192.168.0.1{n}", chassis=f"c{n}") for n in (1, 2, 3)]
STORAGE = (
    attachment("a/storage", {"type": "kube-ovn", "provider": "storage.a.ovn"}),
    subnet("storage", cidrBlock="10.50.0.0/24", provider="storage.a.ovn"),
)
ATTACHED = {"k8s.v1.cni.cncf.io/networks": "storage"}
SECOND = "vm.a.storage.a.ovn"
READY = {"targetNodeDomainReadyTimestamp": "2026-01-01T00:10:00Z"}


def on(chassis: str) -> dict[str, str]:
    return {"requested-chassis": chassis}


def between(source: str, target: str) -> dict[str, str]:
    return {"requested-chassis": f"{source},{target}", "activation-strategy": "rarp"}


def instance(**interface: Any) -> Json:
    spec = {"domain": {"devices": {"interfaces": [{"name": "x", **interface}]}}, "networks": [{"name": "x", "pod": {}}]}
    return {"kind": VMI, "metadata": {"name": "vm", "namespace": "a"}, "spec": spec}


class Site:
    """A machine that runs in the pod l0 on n-1. The pod of migration N is lN, and is N minutes younger."""

    def __init__(self, first: dict[str, str] | None = None, vmi: Json | None = None, **options: Any) -> None:
        objects = (namespace("a"), *NODES, S1, *STORAGE, machine("a/vm"), vmi or instance())
        self.cluster = settled(*objects, options=Options(**options))
        self.launch(0, "n-1", first)
        self.status(nodeName="n-1")

    def launch(self, number: int, where: str, annotations: dict[str, str] | None = None) -> None:
        made = with_notes(machine_pod(f"a/l{number}", "vm", where), annotations or {})
        if number:
            made = with_notes(made, {"kubevirt.io/migrationJobName": f"m{number}"})
            labels = {"kubevirt.io/migrationJobUID": f"m{number}", "kubevirt.io/nodeName": "n-1"}
            made = merged(made, {"metadata": {"labels": labels}})
        self.cluster.api.create(merged(made, {"spec": {"restartPolicy": "Never"}}))
        self.patch(number, metadata={"creationTimestamp": f"2026-01-01T00:{number:02}:00Z"})

    def patch(self, number: int, **parts: Any) -> None:
        self.cluster.api.patch("Pod", f"a/l{number}", parts)

    def status(self, **fields: Any) -> None:
        self.cluster.api.patch(VMI, "a/vm", {"status": fields})

    def steps(self, number: int, source: int, target: int) -> Iterator[tuple[int, dict[str, str]]]:
        """Make each change of a migration, and yield the node and the port options that must follow."""
        both = between(f"c{source}", f"c{target}")
        self.launch(number, "")
        yield source, on(f"c{source}")
        self.patch(number, spec={"nodeName": f"n-{target}"})
        yield source, both
        self.status(migrationState=None)
        self.status(migrationState={"migrationUid": f"m{number}", "targetNode": f"n-{target}"})
        yield source, both
        self.status(migrationState=READY)
        yield target, on(f"c{target}")
        self.status(nodeName=f"n-{target}", migrationState={"completed": True})
        yield target, on(f"c{target}")
        self.patch(number - 1, status={"phase": "Succeeded"})
        yield target, on(f"c{target}")

    def options(self, name: str = "vm.a") -> dict[str, str]:
        self.cluster.run()
        return dict(self.cluster.row("Logical_Switch_Port", name)["options"])


@pytest.mark.exhaustive
@pytest.mark.parametrize("restart", [False, True])
def test_ten_migrations(restart: bool) -> None:
    site = Site()
    cluster = site.cluster
    assert site.options() == on("c1")
    before = cluster.get("IP", "vm.a")["metadata"]["uid"], cluster.row("Logical_Switch_Port", "vm.a")["addresses"]
    route = [1, 2, 1, 2, 3, 1, 3, 2, 3, 2, 1]
    for number in range(1, len(route)):
        for where, options in site.steps(number, route[number - 1], route[number]):
            assert site.options() == options
            if restart:
                cluster.start()
                assert cluster.run() == []
            lease = cluster.get("IP", "vm.a")
            assert (
                lease["spec"]["nodeName"] == lease["metadata"]["labels"]["ovn.kubernetes.io/node-name"] == f"n-{where}"
            )
            assert (lease["metadata"]["uid"], cluster.row("Logical_Switch_Port", "vm.a")["addresses"]) == before
            for group in ("node.n", "s1.n"):
                assert [n for n in (1, 2, 3) if cluster.row("Port_Group", f"{group}.{n}")["ports"]] == [where]
            assert conflicts(cluster.engine.desired) == []


@pytest.mark.parametrize("first", ["the engine", "the source pod's write", "an earlier comparison"])
def test_the_port_stays_while_it_passes_from_one_pod_to_the_other(first: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """The host is so busy that the committer runs after each step of the engine."""
    site = Site()
    cluster, state = site.cluster, site.cluster.state
    spec = {"podSelector": {}, "policyTypes": ["Ingress"]}
    cluster.run()
    other_groups = set(cluster.database.rows["Port_Group"])
    cluster.apply({"kind": "NetworkPolicy", "metadata": {"name": "deny", "namespace": "a"}, "spec": spec}).run()
    (of_policy,) = cluster.database.rows["Port_Group"].keys() - other_groups
    row = ("Logical_Switch_Port", "vm.a")

    def check() -> None:
        assert state.replica.existing(Ref(*row)) in cluster.database.rows["Port_Group"][of_policy]["ports"]

    def settle() -> None:
        if first == "the source pod's write":
            state.reactor.items("Pod", f"a/l{number - 1}")
            cluster.commit(each=check)
        more = True
        while more:
            more = state.reactor.run_slice()
            if first == "an earlier comparison":
                state.reactor.touch_rows([row])
            cluster.commit(each=check)

    monkeypatch.setattr(reactor, "SLICE", 0)
    monkeypatch.setattr(reactor, "_STEPS", 1)
    monkeypatch.setattr(reactor, "MAX_DELAY_SECONDS", math.inf)
    monkeypatch.setattr(state.reactor, "settle", settle)
    for number, (source, target) in enumerate([(1, 2), (2, 1)], 1):
        for _, options in site.steps(number, source, target):
            assert site.options() == options


FAILED = {"migrationUid": "m1", "targetNode": "n-2", "failed": True, "completed": True}
ENDS: dict[str, Callable[[Site], object]] = {
    "failed": lambda site: site.status(migrationState=FAILED),
    "failed after the guest resumed": lambda site: site.status(migrationState=FAILED | READY),
    "cancelled before the target is ready": lambda site: site.patch(
        1, metadata={"finalizers": ["x"], "deletionTimestamp": "2099-01-01T00:00:00Z"}
    ),
    "the target crashed": lambda site: site.patch(1, status={"phase": "Failed"}),
}


@pytest.mark.parametrize("end", ENDS.values(), ids=ENDS.keys())
def test_a_migration_ends_early_and_is_repeated(end: Callable[[Site], object]) -> None:
    site = Site()
    site.launch(1, "n-2")
    assert site.options() == between("c1", "c2")
    end(site)
    assert site.options() == on("c1")
    assert site.cluster.get("IP", "vm.a")["spec"]["nodeName"] == "n-1"
    site.launch(2, "n-3")
    assert site.options() == between("c1", "c3")


def test_the_port_requests_one_chassis_between_two_migrations_also_after_an_outage() -> None:
    site = Site()
    steps = site.steps(1, 1, 2)
    next(steps), next(steps)
    assert site.options() == between("c1", "c2")
    list(steps)
    site.launch(2, "n-1")
    site.cluster.start()
    updates = [change for change in site.cluster.run() if isinstance(change, Update) and change.key == "vm.a"]
    assert [change.columns["options"] for change in updates] == [on("c2"), between("c2", "c1")]


@pytest.mark.parametrize("left", [on("n-2"), between("n-2", "n-1")])
def test_options_that_kube_ovn_left_are_corrected(left: dict[str, str]) -> None:
    site = Site()
    site.cluster.run()
    uuid = site.cluster.memory.uuid_of(Ref("Logical_Switch_Port", "vm.a"))
    site.cluster.database.edit(lambda content: content["Logical_Switch_Port"][uuid].update(options=left))
    site.cluster.start()
    assert site.cluster.row("Logical_Switch_Port", "vm.a")["options"] == left
    assert site.options() == on("c1")


def test_a_volume_attachment_pod_is_not_a_target() -> None:
    site = Site()
    volume = owned(pod("a/hp-volume-x", "n-2"), "Pod", "l0", "v1")
    site.cluster.apply(merged(volume, {"metadata": {"labels": {"kubevirt.io/migrationJobUID": "m1"}}}))
    assert site.options() == on("c1")
    assert address(site.cluster, "hp-volume-x.a") not in ("", address(site.cluster, "vm.a"))


def test_a_stopped_machine_starts_on_another_node() -> None:
    site = Site()
    site.launch(1, "n-2")
    assert site.options() == between("c1", "c2")
    site.cluster.delete("Pod", "a/l0").delete("Pod", "a/l1").delete(VMI, "a/vm")
    assert site.options() == {}
    site.cluster.apply(instance(), machine_pod("a/again", "vm", "n-3"))
    assert site.options() == on("c3")
    assert site.cluster.get("IP", "vm.a")["spec"]["nodeName"] == "n-3"


def test_a_restarted_machine_does_not_wait_for_its_terminating_pod() -> None:
    site = Site()
    site.patch(0, metadata={"finalizers": ["x"], "deletionTimestamp": "2099-01-01T00:00:00Z"})
    site.cluster.delete(VMI, "a/vm").apply(instance(), machine_pod("a/z", "vm", "n-3"))
    assert site.options() == on("c3")


def test_all_interfaces_change_in_one_commit() -> None:
    site = Site(ATTACHED)
    assert site.options(SECOND) == on("c1")
    site.launch(1, "n-2", ATTACHED)
    seen = []

    def look() -> None:
        seen.append([site.cluster.row("Logical_Switch_Port", name)["options"] for name in ("vm.a", SECOND)])

    site.cluster.run(each=look)
    assert seen[-1] == [between("c1", "c2")] * 2
    assert all(first == second for first, second in seen)


def test_a_network_that_only_the_target_has_is_bound_to_the_target_and_not_blocked() -> None:
    site = Site()
    site.launch(1, "n-2", ATTACHED)
    assert (site.options(), site.options(SECOND)) == (between("c1", "c2"), on("c2"))
    assert site.cluster.get("IP", SECOND)["spec"]["nodeName"] == "n-2"


def test_a_network_that_is_plugged_into_the_running_launcher_migrates_with_the_others() -> None:
    site = Site()
    site.cluster.run()
    site.patch(0, metadata={"annotations": ATTACHED})
    assert site.options(SECOND) == on("c1")
    site.launch(1, "n-2", ATTACHED)
    assert site.options() == site.options(SECOND) == between("c1", "c2")


def test_an_unplugged_network_is_released_when_no_launcher_has_it() -> None:
    site = Site(ATTACHED)
    site.cluster.run()
    *during, _ = (site.options(SECOND) if number < 5 else None for number, _ in enumerate(site.steps(1, 1, 2)))
    assert during == [on("c1")] * 5
    site.cluster.run()
    assert (address(site.cluster, SECOND), port(site.cluster, SECOND)) == ("", None)


def test_a_target_with_another_static_address_gets_the_machines_address() -> None:
    site = Site()
    site.cluster.run()
    site.launch(1, "n-2", {"ovn.kubernetes.io/ip_address": "10.21.0.99"})
    site.cluster.run()
    assert notes(site.cluster, "Pod", "a/l1")["ip_address"] == address(site.cluster, "vm.a") == "10.21.0.2"


def test_the_flag_turns_the_options_off() -> None:
    site = Site(enable_live_migration_optimize=False)
    assert [site.options() for _ in site.steps(1, 1, 2)] == [{}] * 6


def test_a_migration_without_keep_vm_ip_is_reported() -> None:
    site = Site(keep_vm_ip=False)
    site.cluster.run()
    assert events(site.cluster, VMI, "a/vm") == []
    site.launch(1, "n-2")
    site.cluster.run()
    assert "--keep-vm-ip=true" in events(site.cluster, VMI, "a/vm", "AddressNotKept")[0]


def test_a_clone_with_the_originals_static_address_gets_an_event() -> None:
    site = Site({"ovn.kubernetes.io/ip_address": "10.21.0.9"})
    site.cluster.run()
    site.cluster.apply(machine("a/clone"), machine_pod("a/copy", "clone", "n-2", ip_address="10.21.0.9"))
    assert site.options() == on("c1")
    assert (address(site.cluster, "vm.a"), address(site.cluster, "clone.a")) == ("10.21.0.9", "")
    assert "10.21.0.9" in events(site.cluster, "Pod", "a/copy", "AcquireAddressFailed")[0]


# -- the guest's settings


def started(vmi: Json) -> Cluster:
    cluster = Site(vmi=vmi).cluster
    cluster.run()
    return cluster


@pytest.mark.parametrize(
    ("binding", "taken"),
    [
        ({"bridge": {}}, True),
        ({"binding": {"name": "l2bridge"}}, True),
        ({"masquerade": {}}, False),
        ({"binding": {"name": "passt"}}, False),
    ],
)
def test_the_mac_address_of_the_spec(binding: Json, taken: bool) -> None:
    cluster = started(instance(macAddress="DE-AD-00-00-BE-AF", **binding))
    assert (notes(cluster, "Pod", "a/l0")["mac_address"] == "de:ad:00:00:be:af") is taken
    assert events(cluster, VMI, "a/vm") == []


def test_a_mac_address_that_differs_from_the_annotation_is_reported() -> None:
    site = Site(
        {"ovn.kubernetes.io/mac_address": "02:00:00:00:00:01"}, instance(bridge={}, macAddress="02:00:00:00:00:02")
    )
    site.cluster.run()
    (message,) = events(site.cluster, VMI, "a/vm", "MACAddressMismatch")
    assert "02:00:00:00:00:01" in message
    assert "02:00:00:00:00:02" in message


@pytest.mark.parametrize("name", ["storage", "a/storage"])
def test_the_mac_address_and_the_dhcp_check_of_a_default_network_from_multus(name: str) -> None:
    vmi = instance(binding={"name": "managedtap"}, macAddress="de:ad:00:00:be:af")
    vmi["spec"]["networks"] = [{"name": "x", "multus": {"networkName": name, "default": True}}]
    cluster = Site({"v1.multus-cni.io/default-network": name}, vmi).cluster
    cluster.run()
    assert cluster.get("IP", SECOND)["spec"]["macAddress"] == "de:ad:00:00:be:af"
    (message,) = events(cluster, VMI, "a/vm")
    assert "managedTap in subnet storage" in message


def test_each_interface_on_an_attachment_has_its_own_mac_address() -> None:
    """KubeVirt names the pod's interface `pod`, and the first 11 digits of the SHA-256 of the network's name."""
    vmi = instance(bridge={})
    links = {"one": "pod7692c3ad354", "two": "pod3fc4ccfe745"}
    for number, name in enumerate(links, 1):
        interface = {"name": name, "bridge": {}, "macAddress": f"02:00:00:00:00:0{number}"}
        vmi["spec"]["domain"]["devices"]["interfaces"].append(interface)
        vmi["spec"]["networks"].append({"name": name, "multus": {"networkName": "storage"}})
    cluster = Site({"k8s.v1.cni.cncf.io/networks": ",".join(f"storage@{link}" for link in links.values())}, vmi).cluster
    cluster.run()
    macs = [cluster.get("IP", f"{SECOND}.{link}")["spec"]["macAddress"] for link in links.values()]
    assert macs == ["02:00:00:00:00:01", "02:00:00:00:00:02"]


def test_a_malformed_mac_address_is_reported_on_the_pod() -> None:
    cluster = started(instance(bridge={}, macAddress="none"))
    assert events(cluster, "Pod", "a/l0", "AcquireAddressFailed") == ["'none' is not a MAC address"]


def test_managed_tap_without_dhcp_is_reported() -> None:
    cluster = started(instance(binding={"name": "managedtap"}))
    assert "spec.enableDHCP" in events(cluster, VMI, "a/vm", "DHCPDisabled")[0]
    cluster.api.patch("Subnet", "s1", {"spec": {"enableDHCP": True}})
    cluster.run()
    assert events(cluster, VMI, "a/vm") == []


def peers(site: Site, number: int) -> dict[str, str]:
    site.cluster.run()
    annotations = site.cluster.get("Pod", f"a/l{number}")["metadata"]["annotations"]
    return {key.partition("/")[2]: value for key, value in annotations.items() if key.startswith("ovnbridge.io/migrat")}


def test_both_launchers_learn_of_the_switch_over_and_neither_of_a_failed_migration() -> None:
    site = Site()
    seen = [(peers(site, 0), peers(site, 1)) for _ in itertools.islice(site.steps(1, 1, 2), 5)]
    assert seen[2] == ({"migrates-to": "n-2"}, {"migrates-from": "n-1"})
    assert seen[3] == seen[4] == ({"migrated-to": "n-2"}, {"migrated-to": "n-2"})
    site.patch(0, status={"phase": "Succeeded"})
    for _ in itertools.islice(site.steps(2, 2, 3), 3):
        site.cluster.run()
    assert peers(site, 1) == {"migrates-to": "n-3"}
    site.status(migrationState={"failed": True, "completed": True})
    assert (peers(site, 1), peers(site, 2)) == ({}, {})


@pytest.mark.parametrize(
    ("gateway", "guests", "clients"),
    [
        ({"natOutgoing": True}, ["to hosts outside the cluster"], "at the old node's port"),
        ({"natOutgoing": False}, [], "at the old node's port"),
        ({"natOutgoing": True, "gatewayType": "centralized", "gatewayNode": "n-1"}, [], "unless the old node is"),
    ],
)
def test_the_event_names_the_connections_that_use_the_old_nodes_address(gateway, guests, clients) -> None:
    def service(name: str, policy: str, app: str) -> Json:
        ports = [{"port": 22, "nodePort": 30022}]
        spec = {"type": "NodePort", "externalTrafficPolicy": policy, "selector": {"app": app}, "ports": ports}
        return {"kind": "Service", "metadata": {"name": name, "namespace": "a"}, "spec": spec}

    site = Site(vmi=merged(instance(), {"metadata": {"labels": {"app": "vm"}}}))
    site.cluster.run()
    site.cluster.api.patch("Subnet", site.cluster.get("IP", "vm.a")["spec"]["subnet"], {"spec": gateway})
    site.cluster.apply(
        service("own", "Local", "vm"), service("anothers", "Local", "web"), service("any", "Cluster", "vm")
    )
    site.cluster.run()
    site.status(migrationState={"migrationUid": "m1"})
    site.cluster.run()
    items = site.cluster.state.reactor.items(VMI, "a/vm")
    messages = sorted(item.message for item in items if getattr(item, "reason", "") == "KnownLimit")
    assert len(messages) == 1 + len(guests)
    assert "Service own" in messages[0]
    assert all(text in message for text, message in zip((clients, *guests), messages, strict=True))
