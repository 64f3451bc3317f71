"""A TenantVPN: its ranges, its pods' plans and ports, and its status."""

from __future__ import annotations

import base64
import json

import pytest

from ovnbridge.console.graph import graph, visible
from ovnbridge.console.viewer import Viewer
from ovnbridge.controller.flow_names.directory import INDEXES, Directory
from ovnbridge.gateway.vpn.agent import fitting
from ovnbridge.model.crd.tenant_access import MAX_SITE_CIDRS
from ovnbridge.model.public_objects import generated_name
from ovnbridge.model.tenant_names import for_people
from ovnbridge.model.vpn_plan import Report, encoded
from ovnbridge.operations.findings import Facts
from ovnbridge.operations.paths.topology import Topology
from tests.support.cluster import pod, subnet
from tests.support.paths import paths
from tests.support.scenarios.tenant_networks import (
    OPEN_CLASS,
    REQUIRED,
    address_of,
    cidrs,
    condition,
    network,
    network_class,
    ordered,
    peers,
    ready,
    subnet_of,
    tenant,
    tenant_cluster,
    vpc_of,
    warnings,
)

KIND, KEY, MAIN, OTHER = "TenantVPN", "shop/office", "shop/main", "blog/main"
CLIENTS, SITE = "100.66.0.0/24", "172.20.0.0/16"
APPS = {"name": "apps", "primary": True, "cidr": "192.168.1.0/24"}
BLOG = APPS | {"cidr": "192.168.2.0/24"}


def key_of(name):
    return base64.b64encode(name.encode().ljust(32)).decode()


def peer(name, *site):
    return {"name": name, "publicKey": key_of(name), "cidrs": list(site)}


def vpn(*entries, key=KEY, **spec):
    return ordered(KIND, key, peers=list(entries), **spec)


def only(cluster, kind):
    (found,) = (one for (its_kind, _), one in cluster.api.objects.items() if its_kind == kind)
    return found


def gateway_pod(cluster, key):
    template = only(cluster, "Deployment")["spec"]["template"]["metadata"]
    made = pod(key, "n-1")
    made["metadata"] |= {"labels": dict(template["labels"]), "annotations": dict(template["annotations"])}
    return made


def give_key(cluster, name):
    notes = {"ovnbridge.io/vpn-public-key": key_of(name)}
    cluster.api.patch("OvnEip", only(cluster, "Vip")["metadata"]["name"], {"metadata": {"annotations": notes}})
    cluster.run()


def cluster_with(*entries, others=(), **spec):
    """The controller's key and the Deployment's pod are added by hand."""
    cluster = tenant_cluster(OPEN_CLASS, network(MAIN, APPS, peers=peers(OTHER)), *others)
    cluster.apply(vpn(*entries, **spec)).run()
    give_key(cluster, "own")
    cluster.apply(gateway_pod(cluster, "kube-system/gateway")).run()
    return cluster


def plan(cluster):
    return json.loads(cluster.get("Pod", "kube-system/gateway")["metadata"]["annotations"]["ovnbridge.io/vpn-plan"])


def routed(cluster, key=MAIN):
    return sorted(route["cidr"] for route in vpc_of(cluster, key)["spec"].get("staticRoutes") or ())


def sources(cluster, port):
    (entry,) = cluster.row("Logical_Switch_Port", port)["port_security"]
    return {word for word in entry.split() if "/" in word}


def test_a_peer_keeps_its_address_when_another_is_removed():
    cluster = cluster_with(peer("anna"), peer("bert"), peer("branch", SITE))
    cluster.apply(vpn(peer("branch", SITE), peer("bert"))).run()
    assert plan(cluster)["peers"] == {key_of("bert"): ["100.66.0.3/32"], key_of("branch"): ["100.66.0.4/32", SITE]}
    assert routed(cluster) == [CLIENTS, SITE]


def test_only_the_gateways_own_pod_may_send_from_the_ranges():
    cluster = cluster_with(peer("branch", SITE))
    cluster.apply(gateway_pod(cluster, "shop/forged")).run()
    assert (sources(cluster, "gateway.kube-system"), sources(cluster, "forged.shop")) == ({CLIENTS, SITE}, set())
    assert "ovnbridge.io/vpn-plan" not in cluster.get("Pod", "shop/forged")["metadata"]["annotations"]
    assert not plan(cluster).get("partners")


