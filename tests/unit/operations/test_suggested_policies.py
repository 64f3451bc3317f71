"""Suggested policies after a release and for outside clients. `policy check` evaluates them as OVN's rows."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address, ip_network

import pytest
import yaml

from ovnbridge.cli import main
from ovnbridge.model.flows.flow import Endpoint
from ovnbridge.operations.flows import tally
from tests.support.scenarios.flows import flow, pod_end


def workload(kind, name, selector, **labels):
    container = {"name": "main", "ports": [{"name": "http", "containerPort": 8080}]}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
    spec = {"selector": selector, "template": template}
    return {"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def application(release, service_type="ClusterIP"):
    """Only `app` and `tier` stay the same in the next release."""
    service = {"type": service_type, "selector": {"app": "web"}, "ports": [{"port": 80, "targetPort": "http"}]}
    tiers = {"matchExpressions": [{"key": "tier", "operator": "In", "values": ["data", "cache"]}]}
    return [
        workload("Deployment", "web", {"matchLabels": {"app": "web"}}, app="web", build=release),
        workload("Deployment", "api", {"matchLabels": {"app": "api", "version": release}}, app="api", version=release),
        workload("StatefulSet", "db", tiers, tier="data", role=release),
        {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "public"}, "spec": service},
    ]


def end(kind, name, address, **labels):
    return replace(pod_end(f"shop/{name}-x1", address, 8080, **labels), workload_kind=kind, workload=name)


WEB = end("Deployment", "web", "10.16.0.2", app="web", build="v1")
API = end("Deployment", "api", "10.16.0.3", app="api", version="v1")
DB = end("StatefulSet", "db", "10.16.0.4", tier="data", role="v1")
VISITOR = Endpoint(address="203.0.113.9", port=40000)


class Shop:
    """The manifests of a namespace, and the commands on them."""

    def __init__(self, directory, capsys):
        self.directory, self.capsys = directory, capsys
        (directory / "objects").mkdir()
        self.deploy(application("v1"))

    def deploy(self, objects):
        (self.directory / "objects/application.yaml").write_text(yaml.safe_dump_all(objects))

    def policy(self, *words):
        status = main(["policy", *map(str, words), "-n", "shop", "--from-dir", str(self.directory / "objects")])
        return status, self.capsys.readouterr()

    def record(self, flows):
        (self.directory / "flows.jsonl").write_bytes(b"".join(entry.to_json() + b"\n" for entry in flows))
        return f"--flows={self.directory}/flows.jsonl"

    def apply_suggestion(self, flows, *options):
        """Return the warnings."""
        status, output = self.policy("suggest", self.record(flows), *options)
        assert status == 0, output.err
        (self.directory / "objects/policies.yaml").write_text(output.out)
        return output.err

    def allows(self, source, target):
        status, output = self.policy("check", source, target, 8080)
        assert status in (0, 2), output.err
        return status == 0


@pytest.fixture
def shop(tmp_path, capsys):
    return Shop(tmp_path, capsys)


def test_the_policies_allow_the_same_connections_in_the_next_release(shop):
    warnings = shop.apply_suggestion([flow(WEB, API), flow(API, DB)])
    assert "no selector" not in warnings
    shop.deploy(application("v2"))
    assert [shop.allows(*pair) for pair in (("web", "api"), ("api", "db"), ("web", "db"))] == [True, True, False]


def test_a_workload_without_a_selector_gets_the_labels_that_all_its_pods_had(shop):
    primary = end("Cluster", "pg", "10.16.0.9", app="pg", team="data", role="primary")
    standby = replace(primary, pod="pg-x2", labels={**primary.labels, "role": "standby"})
    warnings = shop.apply_suggestion([flow(API, primary), flow(standby, primary)])
    assert "no selector of shop/pg (app, team) is known" in warnings
    assert "role" not in (shop.directory / "objects/policies.yaml").read_text()


@pytest.mark.parametrize(
    ("service_type", "options", "reached", "words"),
    [
        ("LoadBalancer", (), [True, True], "allows all outside clients, because Service public publishes the port"),
        ("ClusterIP", (), [False, False], "allows only the recorded outside addresses, and drops all others"),
        ("NodePort", ("--cidr=203.0.113.0/24,192.0.2.0/24",), [True, False], "no recorded address is in 192.0.2.0/24"),
    ],
)
def test_the_next_outside_client_gets_through_or_the_command_warns(shop, service_type, options, reached, words):
    shop.deploy(application("v1", service_type))
    assert words in shop.apply_suggestion([flow(VISITOR, WEB), flow(API, DB)], *options)
    policies = yaml.safe_load_all((shop.directory / "objects/policies.yaml").read_text())
    ingress = next(policy["spec"]["ingress"] for policy in policies if "web" in policy["metadata"]["name"])
    blocks = [peer["ipBlock"] for peer in ingress[0]["from"]]
    clients = ("203.0.113.77", "198.51.100.1", VISITOR.address, API.address)
    assert [any(in_block(client, block) for block in blocks) for client in clients] == [*reached, True, False]


def in_block(address, block):
    excluded = any(ip_address(address) in ip_network(cidr) for cidr in block.get("except", ()))
    return ip_address(address) in ip_network(block["cidr"]) and not excluded


def test_a_published_port_without_a_recorded_client_gets_a_warning(shop):
    shop.deploy(application("v1", "LoadBalancer"))
    assert "Service public publishes web tcp/8080, but no outside client" in shop.apply_suggestion([flow(WEB, API)])


def test_very_many_outside_peers_become_one_block(shop, monkeypatch):
    monkeypatch.setattr(tally, "MAX_OUTSIDE", 2)
    servers = (Endpoint(address=f"203.0.113.{number}", port=443) for number in range(3))
    warnings = shop.apply_suggestion([flow(API, server, direction="egress") for server in servers])
    assert "the egress rule of api for tcp/443 allows all outside addresses" in warnings
    assert "0.0.0.0/0" in (shop.directory / "objects/policies.yaml").read_text()


def test_a_connection_picked_up_in_the_middle_gets_a_warning_and_no_rule(shop):
    def backwards(server, client):
        return flow(server, replace(client, port=33078), handshake="midstream")

    warnings = shop.apply_suggestion([flow(WEB, API), backwards(API, WEB), backwards(DB, API)])
    assert "no rule for shop/api ↔ shop/db: " in warnings
    assert "33078" not in (shop.directory / "objects/policies.yaml").read_text()


def test_only_flows_of_the_given_time_count(shop):
    shop.apply_suggestion([flow(WEB, DB), flow(WEB, API, second=60)], "--since=2026-01-01T09:03:00Z")
    assert [shop.allows("web", "api"), shop.allows("web", "db")] == [True, False]


def test_diff_lists_only_application_traffic_that_a_policy_can_cut(shop):
    gateway = Endpoint(address="10.16.0.1", subnet="ovn-default")
    recorded = shop.record(
        [
            flow(WEB, API),
            flow(VISITOR, API, traffic="probe"),
            flow(Endpoint(address="10.96.0.7", port=40000), API),
            flow(API, gateway, protocol="icmp", direction="egress"),
            flow(DB, replace(API, port=33078), handshake="midstream"),
        ]
    )
    deny = {"podSelector": {}, "policyTypes": ["Ingress", "Egress"]}
    manifest = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "a"}, "spec": deny}
    (shop.directory / "deny.yaml").write_text(yaml.safe_dump(manifest))
    shop.deploy(application("v2"))
    _, output = shop.policy("diff", shop.directory / "deny.yaml", recorded)
    cut = output.out.partition("recent flows that it would cut:\n")[2]
    assert cut == "  shop/web-x1 → shop/api-x1 tcp/8080: 1 connection at 09:02:14\n"
    assert "the records of node1 cover the time from" in output.err
