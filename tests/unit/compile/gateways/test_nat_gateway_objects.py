"""VpcNatGateway: its StatefulSet, its plan, the exemptions of its pod, and the takeover from Kube-OVN."""

from __future__ import annotations

import copy
from typing import Any

import pytest
from msgspec.structs import replace

from ovnbridge.compile.options import STRICT, Options
from ovnbridge.gateway.nat.agent import outer_interface
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.kube import Pod
from ovnbridge.model.nat_gateway import Translation
from tests.support.cluster import Api, Cluster, Json, merged, namespace, subnet
from tests.support.everything import attachment, made
from tests.support.scenarios.nat_gateways import (
    NETWORKS,
    POD,
    SET,
    applied,
    created,
    dnat,
    edit,
    eip,
    gateway,
    owner,
    problem,
    running,
    seen,
    snat,
    start_pod,
)
from tests.support.scenarios.nodes import LEASES, N1, N2

GATEWAY = ("VpcNatGateway", "g")
OVN = "ovn.kubernetes.io"
FINALIZER = "kubeovn.io/kube-ovn-controller"


def uid(cluster: Cluster) -> str:
    return str(cluster.get(*SET)["metadata"]["uid"])


def config(name: str, data: dict[str, str], space: str = "kube-system") -> Json:
    return {"kind": "ConfigMap", "metadata": {"name": name, "namespace": space}, "data": data}


def test_the_workload_has_the_names_of_kube_ovn_and_ready_means_applied() -> None:
    cluster = created(gateway(selector=["kubernetes.io/os: linux"], annotations={"a": "b"}))
    found = cluster.get(*SET)
    template = found["spec"]["template"]
    assert {"app": "vpc-nat-gw-g", f"{OVN}/vpc-nat-gw": "true"}.items() <= template["metadata"]["labels"].items()
    assert {
        "a": "b",
        "k8s.v1.cni.cncf.io/networks": "kube-system/wan",
        f"{OVN}/vpc_nat_gw": "g",
        f"{OVN}/logical_switch": "lan",
        f"{OVN}/ip_address": "10.0.1.254",
    }.items() <= template["metadata"]["annotations"].items()
    assert template["spec"]["nodeSelector"] == {"kubernetes.io/os": "linux"}
    assert "is not running" in problem(cluster, *GATEWAY)
    assert "has not configured" in problem(start_pod(cluster), *GATEWAY)
    applied(cluster, "no external interface")
    assert "node n-1 cannot configure" in problem(cluster, *GATEWAY)
    applied(cluster)
    status = cluster.get(*GATEWAY)["status"]
    assert (status["ready"], status["replicas"], status["lanIp"]) == (True, 1, "10.0.1.254,fd01::2")
    assert status["workload"] == {
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "name": "vpc-nat-gw-g",
        "nodes": ["n-1"],
    }
    cluster.delete(*GATEWAY).run()
    assert SET not in cluster.api.objects


def test_the_pod_of_a_dead_node_is_evicted_without_waiting_for_its_kubelet() -> None:
    own = {"key": "node.kubernetes.io/not-ready", "operator": "Exists"}
    pod = created(gateway(tolerations=[own])).get(*SET)["spec"]["template"]["spec"]
    assert pod["terminationGracePeriodSeconds"] == 0
    assert [(one["key"], one.get("tolerationSeconds")) for one in pod["tolerations"]] == [
        ("node.kubernetes.io/not-ready", None),
        ("node.kubernetes.io/unreachable", 10),
    ]


def test_rules_routes_subnets_and_a_new_image_keep_the_pod() -> None:
    cluster = running()
    before = copy.deepcopy(cluster.get(*SET))
    cluster.apply(eip(), snat(), subnet("more", vpc="v", cidrBlock="10.0.2.0/24"))
    routes = [{"cidr": "10.9.0.1/16", "nextHopIP": "gateway"}, {"cidr": "192.0.2.0/24", "nextHopIP": "198.51.100.9"}]
    found = applied(edit(cluster, *GATEWAY, routes=routes)).routes()
    assert {cidr: (route.via, route.inner) for cidr, route in found.items()} == {
        "0.0.0.0/0": ("198.51.100.1", False),
        "::/0": ("2001:db8::1", False),
        "10.96.0.0/12": ("10.0.1.1", True),
        "10.0.2.0/24": ("10.0.1.1", True),
        "10.9.0.0/16": ("10.0.1.1", True),
        "192.0.2.0/24": ("198.51.100.9", False),
    }
    assert cluster.get(*SET) == before
    cluster.world.put("Options", "", replace(cluster.options, image="ovnbridge:2"))
    cluster.run()
    spec = cluster.get(*SET)["spec"]
    assert (uid(cluster), spec["updateStrategy"]) == (before["metadata"]["uid"], {"type": "OnDelete"})
    assert spec["template"]["spec"]["containers"][0]["image"] == "ovnbridge:2"


