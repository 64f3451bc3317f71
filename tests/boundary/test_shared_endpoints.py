"""DNS, headless Services and those of the host's network, from inside a tenant network."""

from __future__ import annotations

import pytest

from ovnbridge.compile.workloads import open_endpoints
from ovnbridge.engine.feature import Kind
from ovnbridge.engine.reader import Reader
from ovnbridge.model.dns_cache import DaemonSet
from ovnbridge.model.resource import DAEMON_SET
from ovnbridge.operations.sources.archive import scrubbed
from tests.boundary.neighbours import (
    MANAGED,
    NODES,
    addresses_of,
    annotate,
    condition,
    endpoint_slice,
    is_allowed,
    neighbours,
    pod,
    policy,
    selecting,
    service,
    start,
    thing,
)
from tests.support.scenarios.tenant_networks import APPS, network

TENANTS = {"shop/web", "blog/web"}
HEADLESS = {
    "type": "ClusterIP",
    "clusterIP": "None",
    "clusterIPs": ["None"],
    "ports": [{"name": "p", "port": 80, "protocol": "TCP"}],
}
DNS_LABEL = {"k8s-app": "kube-dns"}
CACHE = "169.254.25.10"


def reaching(cluster, target, port="80", protocol="tcp", among=TENANTS):
    return {client for client in among if is_allowed(cluster, client, target, port, protocol)}


def share(cluster, key, namespaces="*"):
    for importer in ("shop", "blog"):
        cluster.api.patch("TenantNetwork", f"{importer}/main", {"spec": {"imports": [key]}})
    annotate(cluster, "Service", key, namespaces=namespaces)


def only_from(space):
    return [{"from": [{"namespaceSelector": selecting(space)}]}]


@pytest.mark.parametrize(
    ("key", "labels", "is_dns"),
    [
        ("kube-system/rke2-coredns-rke2-coredns", DNS_LABEL, True),
        ("kube-system/coredns", {}, False),
        ("plain/coredns", DNS_LABEL, False),
    ],
)
def test_dns_is_found_by_its_label_in_its_namespace(key, labels, is_dns):
    cluster = neighbours().delete("Service", "kube-system/kube-dns")
    renamed = service(key, 11, port=53, protocol="UDP")
    renamed["metadata"]["labels"] = labels
    cluster.apply(pod(key), renamed).run()
    assert reaching(start(cluster, key), "10.96.0.11", "53", "udp") == (TENANTS if is_dns else set())
    assert condition(cluster, "TenantNetwork", "shop/main", "DNS")["status"] == str(is_dns)


def test_dns_of_another_family_does_not_count():
    only_ipv4 = service("kube-system/kube-dns", 10, port=53, protocol="UDP", clusterIPs=["10.96.0.10"])
    cluster = neighbours(only_ipv4, network("evil/main", APPS | {"cidr": "fd00:192:168:5::/112"}))
    statuses = [condition(cluster, "TenantNetwork", key, "DNS")["status"] for key in ("shop/main", "evil/main")]
    assert statuses == ["True", "False"]


def test_the_address_of_a_cache_is_one_more_of_the_dns_service():
    spec = {"template": {"spec": {"containers": [{"args": ["-localip", f"{CACHE},10.96.0.10", "-conf", "Corefile"]}]}}}
    cluster = neighbours(thing("DaemonSet", "blog/nodelocaldns", spec=spec))
    assert not reaching(cluster, CACHE, "53", "udp")
    cluster.apply(thing("DaemonSet", "kube-system/nodelocaldns", spec=spec)).run()
    assert reaching(cluster, CACHE, "53", "udp") == TENANTS
    assert not reaching(cluster, CACHE, "9253") | reaching(cluster, "169.254.169.254", "53", "udp")
    to_dns = [{"to": [{"namespaceSelector": selecting("kube-system")}]}]
    cluster.apply(policy("kube-system/dns", ingress=only_from("shop")), policy("shop/out", egress=to_dns)).run()
    assert reaching(cluster, CACHE, "53", "udp") == {"shop/web"}


@pytest.mark.parametrize(("space", "client"), [("plain", "shop"), ("plain", "blog"), ("shop", "blog")])
def test_a_headless_import_opens_its_port_to_its_importer(space, client):
    key = f"{space}/mesh"
    others = TENANTS - {f"{space}/web"}
    cluster = start(neighbours(pod(key, "n-2"), service(key, 0, **HEADLESS)), key)
    share(cluster, key, "evil")
    assert not reaching(cluster, key, among=others)
    share(cluster, key, client)
    assert reaching(cluster, key, among=others) == {f"{client}/web"}
    assert not reaching(cluster, key, "81", among=others) | reaching(cluster, f"{space}/web", among=others)
    for admitted in ("evil", client):
        outwards = policy(f"{client}/out", egress=[{"to": [{"namespaceSelector": selecting(space)}]}])
        cluster.apply(policy(key, ingress=only_from(admitted)), outwards).run()
        assert is_allowed(cluster, f"{client}/web", addresses_of(cluster, key)[1]) == (admitted == client)


