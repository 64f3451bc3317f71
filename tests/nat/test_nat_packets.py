"""NAT in OVN with packets, as the lab's outside host sees them, in both families."""

from __future__ import annotations

import contextlib

import pytest
from nat_lab import (
    INSIDE,
    OUTSIDE,
    active_node,
    condition,
    dnat,
    eip,
    external,
    fip,
    private,
    public,
    settle,
    status,
    vpc,
)
from ovnbridge_lab import LabError
from ovnbridge_lab.processes import SLOWDOWN

from tests.support.manifests import custom_resource
from tests.support.scenarios.tenant_networks import APPS, network, network_class, tenant
from tests.support.traffic import (
    ECHO_PORT,
    FAMILIES,
    PATIENCE,
    SCALED_PATIENCE,
    SERVER,
    SILENCE,
    ask,
    background,
    expect,
    open_connection,
    outdated_datapath_flows,
    output,
    server,
    wait_for_rows,
)
from tests.support.waiting import until

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(300 * SLOWDOWN)]
features = pytest.mark.features
DEFAULT_GATEWAY = {
    "apiVersion": "v1",
    "kind": "ConfigMap",
    "metadata": {"name": "ovn-external-gw-config", "namespace": "kube-system"},
    "data": {"enable-external-gw": "true", "type": "centralized"},
}
FULL_SIZE = (1472, 1452)
"""The ICMP or UDP payload of a packet of 1,500 bytes."""
ASK_FOR_SIZE = """
import select, socket, sys
host, port, padding, size, patience = sys.argv[1:]
udp = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_DGRAM)
udp.sendto(size.encode().ljust(int(padding)), (host, int(port)))
answer, sender = udp.recvfrom(65535) if select.select([udp], [], [], float(patience))[0] else (b"", ())
print(len(answer) if sender[:2] == (host, int(port)) else 0)
"""
FROM_ONE_PORT = """
import select, socket, sys
udp = socket.socket(socket.AF_INET6 if ":" in sys.argv[1] else socket.AF_INET, socket.SOCK_DGRAM)
udp.bind(("", 20999))
udp.sendto(b"0", (sys.argv[1], 80))
print(udp.recv(999).decode() if select.select([udp], [], [], 2)[0] else "")
"""
SOLICIT = """
import select, socket, sys
target = socket.inet_pton(socket.AF_INET6, sys.argv[1])
link = socket.if_nametoindex("external")
listener = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(0x86DD))
listener.bind(("external", 0x86DD))
sender = socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6)
sender.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
group = socket.inet_ntop(socket.AF_INET6, bytes.fromhex("ff0200000000000000000001ff") + target[13:])
solicitation = bytes([135, 0, 0, 0, 0, 0, 0, 0]) + target + bytes([1, 1]) + listener.getsockname()[4]
sender.sendto(solicitation, (group, 0, 0, link))
while select.select([listener], [], [], float(sys.argv[2]))[0]:
    frame = listener.recv(999)
    if frame[20] == 58 and frame[54] == 136 and frame[62:78] == target:
        print(frame[6:12].hex(":"))
"""
"""Sends one neighbour solicitation (RFC 4861), and prints the source MAC address of each advertisement."""


async def udp_answer_size(lab, place, host, port, *, request, answer):
    """Send a datagram of one size that asks for one of another size. Return the size that this host and port send."""
    arguments = map(str, (host, port, request, answer, SILENCE))
    return int(await output(lab, place, "/usr/bin/python3", "-c", ASK_FOR_SIZE, *arguments))


async def forget_path_mtus(lab, place):
    for family in ("-4", "-6"):
        await output(lab, place, "ip", family, "route", "flush", "cache")


@contextlib.asynccontextmanager
async def gateway_without_hairpin(lab, family):
    """The physical gateway routes no packet back into the external network, as a firewall does not."""
    ip_rule = ("ip", ("-4", "-6")[family], "rule")
    rule = ("iif", "external", "to", ("172.31.0.0/24", "fd00:172:31::/64")[family], "blackhole")
    await lab.node_exec("fabric", *ip_rule, "add", *rule)
    try:
        yield
    finally:
        await lab.node_exec("fabric", *ip_rule, "delete", *rule)


