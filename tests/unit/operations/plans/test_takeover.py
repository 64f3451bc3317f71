"""Rows that Kube-OVN writes for features that ovnbridge does not compile are preserved.

Each case adds the rows, column values and objects of one feature to a recording (`tests/data/kube-ovn/01-basics`), and
runs `plan`. Nothing may be changed or removed, and the new rows are foreign.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from ovnbridge.cli import main
from tests.support.scenarios.takeover import Site


def default_security_group(site: Site) -> None:  # a pod of a custom VPC that names it
    (vpc_port,) = [
        p for p in site.nb["Logical_Switch_Port"] if "associated_sg_default-securitygroup" in p["external_ids"]
    ]
    site.annotate(vpc_port["name"].partition(".")[0], security_groups="default-securitygroup")
    vpc_port["external_ids"] |= {
        "security_groups": "default-securitygroup",
        "associated_sg_default-securitygroup": "true",
    }


def balancers(site: Site) -> None:  # DNAT
    site.add("Load_Balancer", {"name": "dnat1", "protocol": "tcp", "vips": {"192.0.2.50:80": "10.16.0.9:80"}})
    router = site.row("Logical_Router", "vpc1")
    router["load_balancer"] = ["Load_Balancer:dnat1"]
    site.nb["Load_Balancer_Health_Check"] = [{"vip": "192.0.2.50:80", "options": {"timeout": "20"}}]
    site.row("Load_Balancer", "dnat1")["health_check"] = "Load_Balancer_Health_Check:192.0.2.50:80"


def layer2_forward(site: Site) -> None:
    port = site.row("Logical_Switch_Port", "web1.dist")
    port["addresses"] = [port["addresses"], "unknown"]
    site.annotate("web1", layer2_forward="true")


def gateways(site: Site) -> None:
    site.policy(29200, "ip4.src == 10.20.0.0/24", "vpc1", **{"vpc-nat-gateway": "gw1", "af": "4"})
    site.policy(29190, "ip4.src == 10.20.0.0/24", "vpc1", **{"vpc-nat-gateway": "gw1", "af": "4"})
    site.group("VEG.0123456789ab", **{"vpc-egress-gateway": "ns/veg", "af": "4"})
    site.policy(29100, "ip4.src == $VEG.0123456789ab.ipv4", "vpc1", **{"vpc-egress-gateway": "ns/veg", "af": "4"})
    site.policy(29090, "ip4.src == $VEG.0123456789ab.ipv4", "vpc1", **{"vpc-egress-gateway": "ns/veg", "af": "4"})
    site.address_set("VEG.0123456789ab.ipv4", **{"vpc-egress-gateway": "ns/veg", "af": "4"})


def interconnection(site: Site) -> None:
    site.nb["Logical_Switch"].append({"name": "ts", "other_config": {"interconn-ts": "ts"}})
    site.add("Logical_Switch", {"name": "ts0"})
    for switch in ("ts", "ts0"):
        site.port(switch, f"{switch}-az1", "router", {"router-port": f"az1-{switch}"})
        site.router_port("ovn-cluster", f"az1-{switch}")
    site.policy(29500, "ip4.dst == 10.99.0.0/24", origin="connected")
    site.nb["NB_Global"][0]["name"] = "az1"
    site.nb["NB_Global"][0]["options"] |= {"ic-route-adv": "true", "ic-route-learn": "true"}
    learned = {"ip_prefix": "10.98.0.0/24", "nexthop": "169.254.100.2", "policy": "dst-ip"}
    learned["external_ids"] = {"ic-learned-route": "11111111-2222-3333-4444-555555555555"}  # type: ignore[assignment]
    site.nb["Logical_Router_Static_Route"].append(learned)
    routes = site.row("Logical_Router", "ovn-cluster")["static_routes"]
    site.row("Logical_Router", "ovn-cluster")["static_routes"] = [routes, "Logical_Router_Static_Route:10.98.0.0/24"]


def rows_of_others(site: Site) -> None:
    site.nb["Logical_Switch"].append({"name": "somebody-elses", "ports": "Logical_Switch_Port:their-port"})
    site.nb["Logical_Switch_Port"].append({"name": "their-port"})
    site.nb["Logical_Router"].append({"name": "their-router"})
    site.nb["QoS"] = [{"match": 'inport == "x"', "priority": 1, "direction": "from-lport", "bandwidth": {"rate": 1}}]
    site.row("Logical_Switch", "sub-dist")["qos_rules"] = 'QoS:inport == "x"'


FEATURES: list[Callable[[Site], None]] = [
    default_security_group,
    balancers,
    layer2_forward,
    gateways,
    interconnection,
    rows_of_others,
]


@pytest.mark.parametrize("feature", FEATURES, ids=lambda f: f.__name__)
def test_rows_of_other_features_stay(
    feature: Callable[[Site], None], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    site = Site()
    feature(site)
    (tmp_path / "objects.json").write_text(json.dumps(site.objects))
    (tmp_path / "nb").write_text(json.dumps(site.nb))
    status = main(["plan", "--from-dir", str(tmp_path), "--nb", str(tmp_path / "nb"), "--output", "json"])
    out, err = capsys.readouterr()
    assert out, err
    report = json.loads(out)
    counted = [o for o in report["operations"] if o["target"] == "kubernetes" and o["subresource"] == "status"]
    assert [o for o in report["operations"] if o not in counted] == []
    assert status == (2 if counted else 0)  # additional IP objects are counted in their subnet's status
    named = json.dumps([(r["table"], r["key"]) for r in report["summary"]["foreign_rows"]])
    unread = {"Meter", "BFD", "NAT", "QoS", "Gateway_Chassis", "Load_Balancer_Health_Check"}
    for table, label in site.added:
        if table in unread:
            assert report["summary"]["northbound"]["foreign"][table] >= 1
        else:
            assert json.dumps(label)[1:-1] in named, (table, label)


def leftovers_of_vpcs(site: Site) -> None:
    """What Kube-OVN's garbage collectors look for (router, route policy, static route, LRP)."""
    site.add("Logical_Router", {"name": "vpc-gone"})
    site.router_port("vpc1", "vpc1-gone", peer="gone-vpc1")
    site.policy(29000, "ip4.src == $sub.dist.gone_ip4", subnet="sub-dist", node="gone")
    site.policy(29000, "ip4.src == 10.99.0.0/24", subnet="gone", gone="100.64.0.99")
    site.policy(1200, "ip4.dst == 198.51.100.0/24", "vpc1")
    for router, table, hop in (("ovn-cluster", "", "192.0.2.254"), ("vpc1", "rt", "10.20.0.250")):
        route = {"ip_prefix": "10.17.0.250", "nexthop": hop, "policy": "src-ip", "route_table": table}
        site.add("Logical_Router_Static_Route", route, ("Logical_Router", router, "static_routes"))
    site.add("BFD", {"logical_port": "vpc1-external", "dst_ip": "192.0.2.250"})
    site.add("HA_Chassis_Group", {"name": "bfd@gone", "external_ids": {"lrp": "bfd@gone"}})
    member = {"chassis_name": "chassis-gone", "priority": 100, "external_ids": {"group": "bfd@gone"}}
    site.add("HA_Chassis", member, ("HA_Chassis_Group", "bfd@gone", "ha_chassis"))


def test_what_only_kube_ovn_left_behind_is_removed(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The protections must not make everything foreign: leftovers of what is compiled here go."""
    site = Site()
    site.port("ovn-default", "gone.dist", pod="dist/gone")
    site.port("join", "node-gone")
    site.group("node.gone", node="gone", np="node/gone")
    site.policy(30000, "ip4.dst == 192.0.2.77", node="gone", **{"address-family": "4"})
    site.add("Logical_Switch", {"name": "gone"})
    leftovers_of_vpcs(site)
    (tmp_path / "objects.json").write_text(json.dumps(site.objects))
    (tmp_path / "nb").write_text(json.dumps(site.nb))
    assert main(["plan", "--from-dir", str(tmp_path), "--nb", str(tmp_path / "nb"), "--output", "json"]) == 2
    report = json.loads(capsys.readouterr().out)
    assert {(o["operation"], o["table"]) for o in report["operations"]} == {("delete", t) for t, _ in site.added}
    assert report["summary"]["northbound"]["remove"] == len(site.added)
