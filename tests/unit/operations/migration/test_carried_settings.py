"""A setting of the running Kube-OVN arrives under the key that its own chart has for it, or the verdict names it."""

from __future__ import annotations

import functools

import pytest
import yaml
from migrations import core, host_path

from ovnbridge.operations.installation.parts import Installation
from ovnbridge.operations.migration import pod_settings, values
from tests.support.installations import KUBE_OVN, thing, workload


def node(name, address, **labels):
    return {"metadata": {"name": name, "labels": labels}, "status": {"addresses": [{"address": address}]}}


CACHED_LOAD = functools.cache(functools.partial(yaml.load, Loader=yaml.CSafeLoader))
MASTER = node("n1", "172.30.0.1", **{"kube-ovn/role": "master"})


@pytest.fixture(autouse=True)
def chart_is_read_once(monkeypatch):
    monkeypatch.setattr(pod_settings.yaml, "safe_load", CACHED_LOAD)


def derived(objects, nodes=(MASTER,), **options):
    return values.derive(Installation(objects, []), list(nodes), has_neighbours=False, datapath="system", **options)


def value_at(objects, key):
    return functools.reduce(dict.get, key.split("."), derived(objects).values)


def variables(**entries):
    return {"env": [{"name": name, "value": value} for name, value in entries.items()]}


def flag(text):
    return {"args": [text]}


