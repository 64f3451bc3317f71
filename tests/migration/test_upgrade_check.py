"""`upgrade check` finds each row of the manual's tables in a cluster that has it, and none in its near miss."""

import pytest

from ovnbridge import __version__
from ovnbridge.model.service import ANNOUNCED_BY
from ovnbridge.operations.installation import parts
from ovnbridge.operations.installation.running import Running
from ovnbridge.operations.upgrade.command import CHANGES, findings, old_image
from ovnbridge.operations.upgrade.from_0_5 import listeners
from tests.boundary.neighbours import JOIN, PODS, addresses_of, endpoint_slice, neighbours, thing
from tests.support.manifests import ovn

FLAGS = {"tenancy": "strict", "service-cluster-ip-range": "10.96.0.0/12"}
PROBE = {"readinessProbe": {"tcpSocket": {"port": 80}}}


def made(kind, key, annotations=None, status=None, labels=None, **spec):
    return thing(kind, key, annotations, labels, spec=spec, status=status or {})


def pod(host="192.168.7.5", subnet="blue", space="shop", **container):
    marks = ovn(logical_switch=subnet, ip_address=host)
    return made("Pod", f"{space}/web", marks, labels={"app": "web"}, nodeName="n", containers=[container])


def service(annotations=None, status=None, **spec):
    return made("Service", "shop/web", annotations, status, selector={"app": "web"}, **spec)


def lease(host):
    return {"ipAddress": host, "v4IpAddress": host, "macAddress": "02:00:00:00:00:01"}


def either(has, match, near_miss):
    return match if has else near_miss


BASE = (
    made("Node", "n", status={"addresses": [{"type": "InternalIP", "address": "172.30.0.101"}]}),
    made("Namespace", "shop", {"ovnbridge.io/external-ips": "192.168.7.200"}),
    made("Subnet", "ovn-default", vpc="ovn-cluster", cidrBlock="10.16.0.0/16", natOutgoing=True),
    made("Namespace", "other"),
    made("Vpc", "blue"),
    made("Subnet", "blue", vpc="blue", cidrBlock="192.168.7.0/24"),
)
# Each function returns objects, and fields of `Running` or flags, for a cluster that has the row or narrowly lacks it.
CLUSTERS = {
    "and no NAT rule": lambda has: [
        made("Vpc", "blue", {"ovnbridge.io/isolation": "true"}),
        made("OvnSnatRule", "out", status={"vpc": either(has, "green", "blue")}),
    ],
    "routes from the nodes": lambda has: [{"routed_cidrs": {either(has, "192.168.0.0/16", "192.168.8.0/24")}}],
    "externalTrafficPolicy": lambda has: [
        pod(),
        service(type="NodePort", externalTrafficPolicy="Local"),
        made("OvnFip", "web", status={"v4Ip": either(has, "192.168.7.5", "192.168.7.6")}),
    ],
    "kube-proxy, and": lambda has: [
        service(ovn(service_external_ip_from_subnet="public")),
        {"flags": FLAGS | {"kube-proxy-replacement": either(has, "false", "true")}},
    ],
    "ENABLE_TPROXY": lambda has: [
        made("Subnet", "twin", vpc="blue", cidrBlock="10.16.0.0/15"),
        pod(either(has, "10.16.0.5", "10.17.0.5"), "twin", **PROBE),
        {"flags": FLAGS | {"enable-tproxy": "true"}},
    ],
    "EVPN that you": lambda has: [{"switch_settings": {"n": {either(has, "ovn-evpn-local-ip", "ovn-encap-ip"): "x"}}}],
    "100 routers": lambda has: [
        made("OvnEip", f"e{n}", type="lrp", externalSubnet="external") for n in range(100 + has)
    ],
    "outside hosts that route": lambda has: [made("Subnet", "a", ovn(bgp="true"), natOutgoing=has)],
    "clients of OVN's ports": lambda has: [{"database_clients": ["192.0.2.7"] * has}],
    "a tenant network with": lambda has: [
        made(
            "Vpc",
            "t",
            {"ovnbridge.io/close-cluster": "true"},
            labels={"ovnbridge.io/owner-uid": "1"},
            enableExternal=has,
        )
    ],
    "that a node announces": lambda has: [service(either(has, {ANNOUNCED_BY: "n"}, {}), type="LoadBalancer")],
    "a shared Service": lambda has: [
        service({"ovnbridge.io/namespaces": "*"}),
        made("AdminNetworkPolicy", "p", ingress=[{"action": either(has, "Deny", "Allow")}]),
    ],
    "source ranges": lambda has: [service(loadBalancerSourceRanges=[either(has, "192.168.7.0/25", "0.0.0.0/0")])],
    "overlay subnet": lambda has: [
        service(
            ovn(service_external_ip_from_subnet="blue"),
            {"loadBalancer": {"ingress": [{"ip": f"192.168.7.{200 + has}"}]}},
        ),
        made("IP", "lb.web.shop", subnet="blue", namespace="shop", **lease(f"192.168.7.{200 + has}")),
        {"flags": FLAGS | {"kube-proxy-replacement": "true"}},
    ],
    "at which a process": lambda has: [
        pod(ports=[{"hostPort": 9100}]),
        {"listeners": {"n": ["TCP/22", either(has, "TCP/9100", "UDP/9100")], "other": ["TCP/9100"]}},
    ],
    "hand-written endpoint": lambda has: [
        made("Service", "shop/web", clusterIP="10.96.0.9", ports=[{"name": "p", "port": 80}]),
        endpoint_slice("shop/web", either(has, "10.16.0.5", "203.0.113.5")),
    ],
    "in a custom VPC that is": lambda has: [pod(ports=[{"hostPort": 29999 + has, "hostIP": "172.30.0.101"}])],
    "repeats addresses": lambda has: [
        pod(**PROBE),
        made("Subnet", "wire", vlan="v", cidrBlock=f"192.168.{6 + has}.0/24"),
    ],
    "a virtual machine": lambda has: [
        made("VirtualMachineInstance", "shop/vm", domain={"devices": {"interfaces": [{"binding": {}}] * (1 + has)}})
    ],
    "a floating IP whose address": lambda has: [
        made("OvnFip", "web") | {"status": {"vpc": "shop"}},
        made("VpcEgressGateway", "shop/out", vpc="shop" if has else "another"),
    ],
}