@pytest.mark.parametrize(
    "cidr",
    ["0.0.0.0/0", "10.16.0.0/24", "10.96.0.0/24", "192.168.0.11/32", "172.31.0.0/28", "169.254.169.254/32",
     "10.130.0.0/24", "192.168.1.128/25", "192.168.2.0/24", "100.66.0.7/32", "172.20.1.0/24", "172.21.0.1/16",
     "fd00::/64", "1.2.3.0/24 }"],
)  # fmt: skip
def test_a_site_gets_no_range_that_anything_else_has(cidr):
    cluster = cluster_with(peer("branch", SITE), others=[network(OTHER, BLOG, peers=peers(MAIN))])
    before = routed(cluster)
    cluster.apply(vpn(peer("new", cidr), peer("branch", SITE))).run()
    assert (ready(cluster, KEY, KIND)[0], routed(cluster)) == ("InvalidSpec", before)
    assert plan(cluster)["peers"][key_of("new")] == ["100.66.0.3/32"]


@pytest.mark.parametrize(
    "second",
    [
        peer("bert", SITE) | {"publicKey": key_of("anna")},
        peer("bert") | {"name": "anna"},
        peer("b") | {"publicKey": "x\n"},
    ],
    ids=["another's key", "another's name", "no key"],
)
def test_a_peer_needs_a_name_and_a_key_of_its_own(second):
    cluster = cluster_with(peer("anna"), second)
    assert (ready(cluster, KEY, KIND)[0], plan(cluster)["peers"]) == (
        "InvalidSpec",
        {key_of("anna"): ["100.66.0.2/32"]},
    )


@pytest.mark.parametrize("permitted", ["vpn", "publicAddresses"])
def test_a_class_permits_vpns_and_public_addresses_separately(permitted):
    cluster = tenant_cluster(network_class(**{permitted: True}), network(MAIN, APPS))
    cluster.apply(vpn(peer("anna")), ordered("PublicAddress", KEY)).run()
    is_refused = [ready(cluster, KEY, kind)[0] == "NotPermitted" for kind in (KIND, "PublicAddress")]
    assert is_refused == [permitted != "vpn", permitted == "vpn"]


def test_a_peered_network_keeps_its_route_to_a_range_that_the_vpn_has_too():
    third = network("data/main", APPS | {"cidr": "192.168.7.0/24"}, peers=peers(OTHER))
    other = network(OTHER, BLOG, peers=[*peers(MAIN, vpnCIDRs=["192.168.0.0/16"]), *peers("data/main")])
    cluster = cluster_with(peer("branch", "192.168.7.128/25"), others=[tenant("data"), other, third])
    assert "192.168.7.128/25" in routed(cluster)
    assert routed(cluster, OTHER) == [APPS["cidr"], "192.168.7.0/24"]


def test_a_wrong_client_range_keeps_the_former_and_a_removal_still_applies():
    cluster = cluster_with(peer("anna"), peer("bert"))
    cluster.apply(vpn(peer("bert"), clientCIDR="10.16.0.0/24")).run()
    assert plan(cluster)["peers"] == {key_of("bert"): ["100.66.0.3/32"]}


def test_a_later_subnet_cannot_take_a_sites_range():
    cluster = cluster_with(peer("branch", "192.168.7.0/24"))
    cluster.apply(network(MAIN, APPS, {"name": "db", "cidr": "192.168.7.0/25"})).run()
    assert (list(cidrs(cluster, MAIN)), "VPN" in ready(cluster, MAIN)[1]) == (["apps"], True)


@pytest.mark.parametrize(("listed", "accepted"), [([], []), (["100.66.0.0/16"], [CLIENTS]), (["100.66.0.0/25"], [])])
def test_a_peered_network_gets_only_the_ranges_that_it_lists(listed, accepted):
    cluster = cluster_with(peer("branch", SITE), others=[network(OTHER, BLOG, peers=peers(MAIN, vpnCIDRs=listed))])
    to_peer = [way["sources"] for way in plan(cluster)["ways"] if BLOG["cidr"] in way["destinations"]]
    assert (routed(cluster, OTHER), to_peer) == ([*accepted, APPS["cidr"]], [accepted] * len(accepted))
    assert ("VpnNotAccepted" in warnings(cluster, "TenantNetwork", OTHER)) == (bool(listed) and not accepted)


