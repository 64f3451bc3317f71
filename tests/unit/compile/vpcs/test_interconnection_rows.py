"""Interconnection with other clusters: addresses on transit switches, and what is private."""

from __future__ import annotations

import json
from typing import Any

import pytest

from ovnbridge.engine.items import Labels
from ovnbridge.interconnect.state import Configuration, configuration, wanted
from tests.support.cluster import Cluster, node, subnet, vpc

ROWS = dict[str, dict[str, dict[str, Any]]]
NORTH: ROWS = {"Transit_Switch": {"1": {"name": "ts", "external_ids": {"subnet": "169.254.100.0/24"}}}}
ASKED = {"az-name": "az1", "ic-db-host": "192.0.2.1,2001:db8::1", "gw-nodes": "n1, n2", "auto-route": "true"}


def south(**ports: str) -> ROWS:
    """Each cluster's address on the transit switch."""
    return {
        "Availability_Zone": {zone: {"name": zone} for zone in ports},
        "Port_Binding": {
            zone: {"transit_switch": "ts", "availability_zone": zone, "address": f"0a:00:00:00:00:01 {ip}/24"}
            for zone, ip in ports.items()
        },
        "Route": {zone: {"availability_zone": zone, "ip_prefix": f"10.{zone[-1]}.0.1/16"} for zone in ports},
        "Gateway": {},
    }


def test_the_configuration() -> None:
    found = configuration(ASKED)
    assert found == Configuration(
        "az1",
        ("tcp:192.0.2.1:6645", "tcp:[2001:db8::1]:6645"),
        ("tcp:192.0.2.1:6646", "tcp:[2001:db8::1]:6646"),
        ("n1", "n2"),
        True,
    )
    assert configuration(None) is configuration(ASKED | {"enable-ic": "false"}) is None
    assert configuration({"az-name": "az1"}) == "ConfigMap ovn-ic-config lacks ic-db-host, gw-nodes"


def test_of_two_that_take_one_address_the_second_by_name_moves() -> None:
    first, second = (configuration(ASKED | {"az-name": name}) for name in ("az1", "az2"))
    assert isinstance(first, Configuration)
    assert isinstance(second, Configuration)
    mine = wanted(first, NORTH, south(), None)
    (address,) = mine.switches["ts"]
    taken = south(az1=address.partition("/")[0], az2=address.partition("/")[0])
    before = mine.__class__("az2", switches=mine.switches)
    assert wanted(first, NORTH, taken, mine).switches == mine.switches
    moved = wanted(second, NORTH, taken, before)
    assert moved.switches["ts"] != (address,)
    settled = south(az1=address.partition("/")[0], az2=moved.switches["ts"][0].partition("/")[0])
    assert wanted(second, NORTH, settled, moved).switches == moved.switches
    assert moved.remote == ("10.1.0.1/16",)


@pytest.mark.parametrize(("remote", "more"), [("10.99.0.1/16", []), ("10.17.3.1/16", ["10.17.0.0/24", "10.17.3.1/16"])])
def test_what_two_clusters_have_both_is_neither_learned_nor_announced(remote: str, more: list[str]) -> None:
    fields = {"zone": "az1", "gateways": ["n1"], "routes": True, "remote": [remote]}
    default = vpc("ovn-cluster")
    default["metadata"]["annotations"] = {"ovn.kubernetes.io/interconnection": json.dumps(fields)}
    cluster = Cluster()
    cluster.memory.put("NB_Global", options={})
    hidden = subnet("hidden", cidrBlock="10.18.0.0/24", disableInterConnection=True)
    was_gateway = node("n2", labels={"ovn.kubernetes.io/ic-gw": "true"})
    cluster.apply(node("n1", "192.168.0.11"), was_gateway, default, subnet("a", cidrBlock="10.17.0.0/24"), hidden).run()
    options = cluster.row("NB_Global", ())["options"]
    private = ["10.18.0.0/24", "100.64.0.0/16", "192.168.0.11/32"]
    assert {name: value for name, value in options.items() if name.startswith("ic-")} == {
        "ic-route-adv": "true",
        "ic-route-learn": "true",
        "ic-route-blacklist": ",".join(sorted([*private, *more])),
    }
    labels = [i.values for n in ("n1", "n2") for i in cluster.state.reactor.items("Node", n) if isinstance(i, Labels)]
    assert labels == [{"ovn.kubernetes.io/ic-gw": "true"}, {"ovn.kubernetes.io/ic-gw": "false"}]