@pytest.mark.parametrize("change", [{"lanIp": "10.0.1.253"}, {"selector": ["a: b"]}, {"annotations": {"a": "b"}}])
def test_a_new_address_or_placement_recreates_the_workload(change: Json) -> None:
    cluster = running()
    before = uid(cluster)
    assert uid(edit(cluster, *GATEWAY, **change)) != before


def test_an_empty_lan_ip_is_filled_in_without_a_restart() -> None:
    cluster = created(gateway(lanIp=""))
    before = uid(cluster)
    assert start_pod(cluster).get(*GATEWAY)["spec"]["lanIp"] == "10.0.1.2,fd01::2"
    assert uid(cluster) == before


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"lanIp": "10.9.9.9"}, "choose another lanIp"),
        ({"lanIp": "10.0.1.9; reboot"}, "write one IP address"),
        ({"vpc": "other"}, "set vpc to it"),
        ({"subnet": "none"}, "create or correct it"),
        ({"namespace": "A/b"}, "not the name of a namespace"),
        ({"selector": ["linux"]}, "key: value"),
        ({"externalSubnets": ["wan", "ovn-default"]}, "create a gateway for each"),
        ({"externalSubnets": ["ovn-default"]}, "Multus cannot attach"),
        ({"routes": [{"cidr": "10.9.0.0/16\nflush", "nextHopIP": "gateway"}]}, "is not a CIDR"),
        ({"routes": [{"cidr": "10.9.0.0/16", "nextHopIP": "192.0.2.1"}]}, "cannot be the next hop"),
        ({"noDefaultEIP": True}, "without ipam"),
        ({"qosPolicy": "none"}, "QoSPolicy none does not exist"),
    ],
)
def test_an_invalid_edit_is_reported_and_changes_nothing(change: Json, message: str) -> None:
    cluster = running(eip(), snat(), port_security=True)
    before = copy.deepcopy((cluster.get(*SET), seen(cluster)))
    cluster.api.patch(*GATEWAY, {"spec": change})
    assert cluster.run() == []
    assert message in problem(cluster, *GATEWAY)
    assert (cluster.get(*SET), seen(cluster)) == before
    assert cluster.get("IptablesSnatRule", "s")["status"]["ready"]


def test_the_config_maps_are_read_in_the_controllers_namespace() -> None:
    off, prefix = {"enable-vpc-nat-gw": "false"}, config("ovn-vpc-nat-config", {"natGwNamePrefix": "nat"}, "ovn")
    cluster = created(gateway(), prefix, config("ovn-vpc-nat-gw-config", off), namespace="ovn")
    assert [key for kind, key in cluster.api.objects if kind == "StatefulSet"] == ["ovn/nat-g"]
    cluster.apply(config("ovn-vpc-nat-gw-config", off, "ovn")).run()
    assert [key for kind, key in cluster.api.objects if kind == "StatefulSet"] == []
    assert "set enable-vpc-nat-gw to true" in problem(cluster, *GATEWAY)


@pytest.mark.parametrize(("replicas", "image"), [(1, "chosen:1"), (2, "ovnbridge:1")])
def test_the_image_of_the_config_map_is_for_pods_that_run_no_program(replicas, image) -> None:
    cluster = created(gateway(replicas=replicas), config("ovn-vpc-nat-config", {"image": "chosen:1"}))
    assert cluster.get(*SET)["spec"]["template"]["spec"]["containers"][0]["image"] == image