@pytest.mark.parametrize(
    ("source", "target", "arrives"),
    [
        ("100.66.0.2", "shop/web", True),
        ("172.20.0.9", "shop/web", True),
        ("100.66.0.2", "blog/web", True),
        ("172.20.0.9", "blog/web", False),
        ("shop/web", "172.20.0.9", True),
        ("shop/web", "100.66.0.3", False),
    ],
)
def test_policy_check_follows_the_tunnel(source, target, arrives):
    cluster = cluster_with(peer("branch", SITE), others=[network(OTHER, BLOG, peers=peers(MAIN, vpnCIDRs=[CLIENTS]))])
    cluster.apply(pod("shop/web", "n-1"), pod("blog/web", "n-1")).run()
    assert [path.arrives for path in paths(cluster, source, target)] == [arrives]


def test_a_network_has_one_vpn():
    cluster = cluster_with(peer("anna"))
    cluster.apply(vpn(key="shop/another")).run()
    assert (ready(cluster, "shop/another", KIND)[0], list(plan(cluster)["peers"])) == ("Conflict", [key_of("anna")])


def state_after_report(cluster, pod_name="gateway", **fields):
    uid = cluster.get("Pod", f"kube-system/{pod_name}")["metadata"]["uid"]
    notes = {"ovnbridge.io/vpn-reports": json.dumps({uid: fields})}
    cluster.api.patch("Node", "n-1", {"metadata": {"annotations": notes}})
    cluster.run()
    return ready(cluster, KEY, KIND)[0], cluster.get(KIND, KEY)["status"]["peers"][0].get("lastHandshake")


def test_it_is_ready_with_an_active_pod_and_keeps_the_last_handshake():
    cluster = cluster_with(peer("anna"))
    assert state_after_report(cluster) == ("Provisioning", "")
    handshakes = {key_of("anna")[:8]: 10**9}
    assert state_after_report(cluster, active=True, handshakes=handshakes) == ("True", "2001-09-09T01:46:40Z")
    assert state_after_report(cluster, active=True) == ("True", "2001-09-09T01:46:40Z")


@pytest.mark.parametrize("is_recreated", [True, False], ids=["a new VPN of the same name", "a new key"])
def test_a_pod_with_an_earlier_key_makes_no_vpn_ready(is_recreated):
    """Kubernetes deletes such a pod only later, and no client of the new key can reach it."""
    cluster = cluster_with(peer("anna"))
    assert state_after_report(cluster, active=True) == ("True", "")
    if is_recreated:
        cluster.delete(KIND, KEY).run()
        cluster.apply(vpn(peer("anna"))).run()
    give_key(cluster, "next")
    assert state_after_report(cluster, active=True, handshakes={key_of("anna")[:8]: 10**9}) == ("Provisioning", "")
    cluster.apply(gateway_pod(cluster, "kube-system/successor")).run()
    assert state_after_report(cluster, "successor", active=True) == ("True", "")


@pytest.mark.parametrize("gone", [(KIND, KEY), ("TenantNetwork", MAIN)])
def test_a_deletion_removes_the_way_in(gone):
    cluster = cluster_with(peer("anna"))
    cluster.delete(*gone).run()
    assert not {"Vip", "OvnFip"} & {kind for kind, _ in cluster.api.objects}


def test_the_reports_of_many_large_vpns_fit_into_the_annotation():
    large = Report(active=True, handshakes={f"{number:08}": 2**31 for number in range(128)})
    reports = fitting({"small": Report(handshakes={"a": 1})} | dict.fromkeys(map(str, range(110)), large))
    assert (len(encoded(reports)) <= 32 << 10, len(reports), reports["small"].handshakes) == (True, 111, {"a": 1})


def test_flow_records_name_a_peer_only_in_its_own_network():
    cluster = cluster_with(
        peer("anna"),
        peer("branch", SITE),
        others=[network(OTHER, BLOG), network("shop/second", BLOG | {"primary": False})],
    )
    cluster.world.add_indexes(INDEXES)

    def named(host, key):
        subnet = subnet_of(cluster, key)["metadata"]["name"]
        return Directory(cluster.world, "ovn-cluster").endpoint(host, 80, subnet, 0).vpn_peer

    assert [named(host, MAIN) for host in ("100.66.0.2", "172.20.3.4")] == [f"{KEY}/anna", f"{KEY}/branch"]
    assert {named("100.66.0.9", MAIN), named("100.66.0.2", OTHER), named("100.66.0.2", "shop/second")} == {""}


