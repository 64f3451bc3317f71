"""VpcEgressGateway in the controller: objects in, and rows, Deployment, plans and status out."""

from __future__ import annotations

import copy
import hashlib
import re

import pytest

from ovnbridge.compile.options import STRICT, Options
from ovnbridge.engine.diff import Insert, Mutate
from ovnbridge.engine.items import Event
from ovnbridge.model import egress_plan
from tests.support.cluster import Cluster, merged, namespace, node, pod, settled, subnet, vpc
from tests.support.egress import KEY, KIND, NETWORKS, gateway, kube_ovn_deployment, owner, run_pods

OPTIONS = {"image": "ovnbridge:1", "port_security": True, "vpc_source_routes": False}
GROUP = f"VEG.{hashlib.sha256(KEY.encode()).hexdigest()[:12]}"
BY_CIDR, BY_POD = f"ip4.src == ${GROUP}.ipv4", f"ip4.src == ${GROUP}_ip4"
WEB = [{"podSelector": {"matchLabels": {"app": "web"}}}]
BFD = {"enabled": True, "minRX": 200, "minTX": 100, "multiplier": 4}
BGP = {
    "kind": "BgpConf",
    "metadata": {"name": "up"},
    "spec": {"localASN": 65002, "peerASN": 65001, "neighbours": ["172.31.0.1"], "holdTime": "1m30s"},
}
EVPN = {"kind": "EvpnConf", "metadata": {"name": "red"}, "spec": {"vni": 70000, "routeTargets": ["65000:100"]}}
BASE = (
    *(node(f"n{number}", f"192.168.0.{number + 1}") for number in range(3)),
    namespace("app"),
    namespace("other"),
    vpc("v1", namespaces=["app"]),
    subnet("inner", vpc="v1", cidrBlock="10.70.0.0/24", namespaces=["app"]),
    *NETWORKS,
)


def cluster_with(*objects, pods=1, **options) -> Cluster:
    return run_pods(settled(*BASE, *objects, options=Options(**OPTIONS, **options)), pods)


def labelled(name, on="n0", **notes):
    return merged(pod(name, on, **notes), {"metadata": {"labels": {"app": "web"}}})


def policies(cluster):
    """Return the action and the next hops of the gateways' policies, by priority and match."""
    rows = cluster.database.content["Logical_Router_Policy"].values()
    marked = (row for row in rows if "vpc-egress-gateway" in row["external_ids"])
    return {(row["priority"], row["match"]): (row["action"], set(row["nexthops"])) for row in marked}


def members(cluster, group=GROUP):
    ports = cluster.database.content["Logical_Switch_Port"]
    (row,) = (row for row in cluster.database.content["Port_Group"].values() if row["name"] == group)
    return {ports[uuid]["name"] for uuid in row["ports"]}


def condition(cluster, name, key=KEY):
    (found,) = (one for one in cluster.get(KIND, key)["status"]["conditions"] if one["type"] == name)
    return found["status"], found.get("message", "")


def plan(cluster, number=0):
    annotations = cluster.get("Pod", f"app/out-1-{number}")["metadata"]["annotations"]
    return egress_plan.decode(annotations[egress_plan.ANNOTATION].encode())


def template(cluster):
    return cluster.get("Deployment", KEY)["spec"]["template"]


def secured(cluster, port):
    return bool(cluster.row("Logical_Switch_Port", port)["port_security"])


def test_the_rows_and_the_status_have_kube_ovns_names():
    cluster = cluster_with(gateway(selectors=WEB, internalIPs=["10.70.0.9"], externalIPs=["172.31.0.9"]))
    assert policies(cluster) == {
        **{(29100, match): ("reroute", {"10.70.0.9"}) for match in (BY_CIDR, BY_POD)},
        **{(29090, match): ("drop", set()) for match in (BY_CIDR, BY_POD)},
    }
    assert set(cluster.row("Address_Set", f"{GROUP}.ipv4")["addresses"]) == {"10.70.0.0/24"}
    status = cluster.get(KIND, KEY)["status"]
    assert {name: value for name, value in status.items() if name != "conditions"} == {
        "replicas": 1,
        "labelSelector": "app=vpc-egress-gateway,ovn.kubernetes.io/vpc-egress-gateway=out",
        "ready": True,
        "phase": "Completed",
        "internalIPs": ["10.70.0.9"],
        "externalIPs": ["172.31.0.9"],
        "workload": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "out", "nodes": ["n0"]},
    }