@pytest.mark.parametrize(
    ("containers", "key", "value"),
    [
        ({"ovn_central": host_path("host-config-ovn", "/data")}, "OVN_DIR", "/data"),
        ({"ovs_ovn": host_path("host-config-openvswitch", "/data")}, "OPENVSWITCH_DIR", "/data"),
        ({"kube_ovn_cni": host_path("cni-conf", "/data")}, "cni_conf.CNI_CONF_DIR", "/data"),
        ({"kube_ovn_cni": host_path("ovs-ipsec-keys", "/data")}, "OVN_IPSEC_KEY_DIR", "/data"),
        ({"kube_ovn_cni": flag("--cni-conf-name=05-kube-ovn.conflist")}, "cni_conf.CNI_CONFIG_PRIORITY", "05"),
        ({"kube_ovn_cni": flag("--pprof-port=11665")}, "agent.metrics.port", 11665),
        ({"ovs_ovn": variables(TUNNEL_TYPE="vxlan")}, "networking.TUNNEL_TYPE", "vxlan"),
        ({"ovs_ovn": variables(HW_OFFLOAD="True")}, "func.HW_OFFLOAD", True),
        ({"ovn_central": variables(OVN_NORTHD_N_THREADS="4")}, "networking.OVN_NORTHD_N_THREADS", 4),
        ({"ovn_central": variables(ENABLE_BIND_LOCAL_IP="false")}, "func.ENABLE_BIND_LOCAL_IP", False),
        ({"ovn_central": variables(ENABLE_SSL="True")}, "networking.ENABLE_SSL", True),
        ({"ovn_central": variables(NODE_IPS="10.0.0.1, 10.0.0.2,")}, "MASTER_NODES", "10.0.0.1,10.0.0.2"),
        ({"ovn_central": variables(NODE_IPS="10.0.0.1")}, "ovnbridge.databases", "cluster"),
        ({"ovn_central": variables(NODE_IPS="a,b,c,d,e")}, "ovnbridge.controllers", 3),
        ({}, "ovnbridge.controllers", 1),
        ({}, "ovnbridge.databases", "single"),
        ({}, "networking.ENABLE_SSL", False),
        ({}, "ovnbridge.tenancy", "open"),
        ({}, "ovnbridge.portSecurity", False),
        ({"kube_ovn_controller": flag("--default-cidr=fd00::/112")}, "networking.NET_STACK", "ipv6"),
        ({"kube_ovn_controller": flag("--default-exclude-ips=10.16.0.9")}, "networking.EXCLUDE_IPS", "10.16.0.9"),
        ({"kube_ovn_controller": flag("--enable-np=false")}, "func.ENABLE_NP", False),
        ({"kube_ovn_controller": flag("--enable-anp")}, "func.ENABLE_ANP", True),
        ({"kube_ovn_controller": flag("--enable-ovn-ipsec=true")}, "func.ENABLE_OVN_IPSEC", True),
        ({"kube_ovn_controller": flag("--secure-serving=true")}, "func.SECURE_SERVING", True),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_setting_arrives(containers, key, value):
    assert value_at(core(**containers), key) == value


@pytest.mark.parametrize(
    ("kind", "name", "key"),
    [
        ("Deployment", "kube-ovn-webhook", "ovnbridge.webhook"),
        ("Deployment", "kube-ovn-monitor", "ovnbridge.monitor"),
        ("DaemonSet", "kube-ovn-pinger", "ovnbridge.pinger"),
        ("Deployment", "ovn-ic-server", "ovnbridge.icServer"),
        ("Deployment", "ovn-ic-controller", "func.ENABLE_IC"),
    ],
)
def test_an_optional_part_runs_only_if_it_has_run(kind, name, key):
    assert (value_at(core(), key), value_at([*core(), workload(kind, name)], key)) == (False, True)


def test_the_databases_are_exposed_only_as_they_were():
    exposure = {"type": "LoadBalancer", "loadBalancerIP": "192.0.2.1"}
    exposed = derived([*core(), thing("v1", "Service", "ovn-nb", spec=exposure)]).values
    internal = derived([*core(), thing("v1", "Service", "ovn-nb", spec={"type": "ClusterIP"})]).values
    assert (exposed["ovn-central"]["service"], internal["ovn-central"].get("service")) == (exposure, None)


@pytest.mark.parametrize(("version", "flags"), [("1.15.9", ["--security-groups-after-acls=true"]), ("1.16.0", [])])
def test_security_groups_keep_their_place_and_the_charts_own_flags_are_not_repeated(version, flags):
    given = ["--image=old", "--ovn-nb-addr=tcp:old:6641", "--enable-lb=false", "--v=4"]
    result = derived(core(kube_ovn_controller={"args": given}), version=version)
    assert result.values["ovnbridge"]["extraArgs"] == {"controller": flags, "cni": []}
    assert result.controller_flags == [*given[2:], *flags]


def required(key, *choices):
    terms = [{"matchExpressions": [{"key": key, "values": list(choices)}]}]
    return {
        "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}}
    }


@pytest.mark.parametrize(
    ("placement", "members", "label"),
    [
        ({"nodeSelector": {"kubernetes.io/os": "linux", "db": "yes"}}, "172.30.0.1", "db=yes"),
        (required("db", "yes"), "172.30.0.1", "db=yes"),
        (required("db", "yes"), "", "db=yes"),
        (required("db"), "172.30.0.1,172.30.0.2", "db="),
        (required("db"), "172.30.0.1", None),
        (required("db"), "", None),
        (required("db", "yes"), "172.30.0.2", None),
        (required("db", "yes"), "172.30.0.1,172.30.0.2", None),
        (required("absent"), "172.30.0.9", None),
    ],
)
def test_the_databases_stay_on_exactly_the_nodes_that_have_their_files(placement, members, label):
    nodes = [node("n1", "172.30.0.1", db="yes", **{"kubernetes.io/os": "linux"}), node("n2", "172.30.0.2", db="no")]
    result = derived(core(ovn_central=variables(NODE_IPS=members) | {"pod": placement}), nodes)
    assert (result.values.get("MASTER_NODES_LABEL"), len(result.problems)) == (label, label is None)


@pytest.mark.parametrize(
    ("container", "pod", "lost"),
    [
        ({"envFrom": []}, {}, ["envFrom"]),
        ({}, {"initContainers": [{"name": "install-cni"}, {"name": "own"}]}, ["initContainers (own)"]),
        ({}, {"volumes": [{"name": "cni-bin"}, {"name": "own"}]}, ["volumes (own)"]),
        (
            {"resources": {"limits": {"cpu": 1, "memory": 1, "ephemeral-storage": 1, "hugepages-2Mi": 1}}},
            {},
            ["hugepages-2Mi"],
        ),
        ({}, {"nodeSelector": {"kubernetes.io/os": "linux", "pool": "a"}}, ["nodeSelector pool"]),
        ({}, required("pool"), ["nodeAffinity"]),
        ({}, {"securityContext": {"runAsUser": 0, "sysctls": []}}, ["securityContext.sysctls"]),
        ({"ports": [{"hostPort": 80}, {"containerPort": 81}]}, {}, ["hostPort 80"]),
        ({"ports": [{"hostPort": 80}]}, {"hostNetwork": True}, []),
        ({}, {"dnsPolicy": "None", "schedulerName": "default-scheduler"}, ["dnsPolicy"]),
    ],
)
def test_a_setting_that_the_values_lack_is_named(container, pod, lost):
    agent = workload("DaemonSet", "kube-ovn-cni", containers=[{"name": "main", "image": KUBE_OVN, **container}], **pod)
    assert list(pod_settings.lost(agent)) == lost


def test_the_labels_that_confine_both_the_agent_and_open_vswitch_are_carried():
    confined = {"kubernetes.io/os": "linux", "network": "ovn"}
    agent = workload("DaemonSet", "kube-ovn-cni", nodeSelector=confined | {"rack": "a"})
    switch = workload("DaemonSet", "ovs-ovn", nodeSelector=confined)
    installation = Installation([agent, switch], [])
    assert pod_settings.carried(installation)["ovnbridge.nodeSelector"] == {"network": "ovn"}
    lost = [list(pod_settings.lost(one, pod_settings.network_nodes(installation))) for one in (agent, switch)]
    assert lost == [["nodeSelector rack"], []]


def test_a_dual_stack_cluster_keeps_its_ranges_and_its_registrys_secret():
    given = {"default-cidr": "10.16.0.0/16,fd00::/112", "service-cluster-ip-range": "10.96.0.0/12,fd01::/112"}
    controller = {"args": [f"--{name}={text}" for name, text in given.items()]}
    result = derived(core(kube_ovn_controller=controller, ovs_ovn={"pod": {"imagePullSecrets": [{"name": "own"}]}}))
    assert result.values["networking"]["NET_STACK"] == "dual_stack"
    assert [result.values["dual_stack"][key] for key in ("POD_CIDR", "SVC_CIDR")] == list(given.values())
    assert result.values["global"]["registry"]["imagePullSecrets"] == ["own"]


@pytest.mark.parametrize(
    ("containers", "key", "value"),
    [
        ({"kube_ovn_controller": flag("--cluster-router=main")}, "networking.DEFAULT_VPC", "main"),
        ({"kube_ovn_controller": flag("--default-ls=pods")}, "networking.DEFAULT_SUBNET", "pods"),
        ({"kube_ovn_controller": flag("--default-gateway=10.16.0.9")}, "ipv4.POD_GATEWAY", "10.16.0.9"),
        ({"kube_ovn_controller": flag("--node-switch-cidr=100.70.0.0/16")}, "ipv4.JOIN_CIDR", "100.70.0.0/16"),
        ({"kube_ovn_controller": flag("--network-type=vlan")}, "networking.NETWORK_TYPE", "vlan"),
        ({"kube_ovn_controller": flag("--default-vlan-id=7")}, "networking.vlan.VLAN_ID", "7"),
        ({"kube_ovn_controller": flag("--default-interface-name=eth1")}, "networking.vlan.VLAN_INTERFACE_NAME", "eth1"),
        ({"kube_ovn_controller": flag("--keep-vm-ip=false")}, "func.ENABLE_KEEP_VM_IP", False),
        ({"kube_ovn_cni": flag("--iface=bond0")}, "networking.IFACE", "bond0"),
        ({"kube_ovn_cni": flag("--set-vxlan-tx-off=true")}, "func.SET_VXLAN_TX_OFF", True),
        ({"kube_ovn_cni": flag("--enable-tproxy=true")}, "func.ENABLE_TPROXY", True),
        (
            {"kube_ovn_cni": {"command": ["x", "--cni-conf-name", "09-kube-ovn.conflist"]}},
            "cni_conf.CNI_CONFIG_PRIORITY",
            "09",
        ),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_setting_that_decides_addresses_or_interfaces_arrives(containers, key, value):
    assert value_at(core(**containers), key) == value


@pytest.mark.parametrize(("given", "kept"), [("192.0.2.9", "192.0.2.9"), ("1.1.1.1 --external-dns=x", None)])
def test_the_pinger_keeps_its_outside_target(given, kept):
    container = {"name": "main", "image": KUBE_OVN, "args": [f"--external-address={given}", "--external-dns=a.example"]}
    found = derived([*core(), workload("DaemonSet", "kube-ovn-pinger", containers=[container])]).values["ipv4"]
    assert (found.get("PINGER_EXTERNAL_ADDRESS"), found["PINGER_EXTERNAL_DOMAIN"]) == (kept, "a.example")
