"""Objects of a cluster whose VPCs and subnets join an EVPN fabric."""

from __future__ import annotations

import json

from tests.support.cluster import node, subnet
from tests.support.scenarios.nat import GATEWAY, custom

EVPN = "ovnbridge.io/evpn"
NODES = [node(f"n-{n}", f"192.168.0.1{n}", labels={GATEWAY: "true"}, chassis=f"c-{n}") for n in range(1, 5)]


def conf(name, vni):
    return custom("EvpnConf", name, vni=vni, routeTargets=[f"65000:{vni}"])


def joined(obj, conf_name):
    annotations = {**obj["metadata"].get("annotations", {}), EVPN: conf_name}
    return {**obj, "metadata": {**obj["metadata"], "annotations": annotations}}


def network(vpc):
    return subnet(f"{vpc}-net", vpc=vpc, cidrBlock="10.40.0.0/24")


def report(state="Established", vni=5000, **about_vni):
    """Return the annotation of a Node whose speaker has one neighbour and one VNI."""
    return json.dumps({"vtep": "192.168.0.11", "sessions": {"192.168.0.1": state}, "vnis": [{"vni": vni, **about_vni}]})