def test_the_console_shows_a_tenant_its_own_vpn_and_public_address():
    others = [network(OTHER, BLOG), ordered("PublicAddress", "blog/www", target={"name": "web"}, ports=[{"port": 80}])]
    whole = graph(Topology(cluster_with(peer("anna"), others=others).state), Facts(), [])

    def shown(space):
        items = visible(whole, Viewer("user", frozenset({space}))).items
        return {item.id: (for_people(item.parent), dict(item.details)) for item in items if item.namespace}

    ((name, (parent, details)),) = shown("shop").items()
    assert (name, parent, details["Peer"]) == (f"TenantVPN {KEY}", f"Vpc {MAIN}", "anna, 100.66.0.2, no handshake")
    ((name, (parent, details)),) = shown("blog").items()
    assert (name, parent, details["Target"], details["Ports"]) == (
        "PublicAddress blog/www",
        f"Vpc {OTHER}",
        "Pod web",
        "tcp/80",
    )


def test_text_for_people_has_the_vpns_name_and_keeps_that_of_its_pod():
    name = only(cluster_with(), "Vip")["metadata"]["name"]
    assert for_people(f"EIP {name}, pod {name}-5d8f9-abcde") == f"EIP {KEY}, pod {name}-5d8f9-abcde"


def test_a_peering_cannot_take_a_sites_range():
    cluster = cluster_with(peer("branch", BLOG["cidr"]))
    cluster.apply(network(OTHER, BLOG, peers=peers(MAIN))).run()
    assert (condition(cluster, MAIN, "Peering")[0], routed(cluster, OTHER)) == ("Conflict", [])


def test_a_site_cannot_take_the_destination_of_an_administrators_route():
    cluster = cluster_with(peer("anna"))
    routes = [*vpc_of(cluster, MAIN)["spec"]["staticRoutes"], {"cidr": "172.20.5.0/24", "nextHopIP": "192.168.1.9"}]
    cluster.api.patch("Vpc", vpc_of(cluster, MAIN)["metadata"]["name"], {"spec": {"staticRoutes": routes}})
    cluster.apply(vpn(peer("anna", SITE))).run()
    assert (ready(cluster, KEY, KIND)[0], sources(cluster, "gateway.kube-system")) == ("InvalidSpec", {CLIENTS})


@pytest.mark.parametrize("wanted", [CLIENTS, SITE, "172.20.1.0/24"])
def test_a_second_vpn_does_not_take_a_range_that_a_common_peer_routes_to_the_first(wanted):
    def hops():
        return {route["cidr"]: route["nextHopIP"] for route in vpc_of(cluster, OTHER)["spec"]["staticRoutes"]}

    rival = "a/main"  # It is first by name.
    other = network(OTHER, BLOG, peers=peers(MAIN, rival, vpnCIDRs=["100.66.0.0/16", SITE]))
    third = network(rival, APPS | {"cidr": "192.168.7.0/24"}, peers=peers(OTHER))
    cluster = cluster_with(peer("anna", SITE), others=[tenant("a"), other, third])
    cluster.apply(vpn(peer("bert"), key="a/office", clientCIDR="100.66.1.0/24")).run()
    before = hops()
    assert before[CLIENTS] == before[SITE] != before["100.66.1.0/24"]
    cluster.apply(vpn(peer("bert", wanted), key="a/office", clientCIDR="100.66.1.0/24")).run()
    assert (wanted in routed(cluster, rival), hops()) == (True, before)


def test_a_network_that_has_lost_its_class_keeps_its_peers_ranges_and_accepts_no_new_one():
    other = network(OTHER, BLOG, peers=peers(MAIN, vpnCIDRs=[CLIENTS, SITE]))
    cluster = cluster_with(peer("anna"), others=[other])
    cluster.api.patch("Namespace", "blog", {"metadata": {"labels": dict.fromkeys(REQUIRED)}})
    cluster.apply(vpn(peer("anna", SITE))).run()
    assert routed(cluster, OTHER) == [CLIENTS, APPS["cidr"]]


def test_the_sites_have_a_limited_number_of_ranges():
    many = [f"172.20.{number}.0/24" for number in range(MAX_SITE_CIDRS + 1)]
    cluster = cluster_with(peer("branch", *many))
    assert (ready(cluster, KEY, KIND)[0], set(routed(cluster))) == ("InvalidSpec", {CLIENTS, *many[:-1]})