# -- Translations


@pytest.mark.packets("ovn-nat")
@FAMILIES
async def test_two_vpcs_with_one_cidr_leave_with_their_own_addresses(lab, family):
    await expect(lab, "blue/db", OUTSIDE[family], [public(20)[family]])
    await expect(lab, "red/twin", OUTSIDE[family], [public(21)[family]])


@FAMILIES
async def test_a_floating_ip_works_in_both_directions(lab, family):
    await expect(lab, "blue/web", OUTSIDE[family], [public(22)[family]])
    await expect(lab, "outside", public(22)[family], ["web", OUTSIDE[family]])
    assert (await status(lab, "ovn-fip", "web"))["ready"]


@FAMILIES
@pytest.mark.parametrize("protocol", ["tcp", "udp"])
async def test_tcp_and_udp_share_a_forwarded_port(lab, family, protocol):
    await expect(lab, "outside", public(23)[family], ["db", OUTSIDE[family]], 8080, protocol)


@FAMILIES
async def test_pods_reach_the_eips_of_their_own_and_of_another_vpc(lab, family):
    await expect(lab, "blue/db", public(22)[family], ["web", private(11)[family]])
    await expect(lab, "blue/web", public(23)[family], ["db", private(10)[family]], 8080)
    for name, host, port in (("web", public(22)[family], 80), ("db", public(23)[family], 8080)):
        assert (await ask(lab, f"blue/{name}", host, port))[:1] == [name], "a backend calls its own EIP"
    await expect(lab, "red/twin", public(22)[family], ["web", public(21)[family]])