def test_a_headless_service_opens_no_chosen_address_and_no_pod_of_another():
    cluster = start(neighbours(pod("blog/mesh"), service("blog/mesh", 0, **HEADLESS)), "blog/mesh")
    cluster.apply(endpoint_slice("blog/mesh", addresses_of(cluster, "plain/web")[0], labels=MANAGED))
    share(cluster, "blog/mesh")
    assert not reaching(cluster, "plain/web")
    assert not is_allowed(cluster, "shop/web", "blog/mesh")
    assert "unique in the cluster" in condition(cluster, "TenantNetwork", "shop/main", "Imports")["message"]


@pytest.mark.parametrize(("spec", "target"), [({}, "10.96.0.30"), (HEADLESS, NODES["n-2"][0])])
def test_only_an_administrator_shares_the_ports_of_nodes(spec, target):
    on_node = endpoint_slice("plain/metrics", NODES["n-2"][0], labels=MANAGED, nodeName="n-2")
    cluster = neighbours(service("plain/metrics", 30, **spec), on_node)
    share(cluster, "plain/metrics", "shop")
    annotate(cluster, "Namespace", "plain", host_services="web")
    annotate(cluster, "Namespace", "shop", host_services="metrics")
    assert not reaching(cluster, target)
    assert "host-services" in condition(cluster, "TenantNetwork", "shop/main", "Imports")["message"]
    annotate(cluster, "Namespace", "plain", host_services="web,metrics")
    assert reaching(cluster, target) == {"shop/web"}
    assert not reaching(cluster, NODES["n-2"][0], "22")
    assert condition(cluster, "TenantNetwork", "shop/main", "Imports")["status"] == "True"


@pytest.mark.parametrize("is_translated_by_ovn", [True, False])
def test_a_grant_covers_the_endpoints_if_another_program_translates(is_translated_by_ovn):
    cluster = neighbours(enable_lb=is_translated_by_ovn)
    share(cluster, "shop/web", "blog,plain")
    assert reaching(cluster, "kube-system/kube-dns", protocol="udp") == (set() if is_translated_by_ovn else TENANTS)
    clients = {"blog/web", "plain/web"}
    reached_by = reaching(cluster, "shop/web", among={*clients, "kube-system/kube-dns"})
    assert reached_by == (set() if is_translated_by_ovn else clients)
    assert not reaching(cluster, "kube-system/kube-dns") | reaching(cluster, "plain/web")


def test_a_sysdump_keeps_the_address_of_a_cache_and_no_other_flag():
    spec = {"template": {"spec": {"containers": [{"args": [f"--localip={CACHE}", "-token", "sesame"]}]}}}
    cache = thing("DaemonSet", "kube-system/nodelocaldns", spec=spec)
    dumped = cache | scrubbed(Kind(DAEMON_SET, DaemonSet), cache)
    assert "sesame" not in str(dumped)
    assert reaching(neighbours(dumped), CACHE, "53", "udp") == TENANTS


def test_a_network_is_not_ready_while_no_service_answers_for_the_cache():
    cluster = neighbours(node_local_dns_ip=CACHE)
    assert condition(cluster, "TenantNetwork", "shop/main", "ClusterAccess")["status"] == "True"
    cluster.delete("Service", "kube-system/kube-dns").run()
    for name in ("Ready", "ClusterAccess", "DNS"):
        found = condition(cluster, "TenantNetwork", "shop/main", name)
        assert (found["status"], CACHE in found["message"]) == ("False", True)


@pytest.mark.parametrize(("namespaces", "expected"), [("blog", set()), ("*", {"plain/web"})])
def test_the_endpoints_are_open_to_the_default_vpc_only_by_a_grant(namespaces, expected):
    cluster = neighbours(enable_lb=False)
    share(cluster, "shop/web", namespaces)
    assert reaching(cluster, "shop/web", among={"plain/web"}) == expected


def test_a_headless_import_opens_only_the_declared_and_valid_ports_of_scheduled_pods():
    numbers = {"undeclared": 22, "none": 0, "first": 1, "last": 65535, "beyond": 65536}
    ports = [{"name": name, "port": number, "protocol": "TCP"} for name, number in numbers.items()]
    declared = HEADLESS | {"ports": [port | {"port": 80 + index} for index, port in enumerate(ports[1:])]}
    cluster = neighbours(service("plain/mesh", 0, **declared), pod("plain/unscheduled", ""))
    hosts = [addresses_of(cluster, key)[0] for key in ("plain/web", "plain/unscheduled")]
    cluster.apply(*(endpoint_slice("plain/mesh", host) | {"ports": ports} for host in hosts)).run()
    opened = open_endpoints.of_service(Reader(cluster.engine), "plain/mesh")
    assert [(endpoint.address, endpoint.port) for endpoint in opened] == [(hosts[0], 1), (hosts[0], 65535)]