def test_a_gateway_pod_in_another_subnet_gets_no_range_and_no_plan():
    cluster = cluster_with(peer("branch", SITE))
    astray = gateway_pod(cluster, "kube-system/astray")
    astray["metadata"]["annotations"] = {"ovn.kubernetes.io/logical_switch": "elsewhere"}
    cluster.apply(subnet("elsewhere", cidrBlock="10.77.0.0/24"), astray).run()
    assert sources(cluster, "astray.kube-system") == set()
    assert "ovnbridge.io/vpn-plan" not in cluster.get("Pod", "kube-system/astray")["metadata"]["annotations"]


def test_only_the_gateways_pods_share_its_address():
    cluster = cluster_with(peer("anna"))
    vip = only(cluster, "Vip")
    forged = gateway_pod(cluster, "shop/forged")
    other = pod("shop/other", "n-1", aaps=vip["metadata"]["name"])
    cluster.apply(forged, other).run()
    parents = cluster.row("Logical_Switch_Port", vip["metadata"]["name"])["options"]["virtual-parents"]
    assert parents == "gateway.kube-system"
    assert only(cluster, "OvnFip")["spec"]["v4Ip"] == vip["status"]["v4ip"]


def test_the_container_that_hears_the_peers_has_no_privilege_and_no_token():
    spec = only(cluster_with(), "Deployment")["spec"]["template"]["spec"]
    (container,) = spec["containers"]
    rights = container["securityContext"]
    assert (rights.get("privileged"), rights["allowPrivilegeEscalation"]) == (None, False)
    assert rights["capabilities"]["drop"] == ["ALL"]
    assert spec["automountServiceAccountToken"] is False
    assert spec["securityContext"] == {"seccompProfile": {"type": "RuntimeDefault"}}


def test_a_refused_vpn_gets_no_address_and_no_route():
    cluster = tenant_cluster(network(MAIN, APPS), vpn(peer("branch", SITE)))
    assert (ready(cluster, KEY, KIND)[0], routed(cluster)) == ("NotPermitted", [])
    assert not {"Vip", "OvnEip", "Deployment"} & {kind for kind, _ in cluster.api.objects}


def test_an_administrators_vip_is_no_gateway():
    cluster = tenant_cluster(OPEN_CLASS, network(MAIN, APPS))
    name = generated_name(KIND, KEY)
    metadata = {"name": name, "annotations": {"ovnbridge.io/vpn-site-cidrs": SITE}}
    spec = {"subnet": subnet_of(cluster, MAIN)["metadata"]["name"], "namespace": "kube-system"}
    gateway = pod("kube-system/gateway", "n-1", logical_switch=spec["subnet"])
    gateway["metadata"]["labels"] = {"ovnbridge.io/vpn-gateway": name}
    cluster.apply({"kind": "Vip", "metadata": metadata, "spec": spec}, gateway, vpn(peer("anna"))).run()
    assert (routed(cluster), address_of(cluster, "kube-system/gateway")) == ([], None)
    assert "OvnFip" not in {kind for kind, _ in cluster.api.objects}


def test_a_pod_hears_its_partner_only_while_that_lives():
    cluster = cluster_with(peer("anna"))
    cluster.apply(gateway_pod(cluster, "kube-system/second")).run()
    assert plan(cluster)["partners"] == [address_of(cluster, "kube-system/second")]
    cluster.api.patch("Pod", "kube-system/second", {"status": {"phase": "Failed", "reason": "Evicted"}})
    cluster.run()
    assert not plan(cluster).get("partners")


def test_a_later_subnet_cannot_take_a_range_of_a_peers_vpn():
    cluster = cluster_with(peer("branch", "192.168.7.0/24"), others=[network(OTHER, BLOG, peers=peers(MAIN))])
    cluster.apply(network(OTHER, BLOG, {"name": "db", "cidr": "192.168.7.0/25"}, peers=peers(MAIN))).run()
    assert (list(cidrs(cluster, OTHER)), routed(cluster, OTHER)) == (["apps"], [APPS["cidr"]])


def test_a_small_client_range_gives_no_peer_an_address_outside_it_or_its_broadcast_address():
    cluster = cluster_with(*(peer(f"laptop{number}") for number in range(6)), clientCIDR="100.66.0.0/29")
    assert sorted(plan(cluster)["peers"].values()) == [[f"100.66.0.{number}/32"] for number in range(2, 7)]
    assert ready(cluster, KEY, KIND)[0] == "InvalidSpec"
