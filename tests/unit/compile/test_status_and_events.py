"""Statuses and events on which clients of Kube-OVN wait. The texts are those that its end-to-end tests look for."""

from __future__ import annotations

import json

import pytest

from ovnbridge.engine.items import Event
from tests.support.addresses import events
from tests.support.admission import review, validator_of, warned
from tests.support.cluster import Cluster, Json, namespace, node, pod, settled, subnet
from tests.support.everything import attachment, everything, made, noted
from tests.support.scenarios.tenancy import reported

BASE = (namespace("app"), node("n-1", "192.168.0.11"), node("n-2", "192.168.0.12"))
NETWORKS = "k8s.v1.cni.cncf.io/networks"


def run_without_periodic_counts(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> list[Json]:
    """Return each version of subnet `s`, when the counts of the next second have not come yet."""
    monkeypatch.setattr(cluster.state.reactor.allocator, "publish_usage", lambda: None)
    versions: list[Json] = []
    for _ in range(5):
        cluster.hear()
        cluster.commit()
        cluster.write("Subnet", "s")
        versions.append(cluster.get("Subnet", "s"))
    return versions


def test_a_ready_subnet_has_the_counts_of_its_generation(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = settled(*BASE)
    # The network, broadcast and gateway addresses are not available.
    for generation, cidr, available in ((1, "10.20.0.0/24", 253), (2, "10.20.0.0/23", 509)):
        cluster.apply(subnet("s", cidrBlock=cidr))
        cluster.api.patch("Subnet", "s", {"metadata": {"generation": generation}})
        statuses = [version.get("status", {}) for version in run_without_periodic_counts(cluster, monkeypatch)]
        ready = {"type": "Ready", "status": "True", "observedGeneration": generation}
        found = [s for s in statuses if any(ready.items() <= c.items() for c in s.get("conditions", ()))]
        assert {status["v4availableIPs"] for status in found} == {available}


def test_every_condition_acknowledges_the_generation() -> None:
    cluster = everything()
    cluster.apply(made("Vip", "lost", subnet="s1", v4ip="10.99.0.1"), made("QoSPolicy", "unsupported")).run()
    for kind, key in list(cluster.api.objects):
        cluster.api.patch(kind, key, {"metadata": {"generation": 7}})
    cluster.run()
    found = {
        (kind, condition.get("observedGeneration"))
        for (kind, _), obj in cluster.api.objects.items()
        for condition in (obj.get("status", {}).get("conditions") or () if kind != "Node" else ())
    }
    kinds = ("Subnet", "IPPool", "Vip", "ProviderNetwork", "SwitchLBRule", "RouterLBRule", "VpcDns", "QoSPolicy")
    assert found >= {(kind, 7) for kind in (*kinds, "AdminNetworkPolicy")}
    assert {generation for _, generation in found} == {7}


def test_an_edit_of_the_gateway_has_events() -> None:
    cluster = settled(*BASE, subnet("s", cidrBlock="10.20.0.0/24"))

    def events() -> dict[str, str]:
        items = cluster.engine.desired.items("Subnet", "s")
        return {i.reason: i.message for i in items if isinstance(i, Event) and i.reason.startswith("SubnetGateway")}

    assert events() == {}, "the defaults are no edit"
    cluster.api.patch("Subnet", "s", {"spec": {"gatewayType": "centralized", "gatewayNode": "n-1,n-2"}})
    cluster.run()
    assert events() == {
        "SubnetGatewayTypeChanged": 'subnet gateway type changes from "distributed" to "centralized"',
        "SubnetGatewayNodeChanged": 'gateway node changes from "" to "n-1,n-2"',
    }
    cluster.delete("Subnet", "s").run()
    cluster.apply(subnet("s", cidrBlock="10.20.0.0/24")).run()
    assert events() == {}, "a new subnet of that name has no edit"


@pytest.mark.parametrize(
    "notes",
    [
        {NETWORKS: json.dumps([{"name": "lan", "mac": "02:00:00:11:22:33"}])},
        {NETWORKS: "lan", "lan.app.kubernetes.io/mac_address": "02:00:00:11:22:33"},
    ],
)
def test_a_macvlan_attachment_has_its_requested_mac_in_the_annotation_only(notes: dict[str, str]) -> None:
    lan = attachment("app/lan", '{"type":"macvlan","ipam":{"type":"kube-ovn"}}')
    place = subnet("lan", cidrBlock="10.20.0.0/24", provider="lan.app")
    cluster = settled(*BASE, lan, place, noted(pod("app/p", "n-1"), notes))
    written = cluster.get("Pod", "app/p")["metadata"]["annotations"]
    assert written["lan.app.kubernetes.io/mac_address"] == "02:00:00:11:22:33"
    assert cluster.get("IP", "p.app.lan.app")["spec"]["macAddress"] == ""


def test_a_family_that_the_subnet_lacks_is_admitted_and_named() -> None:
    requested = pod("app/p", "n-1", ip_family="ipv6")
    warned(review(validator_of(), "CREATE", requested), "no ipv6 addresses in subnet ovn-default")
    cluster = settled(*BASE, requested)
    assert "requested ip family IPv6 does not match subnet ovn-default protocol IPv4" in reported(cluster, "app/p")


@pytest.mark.parametrize(
    ("config", "provider"),
    [('{"type":"kube-ovn"}', "lan.app.ovn"), ('{"type":"macvlan","ipam":{"type":"kube-ovn"}}', "lan.app")],
)
def test_a_provider_without_a_subnet_is_named_and_gets_no_address(config: str, provider: str) -> None:
    cluster = settled(*BASE, attachment("app/lan", config), noted(pod("app/p", "n-1"), {NETWORKS: "lan"}))
    assert f"provider {provider} is not bound to any subnet" in reported(cluster, "app/p")
    assert ("IP", f"p.app.{provider}") not in cluster.api.objects


def test_a_subnet_that_is_seen_before_the_default_vpc_gets_no_warning() -> None:
    """The controller creates both at its first start, and their watches have no order."""
    cluster = Cluster().apply(subnet("early", cidrBlock="10.70.0.0/24"))
    cluster.hear()
    assert events(cluster, "Subnet", "early") == []
    cluster.run()
    conditions = cluster.get("Subnet", "early")["status"]["conditions"]
    assert {condition["type"]: condition["status"] for condition in conditions}["Ready"] == "True"