def test_without_selectors_no_match_names_a_missing_set():
    cluster = cluster_with(gateway())
    assert set(policies(cluster)) == {(29100, BY_CIDR), (29090, BY_CIDR)}
    assert cluster.database.dangling() == set()


def test_policies_stay_when_a_subnet_joins_the_vpc():
    cluster = cluster_with(gateway(selectors=WEB))
    before = policies(cluster)
    assert cluster.apply(subnet("more", vpc="v1", cidrBlock="10.71.0.0/24")).run()
    assert policies(cluster) == before


def test_a_gateway_without_pods_drops_even_if_its_networks_are_invalid():
    cluster = settled(*BASE, gateway(externalSubnet="absent"), options=Options(**OPTIONS))
    assert policies(cluster) == {(29090, BY_CIDR): ("drop", set())}


def test_a_new_port_and_its_membership_are_one_transaction():
    cluster = cluster_with(gateway(selectors=WEB)).apply(labelled("app/web"))
    cluster.hear()
    cluster.write("IP", "web.app")
    cluster.hear()
    changes = cluster.state.to_write("Logical_Switch_Port", "web.app")
    assert [change.key for change in changes if isinstance(change, Insert)] == ["web.app"]
    assert GROUP in [change.key for change in changes if isinstance(change, Mutate)]


def test_the_label_of_gateway_pods_does_not_take_a_pod_out_of_its_gateway():
    disguised = merged(labelled("app/web"), {"metadata": {"labels": {egress_plan.GATEWAY_LABEL: "out"}}})
    assert members(cluster_with(gateway(selectors=WEB), disguised)) == {"web.app"}


def test_the_oldest_gateway_of_the_pods_vpc_gets_it():
    younger = merged(gateway(selectors=WEB), {"metadata": {"name": "zz"}})
    cluster = cluster_with(
        gateway(selectors=WEB), younger, labelled("app/web"), labelled("other/web"), pod("app/db", "n0")
    )
    assert members(cluster) == {"web.app"}
    second = f"VEG.{hashlib.sha256(b'app/zz').hexdigest()[:12]}"
    assert members(cluster, second) == set()
    assert (
        "the older VpcEgressGateway app/out also has sources in 10.70.0.0/24"
        in condition(cluster, "Validated", "app/zz")[1]
    )
    cluster.delete(KIND, KEY).run()
    assert members(cluster, second) == {"web.app"}
    assert not any(GROUP in match for _, match in policies(cluster))


def test_every_last_byte_has_one_replica_and_a_lost_node_moves_only_its_own():
    def shares(cluster):
        rows = ((match, hops) for (priority, match), (_, hops) in policies(cluster).items() if priority == 29101)
        return [(int(n), hop) for match, (hop,) in rows for n in re.search(r"\{(.*)\}", match)[1].split(",")]

    cluster = cluster_with(gateway(replicas=3), pods=3)
    before = shares(cluster)
    assert sorted(number for number, _ in before) == list(range(256))
    lost = plan(cluster, 2).internal.addresses[0]
    cluster.apply(node("n2", "192.168.0.3", ready=False)).run()
    after = dict(shares(cluster))
    assert lost not in after.values()
    assert all(after[number] == hop for number, hop in before if hop != lost)


def test_with_bfd_the_next_hops_are_virtual_ports_of_all_replicas():
    cluster = cluster_with(gateway(replicas=2, bfd=BFD), pods=2)
    first, second = plan(cluster, 0).failover, plan(cluster, 1).failover
    assert (first.peers, second.peers) == ((second.own,), (first.own,))
    assert (first.min_rx, first.min_tx, first.multiplier) == (200, 100, 4)
    hops = {*first.own.next_hops, *second.own.next_hops}
    assert policies(cluster)[29100, BY_CIDR] == ("reroute", hops)
    virtual = [
        row["options"] for row in cluster.database.content["Logical_Switch_Port"].values() if row["type"] == "virtual"
    ]
    assert {(o["virtual-ip"], o["virtual-parents"]) for o in virtual} == {(h, "out-1-0.app,out-1-1.app") for h in hops}
    cluster.start()
    assert cluster.run() == []
    before = template(cluster)
    cluster.apply(gateway(replicas=2, policies=[{"ipBlocks": ["10.70.0.7"]}])).run()
    assert (plan(cluster).failover, plan(cluster).routed, template(cluster)) == (None, ("10.70.0.7/32",), before)
    assert [key for kind, key in cluster.api.objects if kind == "IP" and "next-hop" in key] == []