@features
async def test_a_pod_reaches_its_own_floating_ip_under_a_policy_for_its_namespace(lab, edits):
    spec = {"podSelector": {}, "ingress": [{"from": [{"podSelector": {}}]}]}
    metadata = {"name": "own", "namespace": "blue"}
    await edits.apply(
        {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": metadata, "spec": spec}
    )
    await wait_for_rows(lab, "ACL", "action=drop", "tier=2")
    assert await ask(lab, "outside", public(22)[0]) == []
    for family, source in enumerate(("169.254.169.5", "fd69::5")):
        await expect(lab, "blue/web", public(22)[family], ["web", source])


@features
async def test_a_second_router_port_on_the_vlan_answers_for_no_ipv6_eip(lab, edits):
    async def has_flow(node):
        return "nd_target" in await output(lab, node, "ovs-ofctl", "dump-flows", "br-net1")

    cidrs = "192.168.7.0/24,fd00:168:7::/64"
    await edits.apply(
        custom_resource("Subnet", "floor", vpc="blue", vlan="untagged", cidrBlock=cidrs, u2oInterconnection=True)
    )
    await condition(lab, "subnet", "floor", True)
    for node in lab.node_names:
        await until(lambda node=node: has_flow(node), f"{node} has the flow", PATIENCE)
    port_mac = (await lab.nbctl("get", "Logical_Router_Port", "blue-external", "mac")).strip().strip('"')
    answers = await output(lab, "fabric", "/usr/bin/python3", "-c", SOLICIT, public(20)[1], str(SILENCE))
    assert set(answers.split()) == {port_mac}


@features
async def test_load_balancer_rules_and_services_on_an_eip(lab, edits):
    port = {"name": "web", "port": 90, "targetPort": 80, "protocol": "TCP"}
    rule = {"namespace": "blue", "selector": ["name:db"], "ports": [port]}
    service = {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": "db", "namespace": "blue"},
        "spec": {"clusterIP": "10.96.0.90", "selector": {"name": "db"}, "ports": [port]},
    }
    await edits.apply(
        custom_resource("RouterLBRule", "db", vpc="blue", ovnEip="ports", **rule),
        custom_resource("Vip", "db", subnet="blue-net", type="switch_lb_vip", v4ip=private(100)[0]),
        custom_resource("SwitchLBRule", "db", vip=private(100)[0], **rule),
        service,
        dnat("to-rule", 91, target="db", ipType="vip", internalPort="90"),
        dnat("to-service", 92, target="", vpc="blue", v4Ip="10.96.0.90", internalPort="90"),
    )
    for number in (90, 91, 92):
        await expect(lab, "outside", public(23)[0], ["db", OUTSIDE[0]], number)

    await edits.apply(custom_resource("RouterLBRule", "db", vpc="blue", **rule))
    await wait_for_rows(lab, "Load_Balancer", "name=vpc-blue-router-tcp-load", "vips!={}", present=False)
    assert await ask(lab, "outside", public(23)[0], 90) == [], "a rule without ovnEip is detached"


@features
@FAMILIES
async def test_a_forwarded_port_leaves_the_floating_ip_of_its_pod_working(lab, edits, family):
    await edits.apply(dnat("web", 8081, target="web.blue"))

    async def centralized():
        return not (await status(lab, "ovn-fip", "web")).get("macAddress")

    await until(centralized, timeout=PATIENCE)
    await settle(lab)
    await expect(lab, "outside", public(23)[family], ["web", OUTSIDE[family]], 8081)
    await expect(lab, "outside", public(22)[family], ["web", OUTSIDE[family]])


@features
@FAMILIES
async def test_one_rule_translates_an_internal_address(lab, edits, family):
    await edits.apply(
        eip("a", 40), eip("b", 41), eip("c", 42), custom_resource("OvnSnatRule", "a", ovnEip="a", ipName="db.blue")
    )
    await expect(lab, "blue/db", OUTSIDE[family], [public(40)[family]])

    await edits.apply(fip("b", "db.blue", type="centralized"))
    await expect(lab, "blue/db", OUTSIDE[family], [public(41)[family]])

    async def names_the_winner():
        return "OvnFip b" in (await condition(lab, "ovn-snat-rule", "a", True))["message"]

    await until(names_the_winner, "the SNAT rule names the floating IP", PATIENCE)

    await edits.apply(fip("c", "db.blue"))
    assert "OvnFip b" in (await condition(lab, "ovn-fip", "c", False))["message"]
    assert await ask(lab, "outside", public(41)[family]) == ["db", OUTSIDE[family]]


# -- Packet sizes


@FAMILIES
@pytest.mark.parametrize("number", [22, 23], ids=["floating IP", "forwarded port"])
async def test_a_packet_that_is_too_large_for_the_pod_gets_its_icmp_error(lab, family, number):
    host, port = public(number)[family], 80 if number == 22 else 8080
    await expect(lab, "outside", host, ["web" if number == 22 else "db", OUTSIDE[family]], port, "udp")
    await forget_path_mtus(lab, "outside")
    assert await udp_answer_size(lab, "outside", host, port, request=FULL_SIZE[family], answer=100) == 0
    assert " mtu 1400" in await output(lab, "outside", "ip", "route", "get", host)


async def sizes_of_full_replies(lab, client, translated, family):
    """Return the sizes of two full-size replies that a client gets from the outside host. 0 means none."""
    async with background(lab, "outside", "/usr/bin/python3", "-c", SERVER.replace("80", "7000"), "outside"):
        await expect(lab, client, OUTSIDE[family], ["outside", translated[family]], 7000, "udp")
        await forget_path_mtus(lab, "outside")
        size = FULL_SIZE[family]
        return [await udp_answer_size(lab, client, OUTSIDE[family], 7000, request=9, answer=size) for _ in range(2)]


@features
@FAMILIES
async def test_a_full_size_reply_reaches_a_client_behind_snat(lab, family):
    """The first reply gets the ICMP error, and the server then sends fragments."""
    assert await sizes_of_full_replies(lab, "blue/db", public(20), family) == [0, FULL_SIZE[family]]


@features
@FAMILIES
@pytest.mark.parametrize("number", [22, 23], ids=["floating IP", "forwarded port"])
async def test_fragments_pass_in_both_directions(lab, family, number):
    host, port = public(number)[family], 80 if number == 22 else 8080
    await expect(lab, "outside", host, ["web" if number == 22 else "db", OUTSIDE[family]], port, "udp")
    await udp_answer_size(lab, "outside", host, port, request=FULL_SIZE[family], answer=100)  # learns the path MTU
    assert await udp_answer_size(lab, "outside", host, port, request=4000, answer=4000) == 4000


# -- Isolation


async def routed_from_the_wire(lab, family):
    """Return the answer that a host of the external network gets from a pod, with blue's router as its next hop."""
    route = (INSIDE[family], "via", public(8)[family])
    await lab.node_exec("fabric", "ip", "route", "replace", *route)
    try:
        return await ask(lab, "fabric", private(11)[family])
    finally:
        await lab.node_exec("fabric", "ip", "route", "delete", *route)


@FAMILIES
async def test_a_host_of_the_external_network_cannot_route_into_a_vpc(lab, edits, family):
    await expect(lab, "blue/db", OUTSIDE[family], [public(20)[family]])
    assert await routed_from_the_wire(lab, family) == []

    await edits.apply(vpc("blue", {"ovnbridge.io/isolation": "false"}))
    await until(lambda: routed_from_the_wire(lab, family), "a routed VPC answers", PATIENCE)
    await edits.apply(vpc("blue"))
    uplink = (await lab.nbctl("get", "Logical_Switch_Port", "external-blue", "_uuid")).strip()
    await wait_for_rows(lab, "Port_Group", "external_ids:isolates=external", f"ports{{>=}}{uplink}")


async def test_a_pod_needs_a_grant_for_the_external_subnet_and_stays_outside_the_vpc(lab, edits):
    routes = f'[{{"dst": "{INSIDE[0]}", "gw": "{public(8)[0]}"}}]'
    guest = server("plain/guest", "node3", "external", public(130), routes=routes)
    with pytest.raises(LabError, match="the router of another VPC is on its network"):
        await edits.apply(guest)

    await edits.apply(external({"ovnbridge.io/namespaces": "plain"}))
    await edits.apply(guest)
    await expect(lab, "plain/guest", public(22)[0], ["web", public(130)[0]])
    assert await ask(lab, "plain/guest", private(11)[0]) == []

    # node3 has no gateway port.
    await lab.node_exec("fabric", "ip", "neighbour", "flush", "dev", "external")
    assert await ask(lab, "outside", public(130)[0]) == ["guest", OUTSIDE[0]]


# -- Edits


@features
@pytest.mark.parametrize("kind", ["centralized", "distributed"])
async def test_the_type_of_a_floating_ip_is_edited_in_place(lab, edits, kind):
    await edits.apply(fip("web", "web.blue", type=kind))

    async def placed():
        return bool((await status(lab, "ovn-fip", "web")).get("macAddress")) == (kind == "distributed")

    await until(placed, timeout=PATIENCE)
    await lab.nbctl("--wait=hv", "sync")
    await expect(lab, "outside", public(22)[0], ["web", OUTSIDE[0]])
    # OVN announces the new MAC address only for IPv4.
    await lab.node_exec("fabric", "ip", "-6", "neighbour", "flush", "dev", "external")
    for family in (0, 1):
        await expect(lab, "blue/web", OUTSIDE[family], [public(22)[family]])


@features
async def test_an_invalid_edit_keeps_the_translation_and_a_valid_one_moves_it(lab, edits):
    await expect(lab, "outside", public(23)[0], ["db", OUTSIDE[0]], 8080)
    await edits.apply(dnat("db-tcp", 8080, ovnEip="absent"))
    assert "OvnEip absent does not exist" in (await condition(lab, "ovn-dnat-rule", "db-tcp", False))["message"]
    assert await ask(lab, "outside", public(23)[0], 8080) == ["db", OUTSIDE[0]]

    moved = dnat("db-tcp", 8081, ovnEip="red", target="twin.red")
    await edits.apply(moved)
    await expect(lab, "outside", public(21)[0], ["twin", OUTSIDE[0]], 8081)
    assert await ask(lab, "outside", public(23)[0], 8080) == []

    await edits.delete(moved)
    await wait_for_rows(lab, "Load_Balancer", "name=db-tcp", present=False)
    assert await ask(lab, "outside", public(21)[0], 8081) == []
    assert await ask(lab, "red/twin", OUTSIDE[0]) == [public(21)[0]], "the SNAT on the same EIP stays"


@features
async def test_a_deleted_snat_rule_stops_translating(lab, edits):
    await expect(lab, "red/twin", OUTSIDE[0], [public(21)[0]])
    await edits.delete(custom_resource("OvnSnatRule", "red"), eip("red", 21))
    await wait_for_rows(lab, "NAT", f"external_ip={public(21)[0]}", present=False)
    assert await ask(lab, "red/twin", OUTSIDE[0]) == []


async def until_ended(round_trip):
    async def has_ended():
        return not await round_trip()

    await until(has_ended, "the connection has ended", PATIENCE)
    assert not await round_trip()


@features
async def test_deleting_a_port_that_leads_to_a_service_ends_its_connections(lab, edits):
    spec = {"clusterIP": "10.96.0.91", "selector": {"name": "db"}, "ports": [{"port": ECHO_PORT}]}
    service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "echo", "namespace": "blue"}, "spec": spec}
    rule = dnat("echo", ECHO_PORT, target="", vpc="blue", v4Ip="10.96.0.91", internalPort=str(ECHO_PORT))
    await edits.apply(service, rule)
    await settle(lab)
    async with (
        open_connection(lab, "outside", public(23)[0]) as round_trip,
        open_connection(lab, "outside", public(22)[0]) as of_another_rule,
    ):
        await edits.delete(rule)
        await until_ended(round_trip)
        assert await of_another_rule()