def test_beside_another_cni_the_interfaces_are_attached_and_found() -> None:
    inner = subnet("own", vpc="v", cidrBlock="10.0.3.0/24", provider="own.kube-system.ovn")
    definition = attachment("kube-system/own", '{"type":"kube-ovn","provider":"own.kube-system.ovn"}')
    objects = (inner, definition, gateway(subnet="own", lanIp="10.0.3.9"))
    cluster = start_pod(created(*objects, non_primary_cni_mode=True))
    plan, pod = applied(cluster).plan, cluster.get(*POD)
    assert pod["metadata"]["annotations"]["k8s.v1.cni.cncf.io/networks"] == "kube-system/wan,kube-system/own"
    assert plan.lan == ("10.0.3.9",)
    listed = '[{"name":"kube-system/own","interface":"net1"},{"name":"kube-system/wan","interface":"net2"}]'
    pod = merged(pod, {"metadata": {"annotations": {"k8s.v1.cni.cncf.io/network-status": listed}}})
    assert outer_interface(convert(pod, Pod), plan) == "net2"


def security(cluster: Cluster, port: str) -> Any:
    return cluster.row("Logical_Switch_Port", port).get("port_security")


def test_only_the_owned_pod_is_exempt_from_port_security_and_tenancy() -> None:
    cluster = created(gateway(namespace="app"), port_security=True, tenancy=STRICT)
    start_pod(cluster, "app/vpc-nat-gw-g")
    assert not security(cluster, "vpc-nat-gw-g-0.app")
    real = cluster.get("Pod", "app/vpc-nat-gw-g-0")
    meta = {name: real["metadata"][name] for name in ("labels", "ownerReferences", "namespace")}
    copied = {"kind": "Pod", "metadata": {**meta, "name": "copy", "annotations": {f"{OVN}/vpc_nat_gw": "g"}}}
    cluster.apply({**copied, "spec": {"nodeName": "n-1"}}).run()
    assert security(cluster, "copy.app")
    assert applied(cluster).plan.pod == real["metadata"]["uid"]


def test_a_stateful_set_of_another_owner_is_neither_trusted_nor_deleted() -> None:
    template = {"metadata": {"annotations": {f"{OVN}/vpc_nat_gw": "g"}}}
    cluster = created(made("StatefulSet", "app/vpc-nat-gw-g", template=template), port_security=True)
    start_pod(cluster, "app/vpc-nat-gw-g").apply(gateway(namespace="app")).run()
    assert "has another owner" in problem(cluster, *GATEWAY)
    assert security(cluster, "vpc-nat-gw-g-0.app")
    cluster.delete(*GATEWAY).run()
    assert ("StatefulSet", "app/vpc-nat-gw-g") in cluster.api.objects


def of_kube_ovn(obj: Json, status: Json, **labels: str) -> Json:
    names = {f"{OVN}/{name.replace('_', '-')}": value for name, value in labels.items()}
    return merged(obj, {"metadata": {"finalizers": [FINALIZER], "labels": names}, "status": {"ready": True, **status}})


def left_by_kube_ovn(**options: Any) -> Cluster:
    """Return a controller that starts on the objects of a running gateway."""
    api = Api()
    ports = {"protocol": "tcp", "externalPort": "80", "internalIp": "10.0.1.5", "internalPort": "8080"}
    address = eip(v4ip="198.51.100.7", externalSubnet="wan", macAddress="00:00:00:00:00:07")
    for obj in (
        *(namespace("app"), N1, N2, *LEASES, *NETWORKS),
        of_kube_ovn(gateway(), {}),
        of_kube_ovn(address, {"ip": "198.51.100.7", "nat": "dnat"}, vpc_nat_gw_name="g", subnet="wan"),
        of_kube_ovn(dnat(), {"v4ip": "198.51.100.7", "natGwDp": "g", **ports}, vpc_nat_gw_name="g"),
    ):
        api.create(obj)
    notes = {f"{OVN}/vpc_nat_gw": "g", f"{OVN}/logical_switch": "lan", f"{OVN}/ip_address": "10.0.1.254"}
    template = {"metadata": {"annotations": notes, "labels": {"app": "vpc-nat-gw-g", f"{OVN}/vpc-nat-gw": "true"}}}
    found = made(*SET, replicas=1, template=template)
    api.create(merged(found, {"metadata": {"ownerReferences": [owner(api.objects[GATEWAY])]}}))
    meta = {"name": "vpc-nat-gw-g-0", "namespace": "kube-system", "ownerReferences": [owner(api.objects[SET])]}
    pod = {"kind": "Pod", "metadata": meta, "spec": {"nodeName": "n-1"}, "status": {"phase": "Running"}}
    api.create(merged(template, pod))
    return Cluster(api, options=Options(image="ovnbridge:1", **options))


