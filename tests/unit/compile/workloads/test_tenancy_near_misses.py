"""Each grant of strict tenancy, beside the same request by another namespace or for another address."""

from types import SimpleNamespace

from ovnbridge.compile.options import STRICT, Options
from ovnbridge.compile.services import permissions
from ovnbridge.compile.workloads import tenancy
from ovnbridge.engine.reader import Reader
from ovnbridge.model.grants import Grants, unreadable, with_granted_addresses
from tests.boundary.neighbours import MANAGED, endpoint_slice, named, selecting, service, thing
from tests.support.admission import accepted, rejected, review, validator_of
from tests.support.cluster import key_of, namespace, subnet, typed, underlay, vpc
from tests.support.scenarios.cluster_access import annotated
from tests.support.scenarios.tenancy import cluster, reported

ADMIN = namespace("admin", **{"ovnbridge.io/network-admin": "true"})
SWITCH_VIP = "ovn.kubernetes.io/switch_lb_vip"
ROUTER_VIP = "ovn.kubernetes.io/router_lb_vip"
MAC = "02:00:00:00:00:0a"


def strict(*objects):
    made = cluster(STRICT, ADMIN, *objects)
    made.run()
    return made, Reader(made.engine)


def excluding(name, number, **spec):
    """Its address 9 belongs to a host outside the cluster."""
    return subnet(name, cidrBlock=f"10.{number}.0.0/24", excludeIps=[f"10.{number}.0.9"], **spec)


def test_a_grant_has_its_whole_cidr_and_no_more():
    grants = Grants(external_ips=("192.0.2.8/30", "192.0.2.20"))
    hosts = [f"192.0.2.{number}" for number in (8, 11, 20, 7, 12, 21)]
    asking = typed("Service", service("mine/web", 1, externalIPs=hosts))
    assert list(with_granted_addresses(asking, grants).spec.external_ips) == hosts[:3]
    mistyped = annotated(namespace("mine"), allow_bgp="yes", allow_databases="true")
    assert [name for name, _ in unreadable(typed("Namespace", mistyped))] == ["ovnbridge.io/allow-bgp"]


def test_a_pods_eip_needs_the_grant_of_its_own_namespace():
    _, reader = strict(annotated(namespace("mine"), external_ips="192.0.2.8"))
    primary = SimpleNamespace(primary=True, provider="ovn")
    for space, expected in (("mine", {"snat"}), ("victim", {"eip", "snat"}), ("unknown", {"eip", "snat"})):
        denied = tenancy.denied_annotations(reader, space, primary, {"eip": "192.0.2.8", "snat": "192.0.2.9"})
        assert denied.keys() == expected
    assert [tenancy.most_log_lines(reader, space) for space in ("mine", "admin")] == [1000, 4294967295]


def test_an_attachment_grants_only_its_own_subnet_to_its_own_namespace(monkeypatch):
    _, reader = strict()
    monkeypatch.setattr(tenancy, "attached_subnet", lambda *_: "vault")
    for attachment, is_primary, chosen, is_permitted in (
        ("net.v2.mine", False, "vault", True),
        ("net.v2.mine", False, "theirs", False),
        ("net.v2.mine", True, "vault", False),
        ("mine.victim", False, "vault", False),
    ):
        net = SimpleNamespace(attachment=attachment, provider=f"{attachment}.ovn", primary=is_primary)
        annotations = {f"{net.provider}.kubernetes.io/logical_switch": chosen}
        assert (not tenancy.choice_faults(reader, "mine", net, annotations, {})) == is_permitted


def test_an_excluded_address_is_protected_where_a_host_may_have_it():
    pools = (
        thing("IPPool", name, spec={"subnet": "overlay", "ips": [host], "namespaces": spaces})
        for name, host, spaces in (("for-all", "10.40.0.20", []), ("for-mine", "10.40.0.21", ["mine"]))
    )
    physical = excluding("macvlan", 41, provider="net.victim"), excluding("wire", 42, vlan="v", provider="a.b.mine.ovn")
    _, reader = strict(*underlay(), excluding("overlay", 40), *physical, *pools)
    for name, host, expected in (
        ("overlay", "10.40.0.9", ["mine", "victim"]),
        ("overlay", "10.40.0.20", ["mine", "victim"]),
        ("overlay", "10.40.0.21", ["mine"]),
        ("macvlan", "10.41.0.9", ["victim"]),
        ("wire", "10.42.0.9", ["mine"]),
        ("unknown", "10.42.0.9", ["mine", "victim"]),
    ):
        assert [
            space for space in ("mine", "victim") if not tenancy.static_problem(reader, space, name, host)
        ] == expected
    assert tenancy.static_problem(reader, "ovn", "overlay", "10.40.0.9", of_service=True)


def test_a_vlan_with_another_vpcs_router_is_not_a_namespaces_alone():
    made, reader = strict(*underlay(), excluding("external", 42, vlan="v", namespaces=["mine"]))
    assert not tenancy.chosen_mac_problem(reader, "mine", "external", MAC)
    assert tenancy.chosen_mac_problem(reader, "unknown", "external", MAC)
    made.apply(vpc("apart", enableExternal=True)).run()
    assert tenancy.chosen_mac_problem(reader, "mine", "external", MAC)