@features
@FAMILIES
async def test_a_udp_client_that_keeps_its_port_gets_the_new_eip(lab, edits, family):
    async def is_seen_as(number):
        answer = await output(lab, "blue/db", "/usr/bin/python3", "-c", FROM_ONE_PORT, public(1)[family])
        return answer.split()[-1:] == [public(number)[family]]

    async with background(lab, "fabric", "/usr/bin/python3", "-c", SERVER, "gateway"):
        await until(lambda: is_seen_as(20), "the first EIP", PATIENCE)
        async with open_connection(lab, "red/twin", public(1)[family]) as of_another_vpc:
            # The former EIP keeps a rule, so the router still answers for it.
            await edits.apply(eip("next", 24), dnat("stays", 81, ovnEip="blue"))
            await edits.apply(custom_resource("OvnSnatRule", "blue", ovnEip="next", vpcSubnet="blue-net"))
            await until(lambda: is_seen_as(24), "the new EIP", PATIENCE)
            assert await of_another_vpc()


@features
async def test_a_moved_ipv6_floating_ip_is_announced(lab, edits):
    """The physical gateway sends nothing meanwhile, so only an announcement can change its neighbour entry."""

    async def entry_has(mac):
        return mac in await output(lab, "fabric", "ip", "neighbour", "show", public(25)[1])

    async def mac_of(pod):
        return await lab.kubectl("get", "ip", f"{pod}.blue", "-o", "jsonpath={.spec.macAddress}")

    pods = [server("blue/first", "node1"), server("blue/second", "node2")]
    await edits.apply(*pods, eip("moving", 25), fip("moving", "first.blue", type="distributed"))
    await settle(lab)
    router_mac = (await lab.nbctl("get", "Logical_Router_Port", "blue-external", "mac")).strip('"\n')
    former = await mac_of("first")
    for kind, mac in (("distributed", await mac_of("second")), ("centralized", router_mac)):
        entry = (public(25)[1], "dev", "external", "lladdr", former, "nud", "stale")
        await lab.node_exec("fabric", "ip", "neighbour", "replace", *entry)
        await edits.apply(fip("moving", "second.blue", type=kind))
        await until(lambda mac=mac: entry_has(mac), f"the {kind} floating IP is announced", PATIENCE)
        former = mac
    await expect(lab, "outside", public(25)[1], ["second", OUTSIDE[1]])


