"""A cluster with an object of each kind that a unit runs for, and with the tenant `blue` as a bystander."""

from __future__ import annotations

import copy
import functools

from tests.support import egress, everything
from tests.support.cluster import Cluster, key_of, merged, namespace, subnet, underlay, vpc
from tests.support.everything import made
from tests.support.scenarios import cluster_access, evpn, nat, nat_gateways, policies

_GATEWAY = {"metadata": {"labels": {nat.GATEWAY: "true"}}}
_RATE = {"name": "r", "direction": "egress", "rateMax": "10"}
_NETWORKS = (
    *(merged(one, _GATEWAY) if one["kind"] == "Node" else one for one in everything.NETWORKS),
    *nat_gateways.NETWORKS,
    *egress.NETWORKS,
    namespace("app"),
    underlay("v", 20)[1],
    nat.EXTERNAL,
    vpc("outward", enableExternal=True),
    subnet("inside", vpc="outward", cidrBlock="10.70.0.0/24", namespaces=["app"]),
    subnet("inner", vpc="v1", cidrBlock="10.71.0.0/24", namespaces=["app"]),
    evpn.conf("fabric", 5000),
    evpn.joined(vpc("routed"), "fabric"),
    evpn.network("routed"),
    made("BgpConf", "router", localASN=65001, peerASN=65000, neighbours=["192.168.0.1"]),
    made("QoSPolicy", "slow", bindingType="EIP", bandwidthLimitRules=[_RATE]),
    *(one for one in cluster_access.TWINS if one["kind"] in ("Namespace", "Vpc", "Subnet")),
)
_WORKLOADS = (
    *everything.WORKLOADS,
    *(one for one in cluster_access.TWINS if one["metadata"].get("namespace") in ("red", "blue")),
    *(one for one in nat.TENANT if one["kind"] == "Pod"),
    nat.eip("one", 21),
    nat.eip("two", 22),
    nat.fip("web", "one"),
    nat.snat("all", "two"),
    nat.dnat("db", "two"),
    nat_gateways.gateway(),
    nat_gateways.eip(),
    nat_gateways.eip("shared"),
    nat_gateways.fip(),
    nat_gateways.snat(eip="shared"),
    nat_gateways.dnat(eip="shared"),
    egress.gateway(),
    policies.cluster_policy("Admin", allow=False),
    policies.admin("BaselineAdminNetworkPolicy", allow=False),
    policies.network_policy(allow=True),
    made("VirtualMachineInstance", "a/machine"),
)
OBJECTS = {key_of(one): one for one in (*_NETWORKS, *_WORKLOADS)}


@functools.cache
def _stored():
    cluster = Cluster(options=everything.options("strict"))
    cluster.apply(*_NETWORKS).run()
    cluster.apply(*_WORKLOADS).run()
    return cluster.api


def every_kind():
    """Return the reconciled cluster."""
    cluster = Cluster(copy.deepcopy(_stored()), options=everything.options("strict"))
    cluster.run()
    return cluster