def found(entries, version="0.3.0"):
    objects, fields = {}, {"flags": FLAGS}
    for entry in (*BASE, *entries):
        if "kind" in entry:
            objects.setdefault(entry["kind"], []).append(entry)
        else:
            fields |= entry
    return list(findings(Running(objects, **fields), version))


@pytest.mark.parametrize(
    ("release", "condition"), [(key, row.condition) for key, rows in CHANGES.items() for row in rows]
)
def test_each_row_is_found_alone(release, condition):
    (words,) = (words for words in CLUSTERS if words in condition)
    (finding,) = (one for one in found(CLUSTERS[words](True)) if words != "ENABLE_TPROXY" or words in one.condition)
    assert words in finding.condition
    assert not any("network-admin" in command for command in finding.commands)
    assert found(CLUSTERS[words](False)) == []
    assert any(words in one.condition for one in found(CLUSTERS[words](True), "0.4.0")) == (release >= "0.4.0")


def test_the_command_keeps_an_existing_grant():
    (finding,) = found(CLUSTERS["overlay subnet"](True))
    assert finding.objects == ["Service shop/web"]
    assert finding.commands == [
        "kubectl annotate --overwrite namespace shop ovnbridge.io/external-ips=192.168.7.200,192.168.7.201"
    ]


@pytest.mark.parametrize(
    ("port", "is_named"),
    [
        ({"hostPort": 4789, "protocol": "UDP"}, True),
        ({"hostPort": 4789}, False),
        ({"hostPort": 8080, "hostIP": "127.0.0.1"}, False),
        ({"hostPort": 8080, "hostIP": "172.30.0.102"}, True),
    ],
)
def test_the_agents_own_rule_judges_a_sidecars_host_port(port, is_named):
    with_sidecar = pod()
    with_sidecar["spec"]["initContainers"] = [{"restartPolicy": "Always", "ports": [port]}]
    assert [one.advice.partition(",")[0] for one in found([with_sidecar])] == ["Change the port"] * is_named


def test_a_tenants_node_port_at_which_a_process_listens():
    claimed = service(ovn(vpc="blue"), type="NodePort", clusterIP="10.96.0.9", ports=[{"port": 80, "nodePort": 30900}])
    bound = made("Subnet", "own", vpc="blue", cidrBlock="192.168.8.0/24", namespaces=["shop"])
    vpc = made("Vpc", "blue", namespaces=["shop"])
    for port, objects in (("TCP/30900", [["Service shop/web"]]), ("TCP/30901", [])):
        assert [one.objects for one in found([claimed, vpc, bound, {"listeners": {"n": [port]}}], "0.5.0")] == objects


def test_the_listeners_are_those_of_ss_without_loopback():
    printed = """
udp UNCONN 0 0 127.0.0.53%lo:53 0.0.0.0:*
udp UNCONN 0 0 0.0.0.0:6081 0.0.0.0:*
tcp LISTEN 0 4096 [::1]:25 [::]:*
tcp LISTEN 0 4096 *:10250 *:*
"""
    assert listeners(printed) == ["TCP/10250", "UDP/6081"]


@pytest.mark.parametrize(("space", "is_named"), [("plain", False), ("kube-public", True)])
def test_a_hand_written_endpoint_may_be_the_namespaces_own_pod(space, is_named):
    cluster = neighbours(made("Namespace", "kube-public"))
    written = endpoint_slice(f"{space}/db", addresses_of(cluster, "plain/web")[0])
    objects = {"EndpointSlice": [written]}
    for (kind, _), stored in cluster.api.objects.items():
        objects.setdefault(kind, []).append(stored)
    flags = FLAGS | {"default-cidr": ",".join(PODS), "node-switch-cidr": ",".join(JOIN)}
    named = [name for one in findings(Running(objects, flags), "0.4.0") for name in one.objects if "Slice" in name]
    assert len(named) == is_named


@pytest.mark.parametrize(
    ("image", "version", "is_named"), [("old", "0.5.0", True), ("new", "0.5.0", False), ("old", __version__, False)]
)
def test_values_that_keep_the_image_of_an_earlier_release(image, version, is_named):
    def installation(name):
        kind, controller = parts.CONTROLLER
        spec = {"template": {"spec": {"containers": [{"image": name}]}}}
        return parts.Installation([{"kind": kind.kind, "metadata": {"name": controller}, "spec": spec}], [])

    assert [one.objects for one in old_image(installation("old"), installation(image), version)] == [["old"]] * is_named
    assert list(old_image(installation("old"), None, version)) == []