@features
@pytest.mark.parametrize(("client", "family"), [("outside", 0), ("outside", 1), ("blue/web", 0)])
async def test_deleting_a_floating_ip_ends_its_connections_while_its_eip_has_other_rules(lab, edits, client, family):
    rule = fip("db", "db.blue", ovnEip="ports")
    eip_address = public(23)[family]
    await edits.apply(rule)
    await expect(lab, client, eip_address, ["db", OUTSIDE[family] if client == "outside" else private(10)[family]])
    async with open_connection(lab, client, eip_address) as round_trip:
        async with outdated_datapath_flows(lab):
            await edits.delete(rule)
            await wait_for_rows(lab, "NAT", f'external_ip="{eip_address}"', present=False)
            await round_trip()  # This packet creates the conntrack entry that OVN has just deleted.
        await until_ended(round_trip)
    assert await ask(lab, "outside", eip_address, 8080) == ["db", OUTSIDE[family]]


@features
async def test_the_first_datagram_passes_when_one_gateway_node_translates_both_ends(lab, edits):
    if lab.options.datapath == "userspace":
        pytest.skip("the userspace datapath recirculates a packet at most eight times")
    await edits.apply(fip("web", "web.blue", type="centralized"))
    await expect(lab, "red/twin", public(22)[0], ["web", public(21)[0]])
    assert await active_node(lab, "blue-external") == await active_node(lab, "red-external")
    assert await ask(lab, "red/twin", public(22)[0], protocol="udp") == ["web", public(21)[0]]