def test_a_private_pool_needs_a_grant_for_the_address_and_the_whole_other_family():
    made, reader = strict(subnet("dual", vpc="apart", cidrBlock="10.40.0.0/24,fd00:40::/126"))
    asking = typed("Service", service("other/web", 1, type="LoadBalancer", loadBalancerIP="10.40.0.9"))
    for grant, is_permitted in {
        "10.40.0.9,fd00:40::/126": True,
        "10.40.0.8,fd00:40::/126": False,
        "10.40.0.9,fd00:40::1,fd00:40::2/127": False,
        "10.40.0.9,fd00:40::/127,fd00:40::2": False,
    }.items():
        made.apply(annotated(namespace("other"), external_ips=grant)).run()
        assert (tenancy.balancer_fault(reader, asking, "dual", "") is None) == is_permitted
    assert not tenancy.private_pool_problem(reader, "mine", "office", "10.32.0.9")


def test_a_namespace_gets_the_unbound_subnets_of_its_own_vpc_only():
    confined = namespace("confined", **{"ovnbridge.io/tenant-network": "required"})
    invalid = thing("IPPool", "invalid", spec={"subnet": "unknown", "ips": ["x"]})
    second = subnet("second", vpc="apart", cidrBlock="10.40.0.0/24", namespaceSelectors=[selecting("mine")])
    _, reader = strict(confined, invalid, named("mine"), second)
    spaces = ("mine", "victim", "confined")
    assert [space for space in spaces if not tenancy.subnet_problem(reader, space, "far")] == ["mine"]
    assert [space for space in spaces if not tenancy.subnet_problem(reader, space, "office")] == ["mine", "victim"]
    assert not tenancy.pool_problem(reader, "mine", "invalid")


# -- Services


def test_a_rules_address_goes_only_to_the_service_in_the_rules_namespace():
    rules = (
        thing("SwitchLBRule", "a-b", spec={"namespace": "mine", "vip": "10.30.0.200"}),
        thing("RouterLBRule", "a-b", spec={"namespace": "mine", "ovnEip": "eip", "vpc": "ovn-cluster"}),
        thing("RouterLBRule", "waiting", spec={"namespace": "mine", "ovnEip": "unknown", "vpc": "ovn-cluster"}),
        thing("OvnEip", "eip", spec={"externalSubnet": "office", "v4Ip": "10.32.0.200"}),
    )
    forged = {SWITCH_VIP: "10.30.0.200", ROUTER_VIP: "10.32.0.200"}
    keys = ("victim/slr-a-b", "victim/rlr-a-b", "mine/any-a-b", "victim/admin", "admin/any")
    made, reader = strict(*rules)
    made.apply(*(service(key, number, forged) for number, key in enumerate(keys, 1))).hear()
    assert permissions.rule_addresses(reader) == {"mine": ("10.30.0.200", "10.32.0.200")}
    for key in keys:
        kept = permissions.permitted_service(reader, key).metadata.all_annotations().keys() & forged.keys()
        assert bool(kept) == (key == "admin/any")
        assert ("ask an administrator" in reported(made, key, "Service")) == (key != "admin/any")


def test_an_empty_annotation_hides_no_forbidden_one():
    names = [f"{provider}.kubernetes.io/logical_switch" for provider in ("a", "m", "z")]
    _, reader = strict(service("mine/web", 1, dict(zip(names, ("", "theirs", "")))))
    assert names[1] not in permissions.permitted_service(reader, "mine/web").metadata.all_annotations()


def test_an_endpoint_may_be_a_host_outside_but_no_address_of_anothers_pod():
    subnets = excluding("overlay", 40), excluding("macvlan", 41, provider="net.admin"), excluding("wire", 42, vlan="v")
    closed = annotated(vpc("apart", namespaces=["other"]), close_cluster="true")
    made, reader = strict(*underlay(), *subnets, closed, namespace("default"))
    for key, host, is_permitted in (
        ("mine/web", "10.42.0.9", True),
        ("mine/web", "192.168.0.11", True),
        ("mine/web", "10.42.0.10", False),
        ("mine/web", "10.40.0.9", False),
        ("other/web", "10.34.0.9", False),
        ("other/web", "192.168.0.11", False),
        ("other/web", "203.0.113.9", True),
        ("admin/web", "10.31.0.9", True),
        ("default/kubernetes", "10.31.0.9", True),
        ("default/web", "10.31.0.9", False),
    ):
        written = endpoint_slice(key, host)
        made.apply(written).run()
        assert bool(permissions.permitted_slice(reader, key_of(written)[1]).endpoints) == is_permitted, (key, host)


def test_the_webhook_trusts_no_label_and_no_other_namespaces_grant():
    labelled = endpoint_slice("mine/web", "10.31.0.9", labels=MANAGED) | {"apiVersion": "discovery.k8s.io/v1"}
    made, reader = strict(annotated(namespace("mine"), external_ips="192.0.2.8"), service("mine/web", 1), labelled)
    assert permissions.permitted_slice(reader, key_of(labelled)[1]).endpoints
    validator = validator_of(*made.api.objects.values())
    validator.world.put("Options", "", Options(tenancy=STRICT))
    rejected(review(validator, "CREATE", labelled), "endpoints[0]", "subnet theirs")
    accepted(review(validator, "UPDATE", labelled | {"ports": []}, labelled))
    accepted(review(validator, "CREATE", labelled | endpoint_slice("admin/web", "10.31.0.9")))
    core = {"apiVersion": "v1"}
    accepted(review(validator, "CREATE", core | service("admin/web", 2, {SWITCH_VIP: "10.30.0.200"})))
    before = core | service("mine/web", 1, externalIPs=["192.0.2.9"])
    accepted(review(validator, "UPDATE", core | service("mine/web", 1, externalIPs=["192.0.2.9", "192.0.2.8"]), before))
    foreign = core | service("victim/mine", 3, externalIPs=["192.0.2.8"])
    rejected(review(validator, "CREATE", foreign), "spec.externalIPs", "192.0.2.8")