def test_a_running_gateway_is_adopted_in_place() -> None:
    cluster = left_by_kube_ovn(port_security=True)
    before = copy.deepcopy(cluster.get(*SET))
    wanted = applied(cluster)
    assert (uid(cluster), cluster.get(*SET)["spec"]) == (before["metadata"]["uid"], before["spec"])
    assert wanted.addresses() == {"198.51.100.7/24"}
    assert wanted.translations == (Translation("dnat", "198.51.100.7", "10.0.1.5", "tcp", 80, 8080),)
    assert not security(cluster, "vpc-nat-gw-g-0.kube-system")
    # A speaker withdraws an EIP that is not ready.
    assert [
        key
        for key, write in cluster.written
        if key[0].startswith("Iptables") and not write.body.get("status", {}).get("ready", True)
    ] == []
    assert uid(edit(cluster, *GATEWAY, selector=["a: b"])) != before["metadata"]["uid"]
    for key in (GATEWAY, ("IptablesDnatRule", "d"), ("IptablesEIP", "e")):
        cluster.delete(*key).run()
        assert key not in cluster.api.objects


def test_the_agent_waits_until_the_controller_has_read_the_objects_of_kube_ovn() -> None:
    cluster = left_by_kube_ovn()
    untouched = copy.deepcopy(cluster.get("IptablesEIP", "e"))
    cluster.run()
    assert seen(cluster) is not None
    cluster.api.objects["IptablesEIP", "e"] = untouched
    assert seen(cluster) is None


def test_the_replicas_of_kube_ovn_run_until_their_deployment_is_deleted() -> None:
    status = {"workload": {"kind": "Deployment", "name": "vpc-nat-gw-g"}, "replicas": 2}
    running_pods = merged(made("Deployment", SET[1]), {"metadata": {"labels": {f"{OVN}/vpc-nat-gw": "true"}}})
    cluster = created(running_pods, of_kube_ovn(gateway(replicas=2), status))
    assert SET not in cluster.api.objects
    assert cluster.get(*GATEWAY)["status"]["workload"]["kind"] == "Deployment"
    cluster.delete("Deployment", SET[1]).run()
    assert cluster.get(*SET)["spec"]["replicas"] == 2
    assert cluster.get(*GATEWAY)["status"]["workload"]["kind"] == "StatefulSet"


SPEAKER = {"enabled": True, "asn": 65002, "remoteAsn": 65001, "neighbors": ["198.51.100.1"], "holdTime": "1m30s"}


def test_only_turning_the_speaker_on_or_off_replaces_the_pod() -> None:
    cluster = running()
    plain = uid(cluster)
    speaking = uid(edit(cluster, *GATEWAY, bgpSpeaker=SPEAKER))
    assert plain != speaking == uid(edit(cluster, *GATEWAY, bgpSpeaker={"remoteAsn": 65009}))
    speaker = applied(cluster).plan.speaker
    assert speaker is not None
    assert (speaker.neighbour_as, speaker.neighbours, speaker.hold_time) == (65009, ("198.51.100.1",), 90)


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"asn": 0}, "not an AS number"),
        ({"neighbors": []}, "neighbors is empty"),
        ({"neighbors": ["192.0.2.1"]}, "not an address in the external subnet"),
        ({"neighbors": ["198.51.100.1\nend"]}, "not an address in the external subnet"),
        ({"routerId": "2001:db8::1"}, "write an IPv4 address"),
        ({"password": "two words"}, "without space"),
        ({"holdTime": "1s"}, "write 3s to 65535s"),
    ],
)
def test_an_invalid_speaker_is_reported(change: Json, message: str) -> None:
    assert message in problem(created(gateway(bgpSpeaker=SPEAKER | change)), *GATEWAY)


def test_the_speaker_of_kube_ovn_runs_until_its_settings_change() -> None:
    api = left_by_kube_ovn().api
    api.patch(*GATEWAY, {"spec": {"bgpSpeaker": SPEAKER}})
    cluster = Cluster(api, options=Options(image="ovnbridge:1"))
    before = uid(cluster)
    assert (applied(cluster).plan.speaker, uid(cluster)) == (None, before)
    assert uid(edit(cluster, *GATEWAY, bgpSpeaker={"asn": 65003})) != before