@features
async def test_a_second_external_network_leaves_the_first_working(lab, edits):
    await expect(lab, "blue/db", OUTSIDE[0], [public(20)[0]])
    await edits.apply(
        custom_resource("Vlan", "second", id=100, provider="net1"),
        custom_resource("Subnet", "second", vlan="second", cidrBlock="172.29.0.0/24"),
        vpc("blue", extraExternalSubnets=["second"]),
    )
    await wait_for_rows(lab, "Logical_Router_Port", "name=blue-second")
    assert await ask(lab, "blue/db", OUTSIDE[0]) == [public(20)[0]]
    assert await ask(lab, "outside", public(22)[0]) == ["web", OUTSIDE[0]]
    assert await ask(lab, "outside", public(23)[0], 8080) == ["db", OUTSIDE[0]]


# -- The default VPC


@features
@FAMILIES
async def test_the_default_vpc_translates_annotated_pods(lab, edits, family):
    """The outside host has a route to the nodes, so a packet with a node's address would get an answer."""
    node = lab.options.node_addresses(3)[family]
    await edits.apply(
        server("plain/floating", "node3", eip=",".join(public(30))),
        server("plain/shared", "node3", snat=public(31)[0]),
    )
    assert await ask(lab, "plain/floating", OUTSIDE[family]) != [node]

    await edits.apply(DEFAULT_GATEWAY)
    await expect(lab, "plain/floating", OUTSIDE[family], [public(30)[family]])
    await expect(lab, "outside", public(30)[family], ["floating", OUTSIDE[family]])
    await expect(lab, "plain/shared", OUTSIDE[0], [public(31)[0]])
    assert await ask(lab, "plain/shared", OUTSIDE[1]) == []
    await expect(lab, "plain/plain", OUTSIDE[family], [node])
    await lab.exec("floating", "ping", "-c1", "-W3", lab.options.node_addresses(1)[family], namespace="plain")

    await lab.kubectl("annotate", "-n", "plain", "pod", "shared", "ovn.kubernetes.io/snat-")
    await expect(lab, "plain/shared", OUTSIDE[family], [node])
    assert public(31)[0] not in await lab.nbctl("lr-nat-list", "ovn-cluster")


@features
@FAMILIES
async def test_the_default_vpc_uses_rules(lab, edits, family):
    await edits.apply(DEFAULT_GATEWAY, eip("plain", 32), dnat("plain", 8080, ovnEip="plain", target="plain.plain"))
    await expect(lab, "outside", public(32)[family], ["plain", OUTSIDE[family]], 8080)
    await expect(lab, "node1", public(32)[family], ["plain", lab.options.node_addresses(1)[family]], 8080)
    await edits.apply(custom_resource("OvnSnatRule", "plain", ovnEip="plain", ipName="plain.plain"))
    await expect(lab, "plain/plain", OUTSIDE[family], [public(32)[family]])


@features
@FAMILIES
@pytest.mark.parametrize("translated_by", ["rule", "annotation"])
async def test_another_vpc_reaches_a_floating_ip_of_the_default_vpc(lab, edits, family, translated_by):
    """The request does not cross the physical gateway, so the reply must not either."""
    if translated_by == "rule":
        name, address = "plain", public(35)
        await edits.apply(DEFAULT_GATEWAY, eip("plain", 35), fip("plain", "plain.plain"))
    else:
        name, address = "floating", public(36)
        await edits.apply(DEFAULT_GATEWAY, server("plain/floating", "node3", eip=",".join(address)))
    async with gateway_without_hairpin(lab, family):
        await expect(lab, "red/twin", address[family], [name, public(21)[family]])