def test_dual_stack_inside_and_ipv4_outside_drops_ipv6_and_reports_it():
    cluster = cluster_with(
        subnet("inner", vpc="v1", cidrBlock="10.70.0.0/24,fd70::/112", namespaces=["app"]), gateway()
    )
    assert set(policies(cluster)) == {(29100, BY_CIDR), (29090, BY_CIDR), (29090, f"ip6.src == ${GROUP}.ipv6")}
    assert condition(cluster, "Ready") == (
        "True",
        "the router drops the sources' IPv6 packets: add IPv6 to both subnets of the gateway",
    )


def test_beside_another_cni_both_networks_are_attachments():
    config = '{"type": "kube-ovn", "provider": "lan.app.ovn"}'
    lan = {
        "kind": "NetworkAttachmentDefinition",
        "metadata": {"name": "lan", "namespace": "app"},
        "spec": {"config": config},
    }
    inner = subnet("inner", vpc="v1", cidrBlock="10.70.0.0/24", provider="lan.app.ovn")
    cluster = cluster_with(lan, inner, gateway(), non_primary_cni_mode=True)
    assert template(cluster)["metadata"]["annotations"]["k8s.v1.cni.cncf.io/networks"] == "app/lan,app/wire"
    assert (plan(cluster).internal.cidrs, plan(cluster).external.cidrs) == (("10.70.0.0/24",), ("172.31.0.0/24",))


