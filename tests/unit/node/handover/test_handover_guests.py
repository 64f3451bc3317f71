"""What a node knows about a machine's addresses and aliases, and that it never takes those of another."""

from __future__ import annotations

import pytest

from ovnbridge.engine.reader import Reader
from ovnbridge.model.tenant_objects import vpc_name
from ovnbridge.node.compile import FEATURES, machines, service_senders
from ovnbridge.node.compile.access import aliases, links
from ovnbridge.node.compile.access.records import Attachment
from ovnbridge.node.handover import host, host_entries
from ovnbridge.node.linux.conntrack import Ends
from ovnbridge.node.linux.host_conntrack import HostEntry
from tests.boundary.neighbours import (
    FROM_POOL,
    MANAGED,
    NODES,
    addresses_of,
    agent,
    endpoint_slice,
    neighbours,
    pod,
    service,
    start,
)

LAUNCHER = "virt-launcher-vm"


def with_machines(*spaces, **spec):
    """Each namespace has a launcher on n-1, behind the Service `vm`."""
    cluster = neighbours(*(pod(f"{space}/{LAUNCHER}") for space in spaces))
    start(cluster, *(f"{space}/{LAUNCHER}" for space in spaces))
    for number, space in enumerate(spaces, 40):
        where = {"nodeName": "n-1", "targetRef": {"kind": "Pod", "name": LAUNCHER}}
        hosts = addresses_of(cluster, f"{space}/{LAUNCHER}")
        cluster.apply(service(f"{space}/vm", number, FROM_POOL, type="LoadBalancer", **spec))
        cluster.apply(*(endpoint_slice(f"{space}/vm", one, labels=MANAGED, **where) for one in hosts)).run()
    return cluster


def guests(cluster, space):
    return host.guests_of(agent(cluster, "n-1"), f"{space}/{LAUNCHER}")


def test_a_guest_has_the_link_of_its_vpc_and_the_aliases_of_its_own_address_and_family():
    cluster = with_machines("shop", "blog")
    reader = Reader(agent(cluster, "n-1"))
    joins = cluster.get("Node", "n-1")["metadata"]["annotations"]["ovn.kubernetes.io/ip_address"].split(",")
    for space, number in (("shop", 40), ("blog", 41)):
        vpc = vpc_name(f"{space}/main")
        hosts = addresses_of(cluster, f"{space}/{LAUNCHER}")
        found = guests(cluster, space)
        assert list(found) == [f"{vpc}/{one}" for one in hosts]
        assert [(one.address, one.join) for one in found.values()] == list(zip(hosts, joins))
        assert {(one.link, one.has_gateway_here) for one in found.values()} == {(links.way_into(reader, vpc), True)}
        assert found[f"{vpc}/{hosts[0]}"].aliases["tcp", 80].address == f"250.96.0.{number}"
    twin = machines.guest(reader, Attachment(vpc_name("shop/main"), hosts[0], True))
    assert twin.aliases == {}
    assert machines.guest(reader, Attachment("without-a-link", "10.16.0.9", True)) is None
    assert machines.guest(reader, Attachment("", "192.0.2.9", True)) is None


@pytest.mark.parametrize("policy", ["Local", "Cluster"])
@pytest.mark.parametrize("gateway", ["distributed", "centralized"])
def test_only_the_address_of_a_local_service_follows_a_machine(policy, gateway):
    cluster = with_machines("plain", externalTrafficPolicy=policy, externalIPs=[NODES["n-1"][0]])
    cluster.api.patch("Subnet", "ovn-default", {"spec": {"gatewayType": gateway, "gatewayNode": "n-2"}})
    cluster.run()
    balancer = cluster.get("Service", "plain/vm")["status"]["loadBalancer"]["ingress"][0]["ip"]
    found, _ = guests(cluster, "plain").values()
    assert found.following == ({balancer} if policy == "Local" else set())
    assert (found.link, found.has_gateway_here) == (None, gateway == "distributed")
    assert {NODES["n-1"][0], NODES["n-2"][0]} & found.this_node == {NODES["n-1"][0]}
    assert {NODES["n-1"][0], NODES["n-2"][0]} <= found.nodes
    assert "10.16.0.0/16" in found.default_vpc


def test_an_alias_leads_into_the_link_on_the_machines_node_and_to_that_node_elsewhere():
    cluster = with_machines("shop", "plain")
    own, other = (Reader(agent(cluster, name)) for name in NODES)
    assert {target.way for target in machines.targets(own).values()} == {links.way_into(own, vpc_name("shop/main"))}
    assert {target.way for target in machines.targets(other).values()} == {aliases.peer(other, "n-1").way}
    endpoints = {target.endpoint for target in machines.targets(other).values()}
    assert endpoints == {(one, 80) for one in addresses_of(cluster, f"shop/{LAUNCHER}")}


def test_a_node_hands_over_from_its_join_addresses_and_from_its_pods_of_the_default_vpc():
    cluster = with_machines("shop", "plain")
    joins = cluster.get("Node", "n-1")["metadata"]["annotations"]["ovn.kubernetes.io/ip_address"].split(",")
    assert machines.local_clients(Reader(agent(cluster, "n-1"))) == {
        *joins,
        *addresses_of(cluster, f"plain/{LAUNCHER}"),
    }


@pytest.mark.parametrize("number", [50, 51])
@pytest.mark.parametrize("by_node_port", [False, True])
def test_a_udp_flow_gets_the_alias_of_the_service_that_its_client_dialled(number, by_node_port):
    cluster = with_machines("shop")
    own, _ = addresses_of(cluster, f"shop/{LAUNCHER}")
    where = {"nodeName": "n-1", "targetRef": {"kind": "Pod", "name": LAUNCHER}}
    for name, its_number in (("shop/first", 50), ("shop/second", 51)):
        cluster.apply(service(name, its_number, port=53, protocol="UDP"))
        cluster.apply(endpoint_slice(name, own, 53, "UDP", labels=MANAGED, **where)).run()
    engine = agent(cluster, "n-1", features=FEATURES)
    guest, _ = host.guests_of(engine, f"shop/{LAUNCHER}").values()
    dialled = (NODES["n-1"][0], 30000 + number) if by_node_port else (f"10.96.0.{number}", 53)
    flow = HostEntry("udp", Ends("10.16.0.4", 1, *dialled), Ends("100.65.0.3", 2, own, 53), guest.link.mark)
    (move,) = host_entries.moves(guest, [flow])
    alias = host_entries.alias_of(move.on_source)
    serving = Reader(engine).query(service_senders.serving_aliases)
    assert ((f"10.96.0.{number}", 53), f"{alias.address}:{alias.port}") in serving