@features
@FAMILIES
async def test_a_full_size_reply_reaches_a_client_of_the_default_vpc(lab, edits, family):
    """The router's ICMP error must leave through the external port, and not follow the default route to a node."""
    rule = custom_resource("OvnSnatRule", "plain", ovnEip="plain", vpcSubnet="ovn-default")
    await edits.apply(DEFAULT_GATEWAY, eip("plain", 34), rule)
    assert await sizes_of_full_replies(lab, "plain/plain", public(34), family) == [0, FULL_SIZE[family]]


@features
@FAMILIES
async def test_nodes_reach_a_floating_ip_of_the_default_vpc(lab, edits, family):
    await edits.apply(DEFAULT_GATEWAY, eip("plain", 33), fip("plain", "plain.plain"))
    await expect(lab, "outside", public(33)[family], ["plain", OUTSIDE[family]])
    for number in (1, 3):
        await expect(lab, f"node{number}", public(33)[family], ["plain", lab.options.node_addresses(number)[family]])
        replies = await output(lab, f"node{number}", "ping", "-nc1", f"-W{SILENCE}", public(33)[family])
        assert f"bytes from {public(33)[family]}:" in replies


@features
async def test_nodes_reach_a_router_load_balancer_of_the_default_vpc(lab, edits):
    port = {"name": "web", "port": 90, "targetPort": 80, "protocol": "TCP"}
    spec = {"vpc": "ovn-cluster", "ovnEip": "plain", "namespace": "plain", "selector": ["name:plain"], "ports": [port]}
    await edits.apply(DEFAULT_GATEWAY, eip("plain", 33), custom_resource("RouterLBRule", "plain", **spec))
    await expect(lab, "outside", public(33)[0], ["plain", OUTSIDE[0]], 90)
    for number in (1, 3):
        await expect(lab, f"node{number}", public(33)[0], ["plain", lab.options.node_addresses(number)[0]], 90)


# -- Tenant networks


@pytest.mark.packets("tenant-networks")
async def test_two_tenants_order_one_cidr_and_leave_with_their_own_addresses(lab, edits):
    spaces = ("north", "south")
    subnet = {**APPS, "cidr": ",".join(INSIDE)}
    networks = (network(f"{space}/main", subnet, egress="Dedicated") for space in spaces)
    await edits.apply(network_class(allowedCIDRs=INSIDE), *map(tenant, spaces), *networks)
    await lab.kubectl("wait", "--for=condition=Ready", "tenantnetworks", "--all", "-A", f"--timeout={SCALED_PATIENCE}s")
    await edits.apply(*(server(f"{space}/web", "node3") for space in spaces))
    await settle(lab)
    given = set()
    for space in spaces:
        template = "jsonpath={.status.egressAddresses[*]}"
        addresses = (await lab.kubectl("get", "tenantnetwork", "-n", space, "main", "-o", template)).split()
        given.update(addresses)
        for outside, address in zip(OUTSIDE, addresses, strict=True):
            await expect(lab, f"{space}/web", outside, [address])
    assert len(given) == 4


@pytest.mark.slow
async def test_an_snat_rule_leads_the_fragments_of_a_forwarded_port_out_of_the_default_vpc(lab, edits):
    rule = custom_resource("OvnSnatRule", "plain", ovnEip="plain", vpcSubnet="ovn-default")
    await edits.apply(
        DEFAULT_GATEWAY, eip("plain", 34), rule, dnat("plain", 8080, "udp", "plain.plain", ovnEip="plain")
    )
    await expect(lab, "plain/plain", OUTSIDE[0], [public(34)[0]])
    await expect(lab, "outside", public(34)[0], ["plain", OUTSIDE[0]], 8080, "udp")
    assert await udp_answer_size(lab, "outside", public(34)[0], 8080, request=100, answer=4000) == 4000