def test_placement_and_limits_reach_the_pod_template():
    tolerations, resources = [{"key": "edge", "operator": "Exists"}], {"limits": {"memory": "200Mi"}}
    edited = gateway(
        prefix="egress-",
        image="mine",
        bandwidth={"ingress": "1Gi", "egress": 20},
        podAntiAffinity="Preferred",
        nodeSelector=[{"matchLabels": {"edge": "yes"}}],
        tolerations=tolerations,
        resources=resources,
    )
    found = settled(*BASE, edited, options=Options(**OPTIONS)).get("Deployment", "app/egress-out")["spec"]["template"]
    rates = [found["metadata"]["annotations"][f"ovn.kubernetes.io/{side}_rate"] for side in ("egress", "ingress")]
    assert rates == ["1074", "20"]
    (container,), affinity = found["spec"]["containers"], found["spec"]["affinity"]
    assert (container["image"], container["resources"]) == ("mine", {**resources, "requests": {}})
    assert list(found["spec"]["tolerations"]) == tolerations
    (term,) = affinity["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]["nodeSelectorTerms"]
    assert term["matchExpressions"] == [{"key": "edge", "operator": "In", "values": ["yes"]}]
    assert [len(terms) for terms in affinity["podAntiAffinity"].values()] == [0, 1]


@pytest.mark.parametrize(
    ("edit", "field"),
    [
        ({"vpc": "absent"}, "spec.vpc"),
        ({"internalSubnet": "ovn-default"}, "spec.internalSubnet"),
        ({"externalSubnet": "absent"}, "spec.externalSubnet"),
        ({"externalSubnet": "ovn-default"}, "spec.externalSubnet"),
        ({"externalIPs": ["10.0.0.1"]}, "spec.externalIPs"),
        ({"internalIPPool": "absent"}, "spec.internalIPPool"),
        ({"policies": [{"ipBlocks": ["10.70.0.0/24 }; flush ruleset"]}]}, "spec.policies[0].ipBlocks"),
        ({"policies": [{"ipBlocks": ["fe80::1%a}"]}]}, "spec.policies[0].ipBlocks"),
        ({"bandwidth": {"egress": "fast"}}, "spec.bandwidth.egress"),
        ({"bgpConf": "absent"}, "spec.bgpConf"),
        ({"evpnConf": "any"}, "spec.evpnConf"),
    ],
    ids=str,
)
def test_an_invalid_edit_is_reported_and_changes_nothing_that_runs(edit, field):
    cluster = cluster_with(gateway(bfd=BFD, selectors=WEB), labelled("app/web"))
    before = template(cluster), plan(cluster)
    assert cluster.apply(gateway(bfd=BFD, selectors=WEB, **edit)).run() == []
    assert (template(cluster), plan(cluster)) == before
    events = [item for item in cluster.state.reactor.items(KIND, KEY) if isinstance(item, Event)]
    ((fault,),) = [event.faults for event in events if event.faults]
    assert (fault.field, condition(cluster, "Validated")) == (field, ("False", fault.message))


def test_a_deployment_of_the_same_name_is_left_alone():
    mine = {"kind": "Deployment", "metadata": {"name": "out", "namespace": "app"}, "spec": {"replicas": 7}}
    cluster = settled(*BASE, mine, gateway(), options=Options(**OPTIONS))
    assert cluster.get("Deployment", KEY)["spec"] == {"replicas": 7}
    assert "belongs to something else" in condition(cluster, "Validated")[1]


def test_only_the_owners_exempt_a_pod_from_port_security_and_make_it_a_next_hop():
    cluster = cluster_with(gateway())
    real = cluster.get("Pod", "app/out-1-0")
    forged = {**real["metadata"]["ownerReferences"][0], "uid": "guessed"}
    for name, owners in (("bare", []), ("forged", [forged])):
        meta = {**template(cluster)["metadata"], "name": name, "namespace": "app", "ownerReferences": owners}
        cluster.apply({**real, "metadata": meta}).run()
    assert [secured(cluster, f"{name}.app") for name in ("out-1-0", "bare", "forged")] == [False, True, True]
    assert policies(cluster)[29100, BY_CIDR][1] == set(plan(cluster).internal.addresses)


SHARED = subnet("shared", vpc="v1", cidrBlock="10.72.0.0/24")


@pytest.mark.parametrize(
    ("edit", "field"),
    [
        ({"vpc": "", "internalSubnet": "ovn-default"}, "spec.vpc"),
        ({"policies": [{"snat": True, "subnets": ["shared"]}]}, "spec.policies[0].subnets"),
        ({"policies": [{"snat": True, "ipBlocks": ["10.70.0.0/15"]}]}, "spec.policies[0].ipBlocks"),
        ({"policies": [{"subnets": ["inner"]}]}, "spec.policies[0].snat"),
        ({"externalSubnet": "theirs"}, "spec.externalSubnet"),
        ({"image": "mine"}, "spec.image"),
        ({"bgpConf": "up"}, "spec.bgpConf"),
    ],
    ids=str,
)
def test_strict_tenancy_rejects_what_only_a_network_admin_may_do(edit, field):
    theirs = subnet("theirs", provider="wire.app", cidrBlock="172.29.0.0/24", namespaces=["other"])
    cluster = settled(*BASE, SHARED, theirs, BGP, gateway(**edit), options=Options(**OPTIONS, tenancy=STRICT))
    events = [item for item in cluster.state.reactor.items(KIND, KEY) if isinstance(item, Event)]
    assert [(fault.field, fault.waits) for event in events for fault in event.faults] == [(field, False)]
    assert ("Deployment", KEY) not in cluster.api.objects
    cluster.apply(namespace("app", **{"ovnbridge.io/network-admin": "true"})).run()
    assert condition(cluster, "Validated") == ("True", "")


def test_under_strict_tenancy_a_gateway_works_in_its_own_vpc_and_selects_only_its_namespace():
    guest = merged(SHARED, {"metadata": {"annotations": {"ovnbridge.io/namespaces": "other"}}})
    pods = labelled("app/web"), labelled("other/web", logical_switch="shared")
    cluster = cluster_with(guest, gateway(selectors=WEB), *pods, tenancy=STRICT)
    assert (condition(cluster, "Ready")[0], secured(cluster, "out-1-0.app")) == ("True", False)
    assert members(cluster) == {"web.app"}
    cluster.apply(namespace("app", **{"ovnbridge.io/network-admin": "true"})).run()
    assert members(cluster) == {"web.app", "web.other"}


def test_kube_ovns_deployment_runs_until_an_edit_needs_other_pods():
    cluster = Cluster(options=Options(**OPTIONS)).apply(*BASE, gateway(bfd=BFD))
    theirs = kube_ovn_deployment(cluster.get(KIND, KEY))
    run_pods(cluster.apply(theirs), 1)
    own = cluster.get("Pod", "app/out-1-0")["metadata"]["annotations"]
    assert policies(cluster)[29100, BY_CIDR] == ("reroute", {own["ovn.kubernetes.io/ip_address"]})
    assert (secured(cluster, "out-1-0.app"), egress_plan.ANNOTATION in own) == (False, False)
    assert "Delete the gateway's Deployment" in condition(cluster, "Supported")[1]
    cluster.apply(gateway(bfd=BFD, replicas=2, selectors=WEB)).run()
    assert cluster.get("Deployment", KEY)["spec"] == {**theirs["spec"], "replicas": 2}
    cluster.apply(gateway(bfd=BFD, bandwidth={"egress": 5})).run()
    assert template(cluster)["spec"]["containers"][0]["command"] == ["ovnbridge", "--role=egress-gateway"]
    assert (
        cluster.get("Deployment", KEY)["metadata"]["ownerReferences"][0]["uid"] == owner(cluster.get(KIND, KEY))["uid"]
    )


def test_deletion_removes_the_rows_and_kube_ovns_finalizer():
    finalized = merged(
        gateway(bfd=BFD, selectors=WEB), {"metadata": {"finalizers": ["kubeovn.io/kube-ovn-controller"]}}
    )
    cluster = cluster_with(finalized)
    missing = set()
    cluster.delete(KIND, KEY).run(batch=1, each=lambda: missing.update(cluster.database.dangling()))
    assert missing == set()
    assert (KIND, KEY) not in cluster.api.objects
    assert "vpc-egress-gateway" not in str(cluster.database.content)


def test_with_bgp_nothing_announced_is_translated_and_an_invalid_conf_keeps_the_plan():
    cluster = cluster_with(BGP, gateway(bgpConf="up", policies=[{"snat": True, "ipBlocks": ["10.9.0.0/16"]}]))
    before = plan(cluster)
    assert before.routed == before.bgp.prefixes == ("10.70.0.0/24", "10.9.0.0/16")
    assert (before.bgp.hold_time, before.bgp.keepalive_time) == (90, 30)
    assert before.bgp.router_id == before.external.addresses[0]
    cluster.apply(merged(BGP, {"spec": {"password": "x\nno router bgp"}})).run()
    assert plan(cluster) == before
    assert "BgpConf up: password must have" in condition(cluster, "Validated")[1]
    assert [item.reason for item in cluster.state.reactor.items("BgpConf", "up")] == ["ValidateBgpConfFailed"]


def test_evpn_carries_both_families_over_ipv4_and_an_edit_restarts_no_pod():
    dual = subnet("inner", vpc="v1", cidrBlock="10.70.0.0/24,fd70::/112", namespaces=["app"])
    addresses = {"internalIPs": ["10.70.0.9,fd70::9"], "externalIPs": ["172.31.0.9"]}
    cluster = cluster_with(dual, BGP, EVPN, gateway(bgpConf="up", evpnConf="red", **addresses))
    assert plan(cluster).evpn == egress_plan.Evpn(vni=70000, route_targets=("65000:100",), endpoint="172.31.0.9")
    assert set(plan(cluster).bgp.prefixes) == {"10.70.0.0/24", "fd70::/112", "10.70.0.9/32", "fd70::9/128"}
    assert policies(cluster)[29100, f"ip6.src == ${GROUP}.ipv6"] == ("reroute", {"fd70::9"})
    assert condition(cluster, "Ready") == ("True", "")
    before = template(cluster)
    cluster.apply(merged(EVPN, {"spec": {"vni": 5}})).run()
    assert (plan(cluster).evpn.vni, template(cluster)) == (5, before)


@pytest.mark.parametrize(
    ("edit", "message"),
    [
        ({"vni": 0}, "vni 0 is not valid"),
        ({"vni": 2**24}, "write 1 to 16777215"),
        ({"routeTargets": []}, "routeTargets is empty"),
        *(
            ({"routeTargets": [text]}, "is not a route target")
            for text in ("65000", "65536:65536", "1:4294967296", "10.0.0.1:65536", "10.0.1:1", "1:1\nno router bgp")
        ),
    ],
    ids=str,
)
def test_an_invalid_evpn_conf_is_reported_and_keeps_the_plan(edit, message):
    cluster = cluster_with(BGP, EVPN, gateway(bgpConf="up", evpnConf="red"))
    before = plan(cluster)
    cluster.apply(merged(EVPN, {"spec": edit})).run()
    assert plan(cluster) == before
    assert message in condition(cluster, "Validated")[1]
    assert [item.reason for item in cluster.state.reactor.items("EvpnConf", "red")] == ["ValidateEvpnConfFailed"]


@pytest.mark.parametrize(
    ("objects", "message"),
    [
        ((), "EvpnConf red does not exist"),
        ((EVPN, merged(NETWORKS[1], {"spec": {"cidrBlock": "fd31::/112"}})), "the tunnels of EVPN need IPv4"),
    ],
)
def test_a_gateway_that_cannot_build_its_tunnel_gets_no_pods_and_drops(objects, message):
    cluster = settled(*BASE, BGP, *objects, gateway(bgpConf="up", evpnConf="red"), options=Options(**OPTIONS))
    assert message in condition(cluster, "Validated")[1]
    assert ("Deployment", KEY) not in cluster.api.objects
    assert policies(cluster) == {(29090, BY_CIDR): ("drop", set())}


@pytest.mark.parametrize(
    ("networks", "reason"),
    [
        ('[{"name": "kube-ovn"}, {"name": "app/wire", "interface": "net1"}]', "ReconcileSuccess"),
        ('[{"name": "kube-ovn"}]', "WorkloadNetworkNotReady"),
        ("not JSON", "ReconcileSuccess"),
    ],
)
def test_a_pod_for_which_multus_lists_no_external_network_is_no_next_hop(networks, reason):
    cluster = cluster_with(gateway())
    cluster.api.patch(
        "Pod", "app/out-1-0", {"metadata": {"annotations": {"k8s.v1.cni.cncf.io/network-status": networks}}}
    )
    cluster.run()
    status = cluster.get(KIND, KEY)["status"]
    assert [one["reason"] for one in status["conditions"] if one["type"] == "Ready"] == [reason]
    assert ((29100, BY_CIDR) in policies(cluster)) == (reason == "ReconcileSuccess")


def images(cluster):
    return {
        container["image"] for name in ("initContainers", "containers") for container in template(cluster)["spec"][name]
    }


def upgraded(cluster):
    cluster.options = Options(**OPTIONS | {"image": "ovnbridge:2"})
    cluster.start()
    cluster.run()
    return cluster


def edited(cluster, **spec):
    cluster.api.patch(KIND, KEY, {"spec": spec})
    cluster.run()
    return cluster


@pytest.mark.parametrize(
    ("spec", "image"),
    [
        ({}, "ovnbridge:1"),
        ({"replicas": 2, "bfd": BFD}, "ovnbridge:1"),
        ({"podAntiAffinity": "Preferred"}, "ovnbridge:2"),
        ({"image": "own"}, "own"),
    ],
    ids=str,
)
def test_a_new_default_image_waits_for_an_edit_that_replaces_the_pods(spec, image):
    cluster = upgraded(cluster_with(gateway()))
    assert "the pods keep the image ovnbridge:1" in condition(cluster, "Ready")[1]
    assert images(edited(cluster, **spec)) == {image}


def test_the_pods_get_the_default_image_on_request():
    assert images(edited(cluster_with(gateway(image="own")), image=None)) == {"ovnbridge:1"}
    cluster = upgraded(cluster_with(gateway()))
    cluster.api.patch("Deployment", KEY, {"metadata": {"annotations": {"ovn.kubernetes.io/generate-hash": "old"}}})
    cluster.run()
    assert (images(cluster), condition(cluster, "Ready")) == ({"ovnbridge:2"}, ("True", ""))


def test_each_claim_of_a_container_is_made_from_the_template_of_its_name():
    claims = [{"name": "nic"}, {"name": "crypto", "request": "one"}]
    pod_spec = template(cluster_with(gateway(resources={"claims": claims})))["spec"]
    assert pod_spec["containers"][0]["resources"]["claims"] == claims
    assert pod_spec["resourceClaims"] == [
        {"name": name, "resourceClaimTemplateName": name} for name in ("nic", "crypto")
    ]


OBSERVED = "app/vpc-egress-out-observability"
ON = {"enabled": True}


@pytest.mark.parametrize(
    ("observability", "containers", "has_service"),
    [
        ({}, ["gateway"], False),
        ({"interfaceMetrics": {"enabled": False}}, ["gateway"], False),
        ({"conntrack": {"log": ON}}, ["gateway", "observability"], False),
        ({"conntrack": {"metrics": ON}}, ["gateway", "observability"], True),
        ({"interfaceMetrics": ON}, ["gateway", "observability"], True),
    ],
    ids=str,
)
def test_observability_adds_a_container_and_for_metrics_a_service(observability, containers, has_service):
    cluster = cluster_with(gateway(observability=observability))
    assert [container["name"] for container in template(cluster)["spec"]["containers"]] == containers
    assert [(kind, OBSERVED) in cluster.api.objects for kind in ("Service", "ServiceMonitor")] == [has_service] * 2
    edited(cluster, observability=None)
    assert [key for key in cluster.api.objects if key[1] == OBSERVED] == []


def test_an_edit_of_the_collectors_or_of_the_service_monitor_replaces_no_pod():
    cluster = cluster_with(gateway(observability={"interfaceMetrics": ON, "serviceMonitor": {"labels": {"a": "1"}}}))
    before = copy.deepcopy(template(cluster))
    edited(
        cluster,
        observability={"conntrack": {"log": ON}, "serviceMonitor": {"labels": {"a": None, "app": "x", "b": "2"}}},
    )
    assert template(cluster) == before
    observer = plan(cluster).observer
    assert observer.identity == {"namespace": "app", "name": "out", "pod": "out-1-0", "node": "n0"}
    assert (observer.interface_metrics, observer.flow_metrics, observer.flow_log.enabled) == (True, False, True)
    service, monitor = cluster.get("Service", OBSERVED), cluster.get("ServiceMonitor", OBSERVED)
    assert monitor["metadata"]["labels"] == {"b": "2", **before["metadata"]["labels"]}
    assert monitor["spec"]["selector"]["matchLabels"] == service["metadata"]["labels"]
    assert service["spec"] == {
        "clusterIP": "None",
        "publishNotReadyAddresses": True,
        "selector": before["metadata"]["labels"],
        "ports": [{"name": "metrics", "port": 10666, "targetPort": 10666}],
    }
    assert {condition(cluster, name)[0] for name in ("ObservabilityConfigured", "ServiceMonitorReady")} == {"True"}


def test_an_invalid_filter_stops_only_the_flow_log():
    log = {**ON, "filters": {"exclude": [{"translated": {"destinationCIDRs": ["10.0.0.0/33"]}}]}}
    cluster = cluster_with(gateway(observability={"conntrack": {"log": log, "metrics": ON}}))
    assert "'10.0.0.0/33' in a filter is not a CIDR" in condition(cluster, "ObservabilityConfigured")[1]
    assert (plan(cluster).observer.flow_log, plan(cluster).observer.flow_metrics) == (None, True)
    assert condition(cluster, "Ready")[0] == "True"


def test_a_service_of_the_same_name_is_left_alone():
    foreign = {"kind": "Service", "metadata": {"namespace": "app", "name": OBSERVED.partition("/")[2]}, "spec": {}}
    cluster = cluster_with(foreign, gateway(observability={"interfaceMetrics": ON}))
    assert condition(cluster, "ObservabilityConfigured")[0] == "False"
    assert edited(cluster, observability=None).get("Service", OBSERVED)["spec"] == {}
